/**
 * Installs the packages of package-lock.json that are missing. Runs before `npm start`, `npm test` and other scripts.
 *
 * The root package lists only what is needed to build keyval. The workspace tools/node adds the project's Node.js, and
 * tools/dev adds everything else. npm skips both unless it gets `--workspaces` (see .npmrc). By default, this script
 * installs all three.
 *
 *     --without-dev  skips tools/dev
 *     --prepare      is npm's `prepare` script, which builds keyval after an installation and before packing
 *
 * This file is plain JavaScript, so that an unsupported Node.js can still run it and print an error. npm writes
 * node_modules/.package-lock.json after a complete installation. If that file matches package-lock.json, npm is not run,
 * so later starts need no network.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { delimiter, dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isSupported, MAJOR_MIN } from '../src/entry/node-version.js';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');
const lockFile = join(root, 'package-lock.json');
const projectNode = join(root, 'node_modules', 'node', 'bin', process.platform === 'win32' ? 'node.exe' : 'node');
const wanted = readPackages(lockFile);
const installed = readPackages(join(root, 'node_modules', '.package-lock.json'));
const mode = process.argv[2];

// npm prefers the checkout's own Node.js, which this script replaces if it is outdated.
if (!isSupported(process.versions.node) && process.execPath !== projectNode) {
  fail(`keyval needs Node.js ${MAJOR_MIN} or newer, but this is ${process.versions.node}; upgrade Node.js.`);
} else if (mode === '--prepare') {
  prepare();
} else if (process.platform === 'win32') {
  fail(
    "keyval's nodes, tests and tools do not run on Windows. Use WSL 2: run `wsl --install`, and then install Node.js " +
      'and clone keyval inside WSL.',
  );
} else if (!canStart()) {
  installNode(existsSync(lockFile) ? 'ci' : 'install');
  installPackages();
} else if (mode !== '--without-dev' && !isComplete()) {
  installPackages();
}

/** Builds keyval. If the user ran `npm ci` or `npm install`, it first installs the workspaces that npm skipped. */
function prepare() {
  if (process.env.KEYVAL_SKIP_BUILD) return;
  if (isInstallByUser() && !(canStart() && isComplete())) {
    if (!hasNode()) installNode('install');
    installPackages();
  }
  const node = hasNode() ? projectNode : process.execPath;
  const { status } = spawnSync(node, ['tools/build.ts'], { cwd: root, stdio: 'inherit' });
  process.exitCode = status ?? 1;
}

/**
 * Returns true if the user ran `npm ci` or `npm install` in this checkout. It returns false for installations with
 * `--no-save`, which come from this script or from npm packing keyval for another project.
 */
function isInstallByUser() {
  const { npm_command: command, npm_config_local_prefix: project = '', npm_config_save: save } = process.env;
  return ['ci', 'install'].includes(command) && resolve(project) === root && !['', 'false'].includes(save);
}

/** Returns true if Node.js and the root package's dependencies are installed, and nothing differs from the lock file. */
function canStart() {
  if (wanted === null || installed === null || !hasNode()) return false;
  const direct = Object.keys({ ...wanted[''].dependencies, ...wanted[''].devDependencies });
  // The package "node" installs the executable as a package inside its own directory, which the lock file does not list.
  const present = Object.keys(installed).filter((path) => !path.startsWith('node_modules/node/'));
  return [...direct.map((name) => `node_modules/${name}`), ...present].every(isCurrent);
}

/** Returns true if all packages in the lock file are installed, not counting optional packages and workspaces. */
function isComplete() {
  if (wanted === null || installed === null) return false;
  const required = Object.keys(wanted).filter((path) => path !== '' && wanted[path].version && !wanted[path].optional);
  return required.every(isCurrent);
}

function isCurrent(path) {
  const [want, have] = [wanted[path], installed[path]];
  return want !== undefined && have !== undefined && want.version === have.version && want.integrity === have.integrity;
}

/** Returns the packages in an npm lock file, keyed by path, or null if the file is missing or incompletely written. */
function readPackages(file) {
  if (!existsSync(file)) return null;
  try {
    return JSON.parse(readFileSync(file, 'utf8')).packages ?? null;
  } catch {
    return null;
  }
}

function hasNode() {
  return existsSync(projectNode);
}

/** Installs the pinned Node.js, on which `installPackages` then runs npm. */
function installNode(command) {
  console.log('Installing Node.js from package-lock.json …');
  // KEYVAL_SKIP_BUILD turns off the `prepare` script, because the build tools may not be installed yet.
  npm(process.execPath, [command, '--workspaces', '--workspace=tools/node'], { KEYVAL_SKIP_BUILD: '1' });
  if (!hasNode()) {
    fail(
      'The package "node", which provides the Node.js version that keyval uses, is incomplete: npm did not run its ' +
        'install script. Check `npm config get ignore-scripts`, then try again.',
    );
  }
}

/** Installs the missing packages. Unlike `npm ci`, it deletes no files, which a running `npm start` may still need. */
function installPackages() {
  console.log('Installing dependencies from package-lock.json …');
  const dev = mode === '--without-dev' ? [] : ['--workspaces', '--workspace=tools/dev', '--include-workspace-root'];
  npm(projectNode, ['install', ...dev]);
}

/** Runs npm with the Node.js executable `node`. It uses the npm that started this script, or else the one on PATH. */
function npm(node, args, variables = {}) {
  const all = [...args, '--include=dev', '--no-save', '--loglevel=error'];
  const env = { ...process.env, ...variables, PATH: [dirname(node), process.env.PATH].join(delimiter) };
  const options = { cwd: root, env, stdio: 'inherit' };
  const running = process.env.npm_execpath ?? '';
  const { status, signal, error } = running.endsWith('npm-cli.js')
    ? spawnSync(node, [running, ...all], options)
    : spawnSync('npm', all, { ...options, shell: process.platform === 'win32' });
  if (error) fail(`Cannot run npm: ${error.message}`);
  if (status !== 0) fail(`npm ${args[0]} failed (${signal ?? `exit code ${status}`}).`, status ?? 1);
}

function fail(message, exitCode = 1) {
  console.error(message);
  process.exit(exitCode);
}
