/**
 * Loads the `ws` package when the first WebSocket is opened. Bundlers do not see this load, which is intended: `ws` is
 * CommonJS with optional native add-ons, so it breaks an ES module made by esbuild and causes warnings in webpack.
 */
import type * as ws from 'ws';
import { evaluateEmbeddedWs } from './embedded-ws.ts';

export type WsLibrary = Pick<typeof ws, 'WebSocket' | 'WebSocketServer'>;

const OWN_URL = /^file:.*\/io\/net\/web-socket\/library\.[jt]s$/;

let library: WsLibrary | undefined;

/**
 * Returns the installed `ws`, which uses `bufferutil` if that is installed, or else the copy that the build has
 * embedded.
 */
export function loadWs(): WsLibrary {
  library ??= (requireInstalledWs() ?? evaluateEmbeddedWs?.(requireBuiltin)) as WsLibrary;
  return library;
}

/** Returns null in a bundle, where a `ws` nearby would be the application's own and could have any version. */
function requireInstalledWs(): unknown {
  const url: string | undefined = import.meta.url;
  if (evaluateEmbeddedWs !== null && !OWN_URL.test(url ?? '')) return null;
  try {
    return process.getBuiltinModule('node:module').createRequire(url)('ws');
  } catch (error) {
    // webpack replaces `import.meta.url` with the path on the build machine, which may not exist here.
    if (evaluateEmbeddedWs === null) throw error;
    return null;
  }
}

/** Throws for the optional add-ons, which makes `ws` use its JavaScript fallback. */
function requireBuiltin(name: string): unknown {
  const builtin = process.getBuiltinModule(name);
  if (builtin === undefined) throw new Error(`the embedded copy of ws cannot load ${name}`);
  return builtin;
}
