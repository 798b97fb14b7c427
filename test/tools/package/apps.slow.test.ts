/**
 * The packed library in production builds of Nitro and Next.js, and under Bun and Deno. The applications are in apps/,
 * whose lock file pins the frameworks and runtimes. This test installs them from the registry into a temporary directory.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, globSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { buildIfChanged } from '../../../tools/build/build.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { commandEnvironment, root } from '../../helpers/installed-package.ts';
import { FileNode } from '../../helpers/node.ts';

const TIMEOUT_MS = 600_000;
const QUIET = { NEXT_TELEMETRY_DISABLED: '1', DO_NOT_TRACK: '1', DENO_NO_UPDATE_CHECK: '1' };

const server = new FileNode();
const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
const apps = join(folder, 'apps');
let env: NodeJS.ProcessEnv = {};

async function run(cwd: string, program: string, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(program, args, { cwd, env, timeout: TIMEOUT_MS })).stdout;
}

test.before('install the frameworks, the runtimes and the tarball', async (t) => {
  t.timeout(TIMEOUT_MS);
  const KEYVAL_URL = `keyval://${(await server.node()).address}`;
  env = { ...commandEnvironment(apps), ...QUIET, KEYVAL_URL, DENO_DIR: join(folder, 'deno') };
  // The registry may be behind a proxy.
  env.no_proxy = `127.0.0.1,${process.env.no_proxy ?? process.env.NO_PROXY ?? ''}`;
  cpSync(join(import.meta.dirname, 'apps'), apps, { recursive: true });
  t.is((await buildIfChanged(root)).exitCode, 0);
  await run(root, 'npm', 'pack', '--ignore-scripts', '--pack-destination', folder);
  const [tarball = ''] = globSync('*.tgz', { cwd: folder });
  await run(apps, 'npm', 'install', '--ignore-scripts', '--prefer-offline', '--no-audit', join(folder, tarball));
});

test.after.always(() => rmSync(folder, { recursive: true, force: true }));

/** Checks the result of apps/visit.js, and that the application's item is in the cluster. */
async function checkVisit(t: ExecutionContext, name: string, result: unknown): Promise<void> {
  t.deepEqual(result, { total: '12', item: { visits: 1 }, warnings: [] });
  t.is(await (await server.client()).get(`unstorage/${name}`), '{"visits":1}');
}

/** Moves a build's output away from the installed packages, as a deployment does, and returns its reply to /visit. */
async function deployAndVisit(t: ExecutionContext, output: string, script: string): Promise<unknown> {
  const deployed = join(mkdtempSync(join(folder, 'deployed-')), 'app');
  renameSync(join(apps, output), deployed);
  const port = await reservePort();
  const child = spawn(process.execPath, [join(deployed, script)], {
    env: { ...env, PORT: `${port}`, HOST: '127.0.0.1', HOSTNAME: '127.0.0.1' },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const closed = once(child, 'close');
  t.teardown(async () => {
    child.kill('SIGKILL');
    await closed;
  });
  await new Promise<void>((resolve, reject) => {
    child.stdout.on('data', (chunk) => /Listening|Ready/.test(`${chunk}`) && resolve());
    void closed.then(([code]) => reject(new Error(`${script} exited with code ${code} before it listened`)));
  });
  const response = await fetch(`http://127.0.0.1:${port}/visit`).catch((error) => {
    throw new Error(`the request to ${script} on port ${port} failed: ${error.cause}`);
  });
  return response.json();
}

test.serial('a Nitro production build loads keyval and mounts the unstorage driver', async (t) => {
  t.timeout(TIMEOUT_MS);
  await run(join(apps, 'nitro'), 'nitro', 'build');
  await checkVisit(t, 'nitro', await deployAndVisit(t, 'nitro/.output', 'server/index.mjs'));
});

test.serial('a standalone Next.js production build loads keyval and mounts the unstorage driver', async (t) => {
  t.timeout(TIMEOUT_MS);
  await run(join(apps, 'next'), 'next', 'build');
  await checkVisit(t, 'next', await deployAndVisit(t, 'next/.next/standalone', 'next/server.js'));
});

for (const [name, executables, ...args] of [
  ['Bun', '@oven/*/bin/bun', '--no-install'],
  ['Deno', '@deno/*/deno', 'run', '--allow-net', '--allow-env', '--allow-read', '--allow-sys'],
] as const) {
  test.serial(
    `a script run by ${name} takes a lock, writes with a fencing token and uses the unstorage driver`,
    async (t) => {
      // Without install scripts, the executable stays in the package for this platform.
      const [program = name] = globSync(join(apps, 'node_modules', executables)).sort();
      await checkVisit(t, name, JSON.parse(await run(apps, program, ...args, 'script.js', name)));
    },
  );
}
