/**
 * What `npx keyval` and `npx keyval-node` run first. In a checkout it loads the source, so that no build can be stale;
 * an installed package has no source and loads the build. Plain JavaScript, so that a Node.js that is too old gets as
 * far as saying so.
 */
import { existsSync } from 'node:fs';
import * as module from 'node:module';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { missingBuild } from '../../entry/built.js';

/** The source uses `await using`, which the build translates for Node.js 22. */
const SOURCE_MAJOR_MIN = 24;

/** Loads `src/cli/NAME.ts` or `.dist/cli/NAME.js`; the command line is left in `process.argv` for it. */
export async function launch(name) {
  const source = new URL(`../${name}.ts`, import.meta.url);
  const isCheckout = existsSync(source);
  if (!isSupported(process.versions.node, isCheckout)) return refuse(name, isCheckout);
  const missing = isCheckout ? null : missingBuild();
  if (missing !== null) return fail(missing);
  keepCompiled();
  await import(isCheckout ? source : new URL(`../../../.dist/cli/${name}.js`, import.meta.url));
}

/**
 * Node.js keeps what it has compiled for the next start, which takes half the time then. In a folder of the user's own: what
 * lies there is run. `NODE_COMPILE_CACHE` names another one, `NODE_DISABLE_COMPILE_CACHE=1` keeps nothing.
 */
function keepCompiled() {
  const folder = process.env.NODE_COMPILE_CACHE || cacheFolder();
  if (folder !== null) module.enableCompileCache(folder);
}

/** Null for a user without a home, as in some containers. */
function cacheFolder() {
  try {
    return join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'keyval');
  } catch {
    return null;
  }
}

/** For the build, this is `engines` in package.json. Node.js 23 lacks parts of `node:sqlite` that 22.20 and 24 have. */
function isSupported(version, isCheckout) {
  const [major, minor] = version.split('.').map(Number);
  if (isCheckout) return major >= SOURCE_MAJOR_MIN;
  return major >= 24 || (major === 22 && minor >= 20);
}

function refuse(name, isCheckout) {
  const needed = isCheckout
    ? `${SOURCE_MAJOR_MIN} or newer to run from a checkout`
    : '22 (22.20 or later), or 24 or newer';
  const hint = isCheckout ? ` Run \`npm ci\` in the checkout, which installs one, and then \`npx ${name}\`.` : '';
  fail(`${name}: needs Node.js ${needed}, this is ${process.versions.node}.${hint}`);
}

function fail(message) {
  console.error(message);
  process.exitCode = 1;
}
