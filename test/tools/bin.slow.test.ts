/**
 * Tests that `npx keyval` never runs a stale build. The tests use temporary checkouts with programs
 * that only print their origin, which exposes a launcher that prefers the build or caches the
 * source.
 */
import { execFile, type SpawnSyncReturns, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';

const root = fileURLToPath(new URL('../..', import.meta.url));
const commands = ['keyval', 'keyval-node'] as const;
const { bin, engines } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const bins: Record<string, string> = bin;

/**
 * Creates a folder with package.json, the launchers, and a link to Node.js where npx looks for it.
 */
function makeFolder(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  writeFileSync(
    join(folder, 'package.json'),
    JSON.stringify({ name: 'keyval', version: '0.0.0', type: 'module', bin }),
  );
  for (const path of ['src/cli/bin', 'src/entry']) cpSync(join(root, path), join(folder, path), { recursive: true });
  mkdirSync(join(folder, 'node_modules', '.bin'), { recursive: true });
  symlinkSync(process.execPath, join(folder, 'node_modules', '.bin', 'node'));
  return folder;
}

/** Writes a program that prints `name` and its arguments. The .ts form requires type stripping. */
function writeProgram(folder: string, path: string, name: string): void {
  const type = path.endsWith('.ts') ? ': string' : '';
  mkdirSync(join(folder, dirname(path)), { recursive: true });
  writeFileSync(join(folder, path), `const name${type} = '${name}';\nconsole.log(name, ...process.argv.slice(2));\n`);
}

async function npx(folder: string, ...args: string[]): Promise<string> {
  const env = { ...process.env, npm_config_cache: join(folder, '.npm'), npm_config_offline: 'true' };
  const { stdout } = await promisify(execFile)('npx', args, { cwd: folder, env });
  return stdout.trim();
}

/** Runs the file that `bin` names for the command, with the arguments `a --b`. */
function runBin(folder: string, command: string, nodeArgs: readonly string[] = []): SpawnSyncReturns<string> {
  const file = join(folder, bins[command] ?? '');
  return spawnSync(process.execPath, [...nodeArgs, file, 'a', '--b'], { encoding: 'utf8' });
}

/** Returns the Node.js arguments that fake another version. */
function pretend(version: string): string[] {
  const code = `Object.defineProperty(process, 'versions', { value: { node: '${version}' } });`;
  return ['--import', `data:text/javascript,${encodeURIComponent(code)}`];
}

for (const command of commands) {
  const source = `src/cli/${command}.ts`;
  const build = `.dist/cli/${command}.js`;

  test(`in a git checkout, the ${command} command runs the current source even if a stale build exists`, (t) => {
    const folder = makeFolder(t);
    writeProgram(folder, source, 'source');
    writeProgram(folder, build, 'stale build');
    t.is(runBin(folder, command).stdout, 'source a --b\n');
    writeProgram(folder, source, 'changed source');
    t.is(runBin(folder, command).stdout, 'changed source a --b\n');
  });

  test(`npx ${command} in a checkout runs the current source, even if a stale build exists`, async (t) => {
    const folder = makeFolder(t);
    writeProgram(folder, source, 'source');
    t.is(await npx(folder, command, 'a', '--', '--b'), 'source a -- --b', 'before any build');
    writeProgram(folder, build, 'stale build');
    writeProgram(folder, source, 'changed source');
    t.is(await npx(folder, command, 'a', '--b'), 'changed source a --b');
  });

  test(`in an installed package, the ${command} command runs the compiled code`, (t) => {
    const folder = makeFolder(t);
    writeProgram(folder, build, 'build');
    t.is(runBin(folder, command).stdout, 'build a --b\n');
  });

  test(`${command} exits with 1 if Node.js is too old to run from a checkout`, (t) => {
    const folder = makeFolder(t);
    writeProgram(folder, source, 'source');
    const { status, stderr } = runBin(folder, command, pretend('24.11.0'));
    t.is(status, 1);
    t.true(stderr.startsWith(`${command}: needs Node.js 26 or newer, this is 24.11.0. Upgrade Node.js`), stderr);
  });
}

test('the installed command runs only on the Node.js versions listed in `engines`', (t) => {
  const folder = makeFolder(t);
  writeProgram(folder, '.dist/cli/keyval.js', 'build');
  t.is(engines.node, '>=26');
  for (const version of ['26.0.0', '27.1.0', '100.0.0'])
    t.is(runBin(folder, 'keyval', pretend(version)).stdout, 'build a --b\n');
  for (const version of ['22.20.0', '24.11.0', '25.9.0']) {
    const stderr = `keyval: needs Node.js 26 or newer, this is ${version}.\n`;
    t.like(runBin(folder, 'keyval', pretend(version)), { status: 1, stderr });
  }
});
