/**
 * The entry point `keyval/vine`: a map that is replicated by gossip and needs no keyval cluster. Importing it loads no
 * dependencies.
 */
import type { VineOptions } from './gossip/vine/standalone/options.ts';
import { StandaloneVine } from './gossip/vine/standalone/standalone-vine.ts';

export { KeyvalError } from './errors.ts';
export type { SharedVine } from './gossip/vine/shared-vine.ts';
export type { PlaceArgument, PlaceOptions } from './gossip/vine/standalone/address-arguments.ts';
export type { VineLog, VineLogLevel } from './gossip/vine/standalone/options.ts';
export type {
  ElectionOptions,
  ElectionResult,
  KeyListener,
  KeyValues,
  QuorumOptions,
  VineChange,
  VineEvents,
  VineMember,
  VineReadyOptions,
} from './gossip/vine/types.ts';
export type { VineOptions };

/**
 * A member of a gossip group. It holds a local copy of the group's shared map, in which the last write of a key wins.
 * @interface
 */
export type Vine = StandaloneVine;

/** The type of the `Vine` function, which can be called with or without `new`. */
export interface VineConstructor {
  (options?: VineOptions | string): Vine;
  new (options?: VineOptions | string): Vine;
}

function createVine(options: VineOptions | string = {}): Vine {
  return Reflect.construct(
    StandaloneVine,
    [typeof options === 'string' ? { name: options } : options],
    new.target ?? StandaloneVine,
  );
}
createVine.prototype = StandaloneVine.prototype;

/**
 * Creates a member of a gossip group. It can be called with or without `new`. A string argument is short for `{ name
 * }`. To reach other machines, it needs a secret, from the `secret` option or the environment variable
 * KEYVAL_VINE_SECRET.
 * @throws KeyvalError KV_USAGE if an option is invalid.
 * @example
 * ```ts
 * const vine = Vine('web-1').listen(8000).join(8000, '192.168.0.2');
 * vine.set('motd', 'hello, world');
 * await vine.ready({ timeoutMs: 5000 });
 * await vine.end();
 * ```
 */
export const Vine = createVine as VineConstructor;
export default Vine;
