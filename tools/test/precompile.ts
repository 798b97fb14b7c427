/**
 * Fills Node.js's compile cache before the tests start. Otherwise the thread of each test file would load the
 * TypeScript compiler for that one file, and processes that tests kill would never write to the cache.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';

/**
 * Compiles `files` and their static imports into `NODE_COMPILE_CACHE` without running them. Errors in the files are
 * left for the tests to report.
 */
export async function precompile(root: string, files: readonly string[]): Promise<void> {
  const imports = files.map((file) => `import ${JSON.stringify(pathToFileURL(resolve(root, file)))};`);
  const child = spawn(process.execPath, ['--input-type=module'], { stdio: ['pipe', 'ignore', 'ignore'] });
  // Linking fails on the missing export, after all modules have been compiled and before any has been evaluated.
  child.stdin.end(["import { missing } from 'node:os';", ...imports].join('\n'));
  await once(child, 'close');
}
