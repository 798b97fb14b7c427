/**
 * A copy of the `ws` package for code that cannot load packages: a program bundled into one file, and the renewal thread. The
 * build replaces this module with the copy (tools/build/embed.ts). In the sources there is none, and none is needed.
 */

/** Evaluates the copy and returns its exports. The copy loads the modules of Node.js through `require`. */
export const evaluateEmbeddedWs: ((require: (name: string) => unknown) => unknown) | null = null;
