/** Helpers for starting a node's worker threads, and for keeping its main thread responsive. */

import { setImmediate } from 'node:timers/promises';
/**
 * Returns the URL of a worker's entry file, with the same extension as this file (.ts in the sources, .js in the
 * build). This is a function because `import.meta.url` is undefined in a CommonJS bundle.
 */
export function workerFileUrl(name: string): string {
  // Bundlers treat `new URL(path, import.meta.url)` as an import, and Next.js fails the build if the path is computed.
  const { url } = import.meta;
  return new URL(`${url}/../${name}.${url.endsWith('.ts') ? 'ts' : 'js'}`).href;
}

/**
 * Returns worker options that keep a thread from inheriting the parent's Node.js flags, such as preloads or `--eval`.
 */
export function isolatedWorkerOptions(): { readonly execArgv: string[]; readonly env: NodeJS.ProcessEnv } {
  return { execArgv: [], env: { ...process.env, NODE_OPTIONS: '' } };
}

const SLICE_MS = 4;

/**
 * Runs the iterator `steps` to completion and returns its result. It yields to the event loop every few milliseconds, so
 * that a long computation does not delay heartbeats, lease renewals and requests.
 */
export async function inSlices<T>(steps: Iterator<void, T, void>): Promise<T> {
  for (;;) {
    const endMs = performance.now() + SLICE_MS;
    do {
      const step = steps.next();
      if (step.done) return step.value;
    } while (performance.now() < endMs);
    await setImmediate();
  }
}

const TRANSFERRED_BYTES_MIN = 1024 * 1024;

/**
 * Returns the transfer list for a message that contains `bytes`. A small buffer is copied instead: the first transfer
 * makes V8 discard the sending thread's optimized code, and check every later access to any typed array for detachment.
 */
export function transferListOf({ buffer }: Uint8Array): ArrayBuffer[] {
  return buffer.byteLength < TRANSFERRED_BYTES_MIN ? [] : [buffer as ArrayBuffer];
}
