/** The option of a node that concerns gossip. */
import { KeyvalError } from '../errors.ts';

export type GossipMode = 'on' | 'tcp' | 'off';

export const gossipModes: readonly GossipMode[] = ['on', 'tcp', 'off'];

export interface GossipOptions {
  /** Whether the node takes part in the gossip behind `node.vine` and `kv.vine`; `tcp`: without UDP. Default `on`. */
  readonly gossip?: GossipMode;
}

/** @throws KeyvalError KV_USAGE */
export function gossipModeOf({ gossip = 'on' }: GossipOptions): GossipMode {
  if (gossipModes.includes(gossip)) return gossip;
  throw new KeyvalError('KV_USAGE', `--gossip is ${gossipModes.join(', ')}, not '${gossip}'`);
}
