/** Runs the published nodes, client and CLI, and checks their warnings, TLS, SQLite and the process size. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { processBytesFor } from '../../../src/node/memory-limits.ts';
import { Certificates } from '../../../tools/certificates.ts';
import { freeAddresses } from '../../../tools/cluster/addresses.ts';
import { processUsage } from '../../../tools/proc.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { RespClient } from '../../../tools/resp-client.ts';
import { until } from '../../../tools/until.ts';
import { commandEnvironment, install, publishedFiles } from '../../helpers/installed-package.ts';
import { needs } from '../../helpers/needs.ts';
import { clusterFor } from '../../helpers/process-cluster.ts';

const TIMEOUT_MS = 600_000;
const MIB = 1024 * 1024;
const LIMIT_BYTES = 256 * MIB;

const run = promisify(execFile);
let app = '';

test.before('install the published files', async () => {
  app = install(await publishedFiles());
  cpSync(join(import.meta.dirname, 'published-nodes-client.mjs'), join(app, 'client.mjs'));
});

test.after.always(() => rmSync(app, { recursive: true, force: true }));

test.serial('the published keyval-node serves the CLI, HTTP and Lua without warnings', async (t) => {
  t.timeout(TIMEOUT_MS);
  const options = { cwd: app, env: commandEnvironment(app) };
  t.is((await run('node', ['--version'], options)).stdout, `${process.version}\n`);
  const port = await reservePort();
  const args = ['--port', `${port}`, '--new', '--data', 'state', '--store', 'sqlite:keys.db'];
  const node = spawn('keyval-node', args, options);
  t.teardown(() => node.kill('SIGKILL'));
  const closed = once(node, 'close');
  const output = { stdout: '', stderr: '' };
  for (const name of ['stdout', 'stderr'] as const) node[name].on('data', (chunk) => (output[name] += chunk));
  const hasStarted = (): boolean => output.stdout.includes('"msg":"serving"') || node.exitCode !== null;
  await until(hasStarted, { goal: 'the node serves', timeoutMs: TIMEOUT_MS });
  t.is(node.exitCode, null, output.stdout + output.stderr);

  const target = ['--endpoints', `127.0.0.1:${port}`, '--timeout', '60s'];
  const put = ['keyval', 'put', 'greeting', 'hello', ...target];
  t.is((await run('keyval', ['lock', 'job', ...target, '--', ...put], options)).stderr, '');
  t.regex(await (await fetch(`http://127.0.0.1:${port}/ui/`)).text(), /<title>keyval/);
  using redis = await RespClient.connect(`127.0.0.1:${port}`);
  t.is(`${await redis.call('EVAL', "return redis.call('get', KEYS[1])", '1', 'greeting')}`, 'hello');
  node.kill('SIGTERM');
  t.deepEqual(await closed, [0, null]);
  t.is(output.stderr, '');
});

needs('linux').serial(
  'three published nodes with TLS stay within their size under load, and restart from SQLite',
  async (t) => {
    t.timeout(TIMEOUT_MS);
    const env = commandEnvironment(app);
    using certificates = new Certificates();
    const cluster = clusterFor(t, {
      entry: join(app, 'node_modules', '.bin', 'keyval-node'),
      addresses: await freeAddresses(3, await reservePort()),
      args: [...certificates.args, '--max-memory', `${LIMIT_BYTES}`],
      ownArgs: (directory) => ['--store', `sqlite:${directory}.sqlite`],
      hasState: true,
    });
    Object.assign(env, { KEYVAL_ENDPOINTS: cluster.endpoints.join(), KEYVAL_TLS_CA: certificates.options.tlsCa });
    const runClient = async (...steps: string[]): Promise<void> => {
      const { stderr } = await cluster.whileServing(run(process.execPath, ['client.mjs', ...steps], { cwd: app, env }));
      t.is(stderr, '');
    };

    await cluster.start();
    await runClient('write', 'churn');
    const peaks = cluster.nodes.map(({ pid }) => processUsage(pid).peakBytes);
    t.log(`peak resident MiB: ${peaks.map((bytes) => Math.ceil(bytes / MIB)).join(', ')}`);
    t.true(peaks.every((bytes) => bytes > 0 && bytes <= processBytesFor(LIMIT_BYTES)));
    await cluster.stop(TIMEOUT_MS);
    await cluster.start();
    await runClient('read');
    t.deepEqual(cluster.complaints, []);
  },
);
