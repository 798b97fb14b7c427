/**
 * Preloaded when the tests are run over TLS, WebSocket or a TCP relay instead of plain TCP. It swaps the modules that
 * parse client and node options for versions that default to that transport, so production code needs no test switch.
 */
import { registerHooks } from 'node:module';

const urlOf = (path: string): string => new URL(path, import.meta.url).href;

interface Replacement {
  readonly url: string;
  /**
   * If set, the replacement module is used only for imports made by the module with this URL. By default, it is used
   * for all imports.
   */
  readonly importer?: string;
}

const replacements = new Map<string, Replacement>(
  process.env.TEST_TRANSPORT === 'tls'
    ? [
        [urlOf('../../src/server/tls-options.ts'), { url: urlOf('tls-node-defaults.ts') }],
        [urlOf('../../src/client/input/tls-options.ts'), { url: urlOf('tls-client-defaults.ts') }],
      ]
    : [
        // Only clients created by `connect()` switch to WebSocket or the TCP relay. Simulated clients and those inside
        // a node use no real sockets.
        [
          urlOf('../../src/client/input/options.ts'),
          { url: urlOf('rerouted-settings.ts'), importer: urlOf('../../src/client/index.ts') },
        ],
      ],
);

registerHooks({
  resolve(specifier, context, next) {
    const found = next(specifier, context);
    const { url, importer = context.parentURL } = replacements.get(found.url) ?? {};
    return url === undefined || url === context.parentURL || importer !== context.parentURL ? found : { ...found, url };
  },
});
