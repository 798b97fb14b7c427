/** Puts other defaults in front of the two modules that read options for TLS, so that the product needs no switch for tests. */
import { registerHooks } from 'node:module';

const urlOf = (path: string): string => new URL(path, import.meta.url).href;
const fronts = new Map([
  [urlOf('../../src/tls-options.ts'), urlOf('node-defaults.ts')],
  [urlOf('../../src/client/input/tls-options.ts'), urlOf('client-defaults.ts')],
]);

registerHooks({
  resolve(specifier, context, next) {
    const found = next(specifier, context);
    const url = fronts.get(found.url);
    return url === undefined || url === context.parentURL ? found : { ...found, url };
  },
});
