/**
 * The ways to get keyval that the README describes, with the real npm and registry: a first `npm start` in a clone, a
 * tarball, and a git URL. They use a copy of the working tree that has nothing installed.
 */

import { execFile, spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { freeAddresses } from '../../../tools/cluster/addresses.ts';
import { ProcessCluster } from '../../../tools/cluster/cluster.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { NpmStart } from '../../../tools/smoke/npm-start.ts';
import { root } from '../../helpers/installed-package.ts';
import { codeBlocks } from '../../helpers/manual.ts';
import { needs } from '../../helpers/needs.ts';

const TIMEOUT_MS = 600_000;
/** About 70 are needed. The packages for tests and linters would add more than 400. */
const START_PACKAGES_MAX = 80;

const inClone = needs('git-history').serial;
let folder = '';
let copy = '';

async function run(cwd: string, program: string, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(program, args, { cwd, timeout: TIMEOUT_MS })).stdout;
}

test.before('commit a copy of the working tree', async () => {
  // The npm that runs the tests exports its own project directory.
  for (const name of ['npm_config_local_prefix', 'npm_config_prefix']) delete process.env[name];
  process.env.npm_config_prefer_offline = 'true';
  // A user's npm runs on the machine's own Node.js, which also runs the build of a git dependency.
  const PATH = process.env.PATH?.split(delimiter)
    .filter((path) => !path.includes('node_modules'))
    .join(delimiter);
  const own = spawnSync('node', ['--version'], { env: { PATH }, encoding: 'utf8' }).stdout ?? '';
  if (Number.parseInt(own.slice(1), 10) >= 26) process.env.PATH = PATH;
  folder = mkdtempSync(join(tmpdir(), 'keyval-'));
  copy = join(folder, 'keyval');
  const files = await run(root, 'git', 'ls-files', '--cached', '--others', '--exclude-standard', '--', ':!test');
  for (const file of files.trim().split('\n'))
    if (existsSync(join(root, file))) cpSync(join(root, file), join(copy, file));
  await run(copy, 'git', 'init', '--quiet');
  await run(copy, 'git', 'add', '--all');
  const identity = ['-c', 'user.name=test', '-c', 'user.email=test@keyval.invalid', '-c', 'commit.gpgSign=false'];
  await run(copy, 'git', ...identity, 'commit', '--quiet', '--message=Copy');
});

test.after.always(() => rmSync(folder, { recursive: true, force: true }));

/** Installs `source` in a new project, starts three of its nodes, and runs the README's program against them. */
async function installAndRun(t: ExecutionContext, source: string): Promise<void> {
  const app = mkdtempSync(join(folder, 'app-'));
  writeFileSync(join(app, 'package.json'), '{ "type": "module" }');
  await run(app, 'npm', 'install', '--no-audit', source);
  const addresses = await freeAddresses(3, await reservePort());
  const entry = join(app, 'node_modules', '.bin', 'keyval-node');
  const ownArgs = (directory: string): string[] => ['--store', `sqlite:${directory}.sqlite`];
  await using cluster = await ProcessCluster.start({ entry, addresses, ownArgs, hasState: true, isNew: false });
  const program = codeBlocks('README.md').find(({ language }) => language === 'js')?.code ?? '';
  const url = `keyval://${cluster.endpoints.join(',')}`;
  writeFileSync(join(app, 'program.js'), program.replace(/keyval:\/\/[\d.,]+/, url));
  t.regex(await run(app, process.execPath, 'program.js'), /^fencing token \S+\n$/);
}

inClone(
  'preparing keyval as a git dependency installs TypeScript but neither Node.js nor the test packages',
  async (t) => {
    t.timeout(TIMEOUT_MS);
    // These are the options with which npm prepares a git dependency.
    const options = ['--force', '--no-save', '--include=dev', '--include=peer', '--include=optional'];
    const plan = await run(copy, 'npm', 'install', ...options, '--dry-run', '--ignore-scripts', '--loglevel=notice');
    t.regex(plan, /^add typescript /m);
    t.notRegex(plan, /^add (node|ava|pg|unstorage) /m);
  },
);

inClone('keyval installed from a git URL runs a three-node cluster and the README example', async (t) => {
  t.timeout(TIMEOUT_MS);
  await installAndRun(t, `git+${pathToFileURL(copy)}`);
});

inClone('`npm start` in a fresh clone installs only the packages that it needs and starts serving', async (t) => {
  t.timeout(TIMEOUT_MS);
  const start = new NpmStart(copy, ['--port', `${await reservePort()}`]);
  t.teardown(async () => {
    start.kill('SIGTERM');
    await start.exit;
  });
  await start.served();
  const { packages } = JSON.parse(readFileSync(join(copy, 'node_modules', '.package-lock.json'), 'utf8'));
  t.true(Object.keys(packages).length <= START_PACKAGES_MAX, Object.keys(packages).join(' '));
  t.notRegex(await run(copy, 'npm', 'run', 'prestart'), /Installing/, 'a second start installs nothing');
  t.regex(await run(copy, 'npm', 'run', 'loadgen', '--', '--help'), /Usage/, 'npm start -- --load has its packages');
});

inClone("keyval installed from a fresh clone's tarball runs a three-node cluster and the README example", async (t) => {
  t.timeout(TIMEOUT_MS);
  const tarball = await run(copy, 'npm', 'pack', '--pack-destination', folder);
  await installAndRun(t, join(folder, tarball.trim().split('\n').at(-1) ?? ''));
});
