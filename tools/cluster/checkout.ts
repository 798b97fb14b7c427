/** Locates, builds and runs the programs of a checkout. The default is the checkout that contains this file. */
import { execFile } from 'node:child_process';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const COMMAND_TIMEOUT_MS = 300_000;

export const root: string = fileURLToPath(new URL('../..', import.meta.url));

/**
 * Returns the path of a program that runs without a further build step. That is the source, except in the checkout that
 * the test runner has just built: the build starts faster, and it is what users run.
 */
export function programEntry(program: 'keyval' | 'keyval-node', checkout: string = root): string {
  const isBuilt = process.env.TEST_BUILT_CHECKOUT === checkout;
  return resolve(checkout, isBuilt ? `.dist/cli/${program}.js` : `src/cli/${program}.ts`);
}

/** Returns the `programEntry` of the node program. */
export function nodeEntry(checkout: string = root): string {
  return programEntry('keyval-node', checkout);
}

/** Returns the path of the compiled node program. Unlike the sources, it runs without loading a TypeScript compiler. */
export function builtEntry(checkout: string = root): string {
  return resolve(checkout, '.dist', 'cli', 'keyval-node.js');
}

/** Builds the checkout if its sources have changed, and returns the path of the built node program. */
export async function buildEntry(checkout: string = root): Promise<string> {
  if (process.env.TEST_BUILT_CHECKOUT !== checkout)
    await promisify(execFile)(process.execPath, [resolve(checkout, 'tools', 'build.ts')]);
  return builtEntry(checkout);
}

/** Runs a `keyval` command. Rejects if the command fails. */
export async function runKeyval(
  args: readonly string[],
  endpoints: readonly string[] = [],
  checkout: string = root,
): Promise<void> {
  const env = { ...process.env, ...(endpoints.length > 0 && { KEYVAL_ENDPOINTS: endpoints.join() }) };
  const program = programEntry('keyval', checkout);
  await promisify(execFile)(process.execPath, [program, ...args], { env, timeout: COMMAND_TIMEOUT_MS });
}
