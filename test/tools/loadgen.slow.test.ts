/** Tests the output and exit codes of the load generator as a process. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { connect } from '../helpers/connect.ts';
import { LocalCluster } from '../helpers/local-cluster.ts';

const entry = fileURLToPath(new URL('../../tools/loadgen/loadgen.ts', import.meta.url));

interface Ending {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

function start(args: readonly string[]): { child: ChildProcess; end: Promise<Ending> } {
  const child = spawn(process.execPath, [entry, ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
  let [stdout, stderr] = ['', ''];
  child.stdout.on('data', (chunk) => {
    stdout += chunk;
  });
  child.stderr.on('data', (chunk) => {
    stderr += chunk;
  });
  return { child, end: once(child, 'close').then(([code]) => ({ code, stdout, stderr })) };
}

test('loadgen exits with 2 and names an invalid option', async (t) => {
  const { code, stdout, stderr } = await start(['--threads', '0']).end;
  t.is(code, 2);
  t.is(stdout, '');
  t.regex(stderr, /^loadgen: KV_USAGE: --threads must be an integer from 1 to 64, got '0'\n$/);
});

test('loadgen exits with 1 and KV_UNREACHABLE if no node is listening', async (t) => {
  const { code, stderr } = await start(['--endpoints', '127.0.0.1:22999']).end;
  t.is(code, 1);
  t.regex(stderr, /^loadgen: KV_UNREACHABLE: .*127\.0\.0\.1:22999/);
});

test('on SIGTERM, loadgen prints its report and exits with 0', async (t) => {
  const cluster = await LocalCluster.on(22_450);
  t.teardown(() => cluster.close());
  const endpoint = cluster.addresses.join(',');
  const args = ['--endpoints', endpoint, '--seconds', 'Infinity', '--keys', '10', '--loops', '4', '--verify'];
  const { child, end } = start([...args, '--output', 'json']);
  await using client = await connect(cluster.addresses);
  const hasIncrement = async (): Promise<boolean> => {
    const entries = await Array.fromAsync(client.scan({ prefix: 'loadgen:', values: true }));
    return entries.some(({ key, value }) => `${key}`.includes(':counter:') && Number(value) > 0);
  };
  while (!(await hasIncrement())) await delay(20);
  child.kill('SIGTERM');
  const { code, stdout, stderr } = await end;
  t.is(stderr, '');
  t.is(code, 0);
  t.like(JSON.parse(stdout), { errors: [], increments: { lost: 0 } });
});
