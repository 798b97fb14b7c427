/**
 * `node tools/smoke.ts`: an end-to-end smoke test that follows the steps of a new user. It starts three nodes with `npm
 * start`, runs the CLI with `npx`, generates load, restarts the cluster and stops it. Prints `✔` or `✘` for each step,
 * and exits with 1 if any step failed.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { nextFreePort, planAddresses } from './cluster/addresses.ts';
import { NpmStart } from './smoke/npm-start.ts';

const NODES = 3;
/** The smoke test avoids the default port, on which a developer's own nodes may run. */
const FIRST_PORT = 7234;
const STEP_MS = 60_000;

const root = fileURLToPath(new URL('..', import.meta.url));
const port = await nextFreePort(NODES, FIRST_PORT);
if (port === null) throw new Error(`no free ports near ${FIRST_PORT}`);
const endpoints = ['--endpoints', `127.0.0.1:${port}`];
const data = mkdtempSync(join(tmpdir(), 'keyval-smoke-'));
const startArgs = ['--nodes', `${NODES}`, '--port', `${port}`, '--data', data];
let start = new NpmStart(root, startArgs);
const loadgen = join(root, 'tools', 'loadgen', 'loadgen.ts');

const steps: readonly (readonly [title: string, step: () => Promise<unknown>, wanted?: RegExp])[] = [
  ['npm start serves', () => start.served()],
  ['the dashboard is served', async () => (await fetch(`http://127.0.0.1:${port}/ui/`)).text(), /<title>keyval/],
  ['npx keyval put', () => run('npx', 'keyval', 'put', 'greeting', 'hello', ...endpoints)],
  ['npx keyval get', () => run('npx', 'keyval', 'get', 'greeting', ...endpoints), /^hello$/],
  [
    'npx keyval lock',
    () => run('npx', 'keyval', 'lock', 'job', ...endpoints, '--', 'sh', '-c', 'echo $KEYVAL_FENCE'),
    /^\d+$/,
  ],
  [
    'the load generator loses no update',
    () => run(process.execPath, loadgen, ...endpoints, '--seconds', '5', '--verify'),
  ],
  ['SIGTERM ends npm start with 0', () => stop(), /^0$/],
  ['npm start serves again', () => startAgain()],
  ['the key has outlived the restart', () => run('npx', 'keyval', 'get', 'greeting', ...endpoints), /^hello$/],
  ['SIGTERM ends the second run with 0', () => stop(), /^0$/],
  ['the ports are free again', async () => (await planAddresses(NODES, port)).taken?.host, /^undefined$/],
];

for (const [title, step, wanted = /^/] of steps) {
  const { promise: late, reject } = Promise.withResolvers<never>();
  const timer = setTimeout(() => reject(new Error(`took longer than ${STEP_MS / 1000} s`)), STEP_MS);
  try {
    const found = `${await Promise.race([step(), late])}`;
    if (!wanted.test(found)) throw new Error(`expected ${wanted}, found ${JSON.stringify(found)}`);
    console.log(`  ✔ ${title}`);
  } catch (error) {
    console.log(`  ✘ ${title}: ${(error as Error).message}`);
    process.exitCode = 1;
  }
  clearTimeout(timer);
}
await stop();
rmSync(data, { recursive: true });

/** Runs a program and returns its output. */
async function run(program: string, ...args: readonly string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(program, args, { cwd: root, timeout: STEP_MS });
  return stdout.trim();
}

function startAgain(): Promise<void> {
  start = new NpmStart(root, startArgs);
  return start.served();
}

function stop(): Promise<number | NodeJS.Signals> {
  start.kill('SIGTERM');
  return start.exit;
}
