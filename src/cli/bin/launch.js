/**
 * Starts `keyval` or `keyval-node`. In a checkout it loads the TypeScript source, so that a stale build is never run.
 * An installed package has no source and loads the build. This file is plain JavaScript, so that an unsupported Node.js
 * version can still run it and print an error.
 */
import { existsSync } from 'node:fs';
import * as module from 'node:module';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { isSupported, MAJOR_MIN } from '../../entry/node-version.js';

/** An installation from git has no build if its install scripts were disabled. */
const NOT_BUILT =
  'keyval is not built: it was installed from its sources without running scripts. ' +
  'Install it again with --ignore-scripts=false, or from a tarball made by `npm pack`.';

/** Imports `src/cli/NAME.ts` or `.dist/cli/NAME.js`, which reads its arguments from `process.argv`. */
export async function launch(name) {
  const source = new URL(`../${name}.ts`, import.meta.url);
  const isCheckout = existsSync(source);
  const build = new URL(`../../../.dist/cli/${name}.js`, import.meta.url);
  if (!isSupported(process.versions.node)) return reportUnsupportedVersion(name, isCheckout);
  if (!isCheckout && !existsSync(build)) return fail(NOT_BUILT);
  enableCompileCache();
  await import(isCheckout ? source : build);
}

/**
 * Enables the Node.js compile cache, which halves the startup time of later runs. The cache is in a per-user directory,
 * because its contents are executed. `NODE_COMPILE_CACHE` selects another directory, and `NODE_DISABLE_COMPILE_CACHE=1`
 * disables the cache.
 */
function enableCompileCache() {
  const folder = process.env.NODE_COMPILE_CACHE || cacheFolder();
  if (folder !== null) module.enableCompileCache(folder);
}

/** Returns the directory for the compile cache, or null if the user has no home directory, as in some containers. */
function cacheFolder() {
  try {
    return join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'keyval');
  } catch {
    return null;
  }
}

function reportUnsupportedVersion(name, isCheckout) {
  const hint = isCheckout ? ' Upgrade Node.js, and run `npm ci` in the checkout.' : '';
  fail(`${name}: needs Node.js ${MAJOR_MIN} or newer, this is ${process.versions.node}.${hint}`);
}

function fail(message) {
  console.error(message);
  process.exitCode = 1;
}
