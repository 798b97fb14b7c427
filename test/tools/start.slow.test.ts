/** Tests the output and exit codes of `npm start`, and that it never leaves a node running. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { formatAddress } from '../../src/base/address.ts';
import type { Address } from '../../src/base/ports.ts';
import { planAddresses } from '../../tools/cluster/addresses.ts';
import { NpmStart } from '../../tools/smoke/npm-start.ts';
import { connect } from '../helpers/connect.ts';
import { needs } from '../helpers/needs.ts';
import { areFree, freePortFor } from './start/ports.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));

/** Two nodes are enough for most tests and start faster than three. */
const nodes = 2;

/** The bound within which the ports must be free again after a kill −9. */
const freeWithinMs = 2_000;

const data = mkdtempSync(join(tmpdir(), 'keyval-start-'));
test.after.always('remove the data of the nodes', () => rmSync(data, { recursive: true, maxRetries: 5 }));

/** Runs `npm start`, and stops it at the end of the test if it is still running. */
function npmStart(t: ExecutionContext, args: readonly string[]): NpmStart {
  const run = new NpmStart(root, [...args, '--data', data]);
  t.teardown(async () => {
    run.kill('SIGTERM');
    await run.exit;
  });
  return run;
}

async function serve(
  t: ExecutionContext,
  count = nodes,
): Promise<{ run: NpmStart; addresses: readonly Address[]; port: number }> {
  const port = await freePortFor(count);
  const { addresses } = await planAddresses(count, port);
  const run = npmStart(t, ['--nodes', `${count}`, '--port', `${port}`, '--empty']);
  await run.served();
  return { run, addresses, port };
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  test.serial(`npm start serves until ${signal}, then stops its nodes and exits with 0`, async (t) => {
    const { run, addresses } = await serve(t);
    t.false(await areFree(addresses, 0), 'the nodes listen');
    for (const address of addresses) t.true(run.output.includes(`  ${formatAddress(address)}   process `));
    t.true(run.output.includes(`export KEYVAL_ENDPOINTS=${addresses.map(formatAddress).join(',')}\n`));
    t.true(run.output.includes(`Dashboard: http://${addresses.map(formatAddress)[0]}/ui/\n`));

    run.kill(signal);
    t.is(await run.exit, 0);
    t.true(await areFree(addresses, 0));
  });
}

test.serial('keys survive a restart of npm start, and fencing tokens keep increasing', async (t) => {
  const port = await freePortFor(nodes);
  const args = ['--nodes', `${nodes}`, '--port', `${port}`];
  const first = npmStart(t, [...args, '--empty', '--max-lease', '2s']);
  await first.served();
  t.notRegex(first.output, /This is a restart|lock requests wait/);
  const before = await connect(`keyval://127.0.0.1:${port}`, { leaseMs: 2000 });
  const { token } = await before.lock('job');
  await before.put('greeting', 'hello');
  await before.close();
  first.kill('SIGINT');
  t.is(await first.exit, 0);

  const second = npmStart(t, args);
  await second.served();
  t.regex(second.output, /This is a restart: .* lock requests wait for up to 2 s/);
  await using after = await connect(`keyval://127.0.0.1:${port}`, { leaseMs: 2000 });
  t.is(await after.get('greeting'), 'hello');
  t.true((await after.lock('job')).token > token);
});

test.serial('a second npm start on the same port exits with 1 and suggests a free port', async (t) => {
  const { port } = await serve(t);
  const second = npmStart(t, ['--nodes', `${nodes}`, '--port', `${port}`]);
  t.is(await second.exit, 1);
  t.regex(second.output, new RegExp(`Port ${port} is in use on 127\\.0\\.0\\.1`));
  t.regex(second.output, /npm start -- --port \d+/);
  t.notRegex(second.output, /\n\s+at /, 'no stack trace');
});

test.serial('when a node is killed, the others keep serving and the node is restarted', async (t) => {
  const { run, addresses } = await serve(t, 3);
  const endpoints = addresses.map(formatAddress);
  const victim = endpoints[2] ?? '';
  t.true(run.output.includes(`kill -9 ${run.nodePid(victim)}.`));
  const keys = Array.from({ length: 30 }, (_, index) => `key-${index}`);
  const client = await connect(endpoints);
  await Promise.all(keys.map((key) => client.put(key, 'before')));

  process.kill(run.nodePid(victim), 'SIGKILL');
  await run.printed(`Node ${victim} exited with signal SIGKILL. Restarting it in 5 s.`);
  for (const key of keys) t.is(await client.get(key), 'before');
  await client.close();

  await run.printed(`Node ${victim} is ready again as process `);
  const throughVictim = await connect([victim]);
  t.is(await throughVictim.get('key-0'), 'before');
  await throughVictim.close();
  run.kill('SIGINT');
  t.is(await run.exit, 0);
  t.true(await areFree(addresses, 0), 'the restarted node is stopped too');
});

test.serial('the example shell commands that npm start prints still work after the first node is killed', async (t) => {
  const { run, addresses } = await serve(t, 3);
  const suggested = run.output.match(/^ {2}(?:export|npx) .*$/gm) ?? [];
  t.is(suggested.length, 4);
  process.kill(run.nodePid(formatAddress(addresses[0] as Address)), 'SIGKILL');
  const script = suggested.join('\n').replace('sleep 5', 'echo locked');
  const { stdout } = await promisify(execFile)('sh', ['-ec', script], { cwd: root });
  t.regex(stdout, /^hello\n?locked$/m);
});

test.serial('kill -9 of npm leaves no node running', async (t) => {
  const { run, addresses } = await serve(t);
  run.kill('SIGKILL');
  t.true(await areFree(addresses, freeWithinMs));
});

needs('pgrep').serial('killing the `npm start` launcher with SIGKILL leaves no node running', async (t) => {
  const { run, addresses } = await serve(t);
  process.kill(run.launcher, 'SIGKILL');
  t.true(await areFree(addresses, freeWithinMs));
});

test.serial('npm start exits with 2 and names an invalid option', async (t) => {
  const run = npmStart(t, ['--nodes', 'many']);
  t.is(await run.exit, 2);
  t.regex(run.output, /--nodes must be an integer from 1 to 16, got 'many'/);
});
