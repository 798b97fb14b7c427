/** Defines and validates a node's `gossip` option. */
import { KeyvalError } from '../errors.ts';

/** How a node takes part in gossip: over UDP and TCP (`on`), over TCP only (`tcp`), or not at all (`off`). */
export type GossipMode = 'on' | 'tcp' | 'off';

export const gossipModes: readonly GossipMode[] = ['on', 'tcp', 'off'];

export interface GossipOptions {
  /**
   * Controls the gossip protocol that backs `node.vine` and `kv.vine`. `on` uses UDP and TCP, `tcp` uses TCP only, and
   * `off` disables gossip on this node. Default: `on`.
   */
  readonly gossip?: GossipMode;
}

/**
 * Returns the configured gossip mode, or `on` if none is set.
 * @throws KeyvalError KV_USAGE if the mode is unknown.
 */
export function gossipModeOf({ gossip = 'on' }: GossipOptions): GossipMode {
  if (gossipModes.includes(gossip)) return gossip;
  throw new KeyvalError('KV_USAGE', `--gossip must be one of ${gossipModes.join(', ')}, got '${gossip}'`);
}
