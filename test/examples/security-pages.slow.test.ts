/**
 * Runs the shell commands of users.md and production.md with the installed package. docs.slow.test.ts skips them,
 * because they need a password or their own cluster. Only the addresses and directories are adapted: the example hosts
 * become loopback addresses, and the default port becomes a port that no other test uses.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify, stripVTControlCharacters } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { connect } from '../helpers/connect.ts';
import { commandEnvironment, install, publishedFiles } from '../helpers/installed-package.ts';
import { codeBlocks } from '../helpers/manual.ts';
import { needs } from '../helpers/needs.ts';
import { administer, type Production, undoMistakes } from './support/operator-procedures.ts';

const USERS_PORT = 26_410;
const TLS_PORT = 26_411;
let installation = '';

test.before('install the package', async () => {
  installation = install(await publishedFiles());
});

test.after.always('remove the package', () => rmSync(installation, { recursive: true, force: true }));

function shellBlocks(page: string): string[] {
  return codeBlocks(page)
    .filter(({ language }) => language === 'sh')
    .map(({ code }) => code);
}

/** Returns the options for a shell that finds the installed commands and inherits no keyval settings. */
function shellOptions(cwd: string, variables: NodeJS.ProcessEnv = {}): { cwd: string; env: NodeJS.ProcessEnv } {
  const inherited = Object.entries(commandEnvironment(installation)).filter(([name]) => !name.startsWith('KEYVAL_'));
  return { cwd, env: { ...Object.fromEntries(inherited), ...variables } };
}

/** Runs a script to its end and returns its standard output. Rejects if the script fails. */
async function runScript(script: string, cwd: string): Promise<string> {
  const { stdout } = await promisify(execFile)('sh', ['-c', script], { ...shellOptions(cwd), timeout: 60_000 });
  return stdout;
}

/** Runs a script whose last command is `keyval-node`, and resolves when the node serves. The node ends with the test. */
async function startScript(
  t: ExecutionContext,
  script: string,
  options: ReturnType<typeof shellOptions>,
  input = '',
): Promise<void> {
  // The shell gets its own process group, so that one signal also reaches the node.
  const shell = spawn('sh', ['-c', script], { ...options, detached: true });
  const closed = once(shell, 'close');
  const isRunning = (): boolean => shell.exitCode === null && shell.signalCode === null;
  t.teardown(async () => {
    if (isRunning()) process.kill(-(shell.pid as number), 'SIGKILL');
    await closed;
  });
  let output = '';
  for (const stream of [shell.stdout, shell.stderr]) stream.on('data', (chunk) => (output += chunk));
  shell.stdin.on('error', () => undefined).end(input);
  while (!output.includes('"msg":"serving"')) {
    if (!isRunning()) {
      await closed;
      throw new Error(`the script ended before the node was serving:\n${output}`);
    }
    await sleep(50);
  }
}

needs('openssl').serial(
  'the commands in users.md start a node whose users have the documented permissions',
  async (t) => {
    const [script = '', ...others] = shellBlocks('docs/operations/users.md');
    t.deepEqual(others, []);
    const cwd = mkdtempSync(join(installation, 'users-'));
    writeFileSync(join(cwd, 'ops-password'), 'password-of-ops\n');
    await startScript(t, script, shellOptions(cwd, { KEYVAL_PORT_NUMBER: `${USERS_PORT}` }), 'password-of-shop\n');

    await using shop = await connect(`keyval://shop:password-of-shop@127.0.0.1:${USERS_PORT}`);
    await shop.put('{shop}/cart', 'full');
    await shop.lock('{shop}/cart', () => undefined);
    await t.notThrowsAsync(shop.get('prices/tea'));
    await t.throwsAsync(shop.put('prices/tea', '0'), { code: 'KV_FORBIDDEN' });

    await using ops = await connect(`keyval://ops:password-of-ops@127.0.0.1:${USERS_PORT}`);
    t.is(String(await ops.get('{shop}/cart')), 'full');
    await t.notThrowsAsync(ops.connections());
    await t.throwsAsync(ops.put('{shop}/cart', 'empty'), { code: 'KV_FORBIDDEN' });
  },
);

needs('curl', 'openssl', 'redis-tools').serial(
  'production.md starts a cluster that its users reach over TLS, and on which its operator can follow the manual',
  async (t) => {
    t.timeout(300_000);
    const [credentials = '', config = '', start = '', quotas = '', check = '', client = '', cache = '', ...others] =
      codeBlocks('docs/operations/production.md').map(({ code }) => code.replaceAll('10.0.0.', '127.0.0.'));
    t.deepEqual(others, []);
    const cwd = mkdtempSync(join(installation, 'production-'));
    await runScript(credentials, cwd);

    const hosts = ['127.0.0.1', '127.0.0.2', '127.0.0.3'];
    await Promise.all(
      hosts.map(async (host) => {
        const etc = mkdtempSync(join(cwd, 'etc-'));
        const data = mkdtempSync(join(cwd, 'data-'));
        for (const file of ['secret', 'users.json', 'certs/ca.pem', `certs/node-${host}.pem`, `certs/node-${host}.key`])
          copyFileSync(join(cwd, file), join(etc, basename(file)));
        writeFileSync(
          join(etc, 'node.json'),
          config.replaceAll('node-127.0.0.1', `node-${host}`).replaceAll('/var/lib/keyval', data),
        );
        // All three addresses belong to this machine, so each node must be given its own.
        const options = shellOptions(data, { KEYVAL_LISTEN: host, KEYVAL_PORT_NUMBER: `${TLS_PORT}` });
        await startScript(t, start.replace('/etc/keyval', etc), options);
        t.true(existsSync(join(data, 'state', 'keys.db')));
      }),
    );

    const withPort = (code: string): string => code.replaceAll(/(127\.0\.0\.\d)(:6234)?/g, `$1:${TLS_PORT}`);
    await runScript(withPort(quotas), cwd);
    const output = await runScript(withPort(check), cwd);
    t.regex(output, /^keyval_quota_limit_bytes\{prefix="\{shop\}\/"\} 1073741824$/m);
    for (const host of hosts) t.true(output.includes(`${host}:${TLS_PORT}`), output);
    t.regex(output, /\{"status":"ok"\}/);
    t.regex(output, /^keyval_memory_limit_bytes 4294967296$/m);

    writeFileSync(join(cwd, 'client.ts'), withPort(client));
    t.is(stripVTControlCharacters(await runScript('node client.ts', cwd)), '1n\n');
    const setPage = cache.replace('6234', `${TLS_PORT}`).trim();
    t.is(await runScript(setPage, cwd), 'OK\n');
    const asOps = withPort(quotas.slice(0, quotas.indexOf('&&')));
    t.regex(await runScript(`${asOps} && keyval policy ls)`, cwd), /^"redis\/\{db1\}\/" .* lru$/m);
    t.is(await runScript(setPage.replace(/ set .*/, ' del page:home'), cwd), '1\n');

    const production: Production = { shell: shellOptions(cwd), port: TLS_PORT };
    await undoMistakes(t, production);
    await administer(t, production);
  },
);
