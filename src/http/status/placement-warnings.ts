/** Words the commander's report on the placement, and the advice for a node that holds more than its share. */
import { counted } from '../../base/counted.ts';
import type { WarningCode } from '../../documents/status-json.ts';
import type { PlacementFacts } from '../../protocol/node-facts.ts';

type Finding = readonly [code: WarningCode, message: string, action: string];

const NO_ACTION = 'No action is needed.';

export function placementFindings({ isBalanced, moving, withStandIns, obstacle }: PlacementFacts): Finding[] {
  const found: Finding[] = [];
  if (moving > 0) {
    const message = `The cluster is rebalancing: ${counted(moving, 'partition is', 'partitions are')} moving to other nodes.`;
    found.push(['rebalancing', message, NO_ACTION]);
  } else if (!isBalanced && obstacle === undefined) {
    const message = 'The replicas are uneven. The cluster rebalances them when no other copy is running.';
    found.push(['rebalancing', message, NO_ACTION]);
  }
  if (withStandIns > 0) {
    const message = `${counted(withStandIns, 'partition is', 'partitions are')} assigned a temporary replica in place of an absent node.`;
    const action =
      'Temporary replicas use a reserve above `--max-memory`. The cluster drops them once the node is back and stable.';
    found.push(['rebalancing', message, action]);
  }
  return obstacle === undefined ? found : [...found, obstacleFinding(obstacle)];
}

function obstacleFinding({ reason, nodes, missingZones }: NonNullable<PlacementFacts['obstacle']>): Finding {
  const code = missingZones > 0 ? 'zone-missing' : 'unbalanced';
  const problem =
    missingZones > 0
      ? `${counted(missingZones, 'partition spans', 'partitions span')} fewer zones than the cluster has`
      : 'The nodes hold uneven numbers of replicas';
  const names = nodes.join(', ');
  if (reason === 'memory')
    return [code, `${problem}, because further replicas do not fit in the memory of ${names}.`, raiseLimitText(names)];
  return [
    code,
    `${problem}, because other nodes have taken over replicas of ${names}, or because replicas cannot move there.`,
    `The cluster rebalances when all nodes are up and healthy. Restart or repair ${names}, or use \`keyval cluster remove\`.`,
  ];
}

function raiseLimitText(names: string): string {
  return `Restart ${names} with a higher \`--max-memory\`, such as that of the other nodes.`;
}

/** Returns the remedy for a node that lacks memory because of the placement, or null if the data is the cause. */
export function reliefFor(placement: PlacementFacts | undefined, address: string, isAnyDown: boolean): string | null {
  if (placement === undefined) return null;
  const { overloaded, moving, obstacle } = placement;
  if (obstacle?.reason === 'memory' && obstacle.nodes.includes(address))
    return raiseLimitText(obstacle.nodes.join(', '));
  if (!overloaded.includes(address)) return null;
  if (isAnyDown || moving === 0 || obstacle?.reason === 'members')
    return 'The node holds replicas of nodes that are down or unreliable. Restart or repair those nodes, or add a node.';
  return 'The node holds more than its share, and the cluster is moving replicas away from it. Wait for that to end.';
}
