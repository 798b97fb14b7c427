/** Words the commander's report on the placement, and the advice for a node that holds more than its share. */
import { counted } from '../../base/counted.ts';
import type { WarningCode } from '../../documents/status-json.ts';
import type { PlacementFacts } from '../../protocol/node-facts.ts';

type Finding = readonly [code: WarningCode, message: string, action: string];

const NO_ACTION = 'No action is needed.';

export function placementFindings({ moving, withStandIns, obstacle }: PlacementFacts): Finding[] {
  const found: Finding[] = [];
  if (moving > 0) {
    const message = `The cluster is rebalancing: ${counted(moving, 'partition is', 'partitions are')} moving to other nodes.`;
    found.push(['rebalancing', message, NO_ACTION]);
  }
  if (withStandIns > 0) {
    const message = `${counted(withStandIns, 'partition has', 'partitions have')} a temporary replica in place of an absent node.`;
    found.push(['rebalancing', message, 'The cluster drops temporary replicas once the node is back and stable.']);
  }
  if (obstacle === undefined) return found;
  const { reason, nodes, missingZones } = obstacle;
  const problem =
    missingZones > 0
      ? `${counted(missingZones, 'partition spans', 'partitions span')} fewer zones than the cluster has`
      : 'The nodes hold uneven numbers of replicas';
  const names = nodes.join(', ') || 'some nodes';
  const [cause, action] =
    reason === 'memory'
      ? [
          `the memory of ${names} has no capacity for further replicas`,
          `Restart ${names} with a higher \`--max-memory\`.`,
        ]
      : [
          `it waits for ${names} to be up and healthy`,
          `The cluster rebalances by itself afterwards. Restart or repair ${names}, or use \`keyval cluster remove\`.`,
        ];
  const message = `${problem}, and the cluster cannot rebalance because ${cause}.`;
  return [...found, [missingZones > 0 ? 'zone-missing' : 'unbalanced', message, action]];
}

/** Returns the remedy for a node that lacks memory because it holds the replicas of others, and otherwise null. */
export function reliefFor(placement: PlacementFacts | undefined, address: string, isAnyDown: boolean): string | null {
  if (!placement?.overloaded.includes(address)) return null;
  if (isAnyDown || placement.moving === 0 || placement.obstacle?.reason === 'members')
    return 'The node holds replicas of nodes that are down or unreliable. Restart or repair those nodes, or add a node.';
  return 'The node holds more than its share, and the cluster is moving replicas away from it. Wait for that to end.';
}
