/** The public interface of gossip without a cluster, `keyval/vine`. It loads no package. */
import type { VineOptions } from './gossip/vine/standalone/options.ts';
import { StandaloneVine } from './gossip/vine/standalone/standalone-vine.ts';

export { KeyvalError } from './errors.ts';
export type { SharedVine } from './gossip/vine/shared-vine.ts';
export type { VineLog, VineLogLevel } from './gossip/vine/standalone/log.ts';
export type { PlaceArgument, PlaceOptions } from './gossip/vine/standalone/places.ts';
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

export type Vine = StandaloneVine;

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

/** A new member, with or without `new`; a string is its name. */
export const Vine = createVine as VineConstructor;
export default Vine;
