/**
 * Lets a Node.js without type stripping run the build, when it is loaded with `--import`. An installation from a git URL
 * builds with the user's Node.js, so that it does not have to download another one.
 */
import { readFileSync } from 'node:fs';
import { register } from 'node:module';
import { isMainThread } from 'node:worker_threads';

// Node.js loads this file again in the thread that runs the hooks.
if (isMainThread && !process.features.typescript) register(import.meta.url);

/** The module hook that compiles a TypeScript file. */
export async function load(url, context, nextLoad) {
  if (!url.endsWith('.ts')) return nextLoad(url, context);
  const { transform } = await import('esbuild');
  const { code } = await transform(readFileSync(new URL(url), 'utf8'), { loader: 'ts' });
  return { format: 'module', source: code, shortCircuit: true };
}
