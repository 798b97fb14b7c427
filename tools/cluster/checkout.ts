/** Locates, builds and runs the programs of a checkout. The default is the checkout that contains this file. */
import { execFile } from 'node:child_process';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const COMMAND_TIMEOUT_MS = 300_000;

export const root: string = fileURLToPath(new URL('../..', import.meta.url));

/** Returns the path of the node program that runs from the sources, without a build. */
export function sourceEntry(checkout: string = root): string {
  return resolve(checkout, 'src', 'cli', 'keyval-node.ts');
}

/** Returns the path of the compiled node program. Unlike the sources, it runs without loading a TypeScript compiler. */
export function builtEntry(checkout: string = root): string {
  return resolve(checkout, '.dist', 'cli', 'keyval-node.js');
}

/** Builds the checkout if its sources have changed, and returns the path of the built node program. */
export async function buildEntry(checkout: string = root): Promise<string> {
  await promisify(execFile)(process.execPath, [resolve(checkout, 'tools', 'build.ts')]);
  return builtEntry(checkout);
}

/** Runs a `keyval` command from the sources. Rejects if the command fails. */
export async function runKeyval(
  args: readonly string[],
  endpoints: readonly string[] = [],
  checkout: string = root,
): Promise<void> {
  const env = { ...process.env, ...(endpoints.length > 0 && { KEYVAL_ENDPOINTS: endpoints.join() }) };
  const program = resolve(checkout, 'src', 'cli', 'keyval.ts');
  await promisify(execFile)(process.execPath, [program, ...args], { env, timeout: COMMAND_TIMEOUT_MS });
}
