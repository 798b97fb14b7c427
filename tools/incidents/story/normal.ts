/** Decides whether a cluster is normal, and lists what a story is exempt from. */
import type { Story, StoryEvent } from './story.ts';

export interface NodeView {
  readonly name: string;
  readonly zone: string;
  readonly isWitness: boolean;
  /** Why the node is not ready, or null if it is. */
  readonly unready: string | null;
  readonly usedBytes: number;
  readonly limitBytes: number;
}

/** The names of the nodes that a partition is assigned to, and of those that are in sync. */
export interface PartitionView {
  readonly assigned: readonly string[];
  readonly inSync: readonly string[];
}

/** The state of a cluster at one moment. */
export interface View {
  readonly nodes: readonly NodeView[];
  readonly partitions: readonly PartitionView[];
  /** The sum of the partitions' versions, which rises with every change of a primary or a replica. */
  readonly placementVersion: number;
  readonly copiedBytes: number;
  readonly failedCalls: number;
  readonly hasOverdueWrite: boolean;
}

/** The memory use before the first event. */
export interface Baseline {
  /** The share of its limit that the fullest node used. */
  readonly fullestShare: number;
  /** The size of the largest partition. */
  readonly partitionBytes: number;
}

export interface Problem {
  readonly rule:
    | 'ready'
    | 'replicas'
    | 'zones'
    | 'writes'
    | 'movement'
    | 'memory'
    | 'keys'
    | 'quota'
    | 'set-up'
    | 'event'
    | 'crash';
  readonly text: string;
}

/** Logs and sessions vary by less than this share of the limit. A node with one more partition must not fail by them. */
const MEMORY_NOISE_SHARE = 0.01;
/** After a sixth of the default `replace-after`, the cluster may rebuild the replicas of an absent node. */
const REBUILD_AFTER_SECONDS = 10;

export function shareOf({ usedBytes, limitBytes }: Pick<NodeView, 'usedBytes' | 'limitBytes'>): number {
  return usedBytes / limitBytes;
}

export function percentText(share: number): string {
  return `${Math.round(share * 100)} %`;
}

/**
 * Returns the reasons why the cluster is not normal, with at most one for each rule. Failures and movement count if they
 * happened since the `previous` view. Without a baseline, any memory use is normal.
 */
export function problemsOf(view: View, previous: View, replicas: number, baseline: Baseline | null): Problem[] {
  const problems = placementProblemsOf(view, replicas);
  const unready = view.nodes.find((node) => node.unready !== null);
  if (unready !== undefined) problems.push({ rule: 'ready', text: `${unready.name} is not ready: ${unready.unready}` });
  if (view.failedCalls > previous.failedCalls || view.hasOverdueWrite)
    problems.push({ rule: 'writes', text: 'writes fail or hang' });
  if (view.placementVersion !== previous.placementVersion || view.copiedBytes > previous.copiedBytes)
    problems.push({ rule: 'movement', text: 'partitions are still being moved or copied' });
  if (baseline === null) return problems;
  const { fullestShare, partitionBytes } = baseline;
  const fuller = view.nodes.find(
    (node) => shareOf(node) > fullestShare + partitionBytes / node.limitBytes + MEMORY_NOISE_SHARE,
  );
  if (fuller === undefined) return problems;
  const allowed = `${percentText(fullestShare)} before and ${percentText(partitionBytes / fuller.limitBytes)} for a partition`;
  return [
    ...problems,
    { rule: 'memory', text: `${fuller.name} uses ${percentText(shareOf(fuller))}, against ${allowed}` },
  ];
}

function placementProblemsOf({ nodes, partitions }: View, replicas: number): Problem[] {
  const dataNodes = nodes.filter(({ isWitness }) => !isWitness);
  const zonesOf = (some: readonly NodeView[]): number => new Set(some.map(({ zone }) => zone)).size;
  const wanted = Math.min(replicas, dataNodes.length);
  const wantedZones = Math.min(replicas, zonesOf(dataNodes));
  let [incomplete, concentrated] = [0, 0];
  for (const { assigned, inSync } of partitions) {
    const holders = dataNodes.filter(({ name }) => inSync.includes(name) && assigned.includes(name));
    if ([holders, assigned, inSync].some(({ length }) => length !== wanted)) incomplete += 1;
    if (zonesOf(holders) < wantedZones) concentrated += 1;
  }
  const problems: Problem[] = [];
  if (incomplete > 0)
    problems.push({
      rule: 'replicas',
      text: `${incomplete} partitions do not have exactly ${wanted} replicas in sync`,
    });
  if (concentrated > 0 && wantedZones > 1)
    problems.push({ rule: 'zones', text: `${concentrated} partitions span fewer than ${wantedZones} zones` });
  return problems;
}

function movesReplicas(event: StoryEvent): boolean {
  return 'outage' in event ? event.seconds >= REBUILD_AFTER_SECONDS : event.type === 'add' || event.type === 'replace';
}

/**
 * Returns true if the manual allows the story to lose keys. Those keys still count as harm, and the cluster must still
 * become normal. This is the only exemption, and it has two cases:
 *
 * - A cache may evict keys if it is full, or if it must hold additional replicas because the members change or an
 *   outage lasts long enough for a rebuild.
 * - The only replica of a single node ends with its process. A store then retains all keys after a graceful stop, but
 *   after a crash only with `--store-mode through`.
 */
export function mayLoseKeys({ layout, eviction, memory, store, events }: Story): boolean {
  if (eviction !== 'none' && (memory === 'full' || events.some(movesReplicas))) return true;
  if (layout.length > 1) return false;
  const ends = events.map((event) => ('outage' in event ? event.outage : event.type));
  if (ends.includes('kill') || ends.includes('power-off')) return store?.mode !== 'through';
  return store === null && (ends.includes('stop') || ends.includes('roll'));
}
