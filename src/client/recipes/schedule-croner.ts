/**
 * Loads croner on first use. The load is synchronous, so it takes no simulated time. The build replaces this module
 * with one that contains the package, for bundled applications (tools/build/embed.ts).
 */
import type * as croner from 'croner';

/** @internal */
export function evaluateCroner(): typeof croner {
  return process.getBuiltinModule('node:module').createRequire(import.meta.url)('croner');
}
