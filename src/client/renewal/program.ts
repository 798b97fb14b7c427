/**
 * Locates the script of the lock renewal thread (worker.ts). The build replaces this URL with the inlined script, so
 * that the thread also works when the client is bundled into one file (tools/build/embed.ts).
 */
export const program: string = new URL('./worker.ts', import.meta.url).href;
