/** Helpers for starting a node's worker threads. */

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
