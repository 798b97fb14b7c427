/**
 * Placeholder for an embedded copy of the `ws` package, which is needed where packages cannot be loaded: in a bundled
 * application and in the lease renewal thread. The build replaces this module with the copy (tools/build/embed.ts).
 */

/**
 * Evaluates the embedded `ws` package and returns its exports; `require` must load built-in Node.js modules. Null when
 * keyval runs from source.
 */
export const evaluateEmbeddedWs: ((require: (name: string) => unknown) => unknown) | null = null;
