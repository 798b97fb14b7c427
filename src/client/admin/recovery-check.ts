/**
 * The client's safety check before a forced recovery (R9). Another member that this client can reach may still be
 * serving, or may get a commander again, even if the recovering node cannot reach it. The recovering node checks its
 * own connections separately (node/control/forced-recovery.ts).
 */
import { haveSameOrigin } from '../../protocol/cluster-id.ts';

/** The parts of a node's status that the check before a forced recovery needs. */
export interface SeenNode {
  readonly address: string;
  /** The ID of the node's cluster, or '' if it has not joined one. */
  readonly clusterId: string;
  /** The address of the commander according to this node, or '' if it has none. */
  readonly commander: string;
}

/**
 * Returns the reason why `node` must not force a recovery, or null if no other member of its cluster is reachable.
 * Members whose cluster ID differs only because of an earlier forced recovery count too.
 */
export function findRecoveryBlocker(node: SeenNode, all: readonly SeenNode[]): string | null {
  if (node.clusterId === '') return null;
  const others = all.filter(
    ({ address, clusterId }) => address !== node.address && haveSameOrigin(clusterId, node.clusterId),
  );
  const [first] = others;
  if (first === undefined) return null;
  const led = others.filter(({ commander }) => commander !== '');
  if (led.length > 0) {
    const verb = led.length === 1 ? 'sees' : 'see';
    return (
      `${namesOf(led)} ${verb} a commander, ${led[0]?.commander}: the cluster is running without ${node.address}; ` +
      'repair the network between them'
    );
  }
  return `${namesOf(others)} ${others.length === 1 ? 'is' : 'are'} still reachable; permanently stop every other member of the cluster first`;
}

function namesOf(nodes: readonly SeenNode[]): string {
  return nodes.map(({ address }) => address).join(', ');
}
