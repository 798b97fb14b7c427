/**
 * Judges the health of a cluster from its cluster map and from what its nodes report. `keyval status`, `keyval cluster`
 * and `GET /status` share these rules.
 */

import { largestOf } from '../../base/arrays.ts';
import { counted } from '../../base/counted.ts';
import { COLLECTION_BYTES_MAX } from '../../base/packed.ts';
import { printable } from '../../base/printable.ts';
import { DATABASE_PREFIXES, databasePrefixOf } from '../../base/redis-databases.ts';
import type { ClusterSummary, NodeInCluster, SickMember } from '../../protocol/cluster-facts.ts';
import { ARENA_NAME, isCatchingUp, parseObstacle } from '../../protocol/error-texts.ts';
import type { OptionMismatch, StuckLockFacts } from '../../protocol/node-facts.ts';
import type { ClusterStatus, NodeStatus } from './cluster-status.ts';

export const NO_COMMANDER = 'no commander: a majority of the voters is unreachable';
export const NO_STORE_WARNING = 'The cluster uses no durable store, so stopping all nodes loses the keys.';

export interface MemoryProblem {
  readonly code: 'memory-high' | 'memory-full' | 'memory-lacking' | 'memory-rejections';
  readonly text: string;
}

export type UpNode = Extract<NodeStatus, { state: 'up' }>;

export function upNodes({ nodes }: ClusterStatus): UpNode[] {
  return nodes.filter((node) => node.state === 'up');
}

/** Counts all partitions, and those whose primary replies and accepts writes. If no node replies, none is serving. */
export function countPartitions(found: ClusterStatus): { total: number; serving: number } {
  const up = upNodes(found);
  const total = largestOf(
    up.map(({ partitions }) => partitions.total),
    1,
  );
  return { total, serving: up.reduce((sum, { partitions }) => sum + partitions.serving, 0) };
}

/**
 * Returns why a node rejects some writes or is not ready, or null if neither is the case. It omits the advice for a full
 * replica if one of `nodes` reports an uneven placement, because the warnings then name the remedy.
 */
export function obstacleText(
  { endpoint, obstacle, isJoining }: Pick<UpNode, 'endpoint' | 'obstacle' | 'isJoining'>,
  nodes: readonly UpNode[] = [],
): string | null {
  if (obstacle === null) return null;
  const reason = nodes.some(({ placement }) => placement?.overloaded.length) ? parseObstacle(obstacle) : undefined;
  const text = reason?.kind === 'full-replica' ? reason.problem : obstacle;
  return `${endpoint} ${isJoining ? 'is joining' : isCatchingUp(obstacle) ? 'is catching up' : 'rejects some writes'}: ${text}`;
}

export interface OptionProblem {
  /** The node that differs from the most other nodes. */
  readonly node: string;
  readonly text: string;
  readonly fix: string;
}

/**
 * Describes each option that differs between nodes. Both sides report a difference, so it is described once, from the
 * node that differs from the most others.
 */
export function optionProblems(nodes: readonly UpNode[]): OptionProblem[] {
  const widest = new Map<string, { readonly node: string; readonly reports: readonly OptionMismatch[] }>();
  for (const { endpoint: node, mismatches = [] } of nodes) {
    for (const [key, reports] of Map.groupBy(mismatches, ({ option, effect }) => `${option} ${effect}`))
      if (reports.length > (widest.get(key)?.reports.length ?? 0)) widest.set(key, { node, reports });
  }
  const withValue = (address: string, value?: string): string =>
    value === undefined ? address : `${address} (${value})`;
  return [...widest.values()].map(({ node, reports }) => {
    const { option, ours, effect, fix } = reports[0] as OptionMismatch;
    const others = reports.map(({ peer, theirs }) => withValue(peer, theirs)).join(', ');
    return { node, text: `${option} of ${withValue(node, ours)} differs from that of ${others}: ${effect}`, fix };
  });
}

/** Returns true if, according to the cluster map, every partition has a primary and enough replicas for writes. */
export function acceptsWrites({ partitions }: ClusterSummary): boolean {
  return partitions.belowMin + partitions.withoutPrimary + partitions.lost === 0;
}

/** Describes how many node failures the cluster tolerates while staying available, and how many without losing data. */
export function canLoseText({ canLose, goesOnWithout }: Pick<ClusterSummary, 'canLose' | 'goesOnWithout'>): string {
  return `can lose ${counted(goesOnWithout, 'node')} and stay available, ${canLose} without losing a key`;
}

const SICKNESS_TEXTS: Readonly<Record<SickMember['reason'], readonly [problem: string, fix: string]>> = {
  latency: ['it replies much later than the other nodes', 'check its network, CPU and disk'],
  leases: ['it replies too late to renew read leases', 'check its network and CPU'],
  flapping: ['it keeps going silent', 'check its network, and whether its process or machine pauses'],
  disk: ['its state directory does not sync', 'check its disk'],
};

const NEED_TEXTS: Readonly<Record<NonNullable<SickMember['neededFor']>, string>> = {
  min: 'too few other replicas are in sync',
  move: 'a partition is moving to other nodes',
  replica: 'they would otherwise be on only one node',
  zone: 'they would otherwise be in only one zone',
};

/** Describes each sick member and what the operator can do. Commands appear in backticks. */
export function sickProblems({ sick = [], settings }: ClusterSummary): (SickMember & { text: string; fix: string })[] {
  return sick.map((member) => {
    const { address, reason, isAside, isInSync, neededFor = 'min', roundTripMs } = member;
    const [problem, check] = SICKNESS_TEXTS[reason] ?? ['it is sick', 'read its log'];
    const effect =
      isAside && isInSync ? `, but writes wait for it because ${NEED_TEXTS[neededFor] ?? NEED_TEXTS.min}` : '';
    const text = `${address} is ${isAside ? 'set aside' : 'slow'} (${reason}, round trip ${roundTripMs} ms): ${problem}${effect}`;
    const command = '`keyval cluster settings slow-nodes=';
    const fixes = [isAside ? `${check}; it returns automatically once it is healthy` : check];
    if (!isAside && settings.slowNodes === 'warn') fixes.push(`To stop waiting for it, run ${command}set-aside\``);
    if (reason === 'latency') fixes.push(`If it is far away on purpose, run ${command}ignore\``);
    return { ...member, text, fix: fixes.join('. ') };
  });
}

export const STUCK_LOCK_FIX =
  "check its holder with `keyval locks show KEY`, and if it hangs, restart it or run `keyval locks break KEY`. Limit the work with maxHoldMs, or give the lock the label 'indefinite' if this is intended";

export function stuckLockText({ key, holder, heldMs, waitedMs }: StuckLockFacts): string {
  const lock = key === undefined ? 'a lock that this user may not list' : `the lock '${key}'`;
  const held = `held${holder ? ` by ${holder}` : ''} for ${Math.floor(heldMs / 1000)} s`;
  const waited = waitedMs > 0 ? `, and requests have waited for ${Math.floor(waitedMs / 1000)} s` : '';
  return printable(`${lock} has been ${held}${waited}`);
}

export function criticalZoneText(zone: string): string {
  return `zone ${zone} is a single point of failure: the voters outside it are not a majority`;
}

interface RedisProblem {
  readonly code: 'redis-rejections' | 'redis-order-slow' | 'redis-collection-large' | 'redis-collection-nearly-full';
  readonly text: string;
  readonly fix: string;
}

/** Names a collection by its native key, and also as a Redis client knows it if the two names differ. */
function describeCollection(key: string | undefined): string {
  if (key === undefined) return 'A Redis collection that this user may not read';
  const prefix = databasePrefixOf(key);
  const alias =
    prefix === '' ? '' : ` ('${key.slice(prefix.length)}' in database ${DATABASE_PREFIXES.indexOf(prefix)})`;
  return `The Redis collection '${key}'${alias}`;
}

/** Describes the Redis commands that a node has rejected or delayed for their hash tags or size, or may soon reject. */
export function redisProblems(facts: UpNode): RedisProblem[] {
  const { endpoint, redisRejections, hasLargeCollection, nearlyFullCollections = [] } = facts;
  const problems: RedisProblem[] = [];
  if (redisRejections !== undefined)
    problems.push({
      code: 'redis-rejections',
      text: `${endpoint} has rejected ${counted(redisRejections, 'Redis command')} with CROSSSLOT or as too large, which cache libraries may not report`,
      fix: "search the node's log for 'Redis command rejected'; split commands and collections that are too large, and avoid CROSSSLOT by using one numbered database",
    });
  if (facts.isSlowedByRedisOrder)
    problems.push({
      code: 'redis-order-slow',
      text: `${endpoint} has delayed many Redis commands in the last hour, to keep each connection's order across hash tags in database 0`,
      fix: 'if the primaries are spread, run `keyval cluster settings primaries=together`; otherwise move the application to a numbered database, or start the nodes with --redis-order slot if only the commands that share a hash tag need their order',
    });
  if (hasLargeCollection)
    problems.push({
      code: 'redis-collection-large',
      text: `${endpoint} has written a Redis collection of more than 512 KiB in the last hour, and additions fail at 1 MiB`,
      fix: 'unless the status names it, find it with redis-cli --memkeys in each database; remove elements or divide them among several keys',
    });
  for (const { key, bytes } of nearlyFullCollections) {
    problems.push({
      code: 'redis-collection-nearly-full',
      text: printable(
        `${describeCollection(key)} uses ${Math.floor((100 * bytes) / COLLECTION_BYTES_MAX)} % of its limit of 1 MiB`,
      ),
      fix: 'remove elements or divide them among several keys, because additions fail at the limit',
    });
  }
  return problems;
}

/** Describes a node's open-file limit if it is too low for `--max-connections`, and otherwise returns null. */
export function fileLimitText({ endpoint, lowFileLimit }: UpNode): string | null {
  if (lowFileLimit === undefined) return null;
  const { connections, maxConnections } = lowFileLimit;
  return `the open-file limit of ${endpoint} allows only ${counted(connections, 'connection')}, but --max-connections is ${maxConnections}`;
}

/** Describes a node's disks that are low on space, or returns null if there are none. */
export function lowDiskText({ endpoint, disks = [] }: UpNode): string | null {
  const texts = disks
    .filter(({ isLow }) => isLow)
    .map(({ use, freeBytes, freeInodes }) => {
      const inodes = freeInodes === null ? '' : ` and ${counted(freeInodes, 'inode')}`;
      return `${Math.floor(freeBytes / 2 ** 20)} MiB${inodes} free for ${use === 'state' ? '--data' : '--store'}`;
    });
  return texts.length === 0 ? null : `${endpoint} is running out of disk space or quota (${texts.join(', ')})`;
}

export const EXCESS_WRITES_FIX =
  'to write less, run `keyval cluster settings store-merge=size`. Durability stays the same, but SQL queries then see outdated rows, and copies of the store must include any .journal and -wal files';

/** Describes a SQLite store that writes far more than its data changes, and otherwise returns null. */
export function excessWritesText({ endpoint, store }: UpNode): string | null {
  if (store?.excessWrites === undefined) return null;
  const { bytesPerSecond, factor } = store.excessWrites;
  const gigabytesPerDay = Math.round((bytesPerSecond * 86_400) / 1e9);
  return `the store of ${endpoint} recently wrote ${factor} times the size of its changes, at a rate of ${gigabytesPerDay} GB a day`;
}

export function memoryProblems({ endpoint, memory }: UpNode): MemoryProblem[] {
  const { usedBytes, maxBytes, state, rejectedRequests, partitionsWithoutMemory } = memory;
  const share = maxBytes === 0 ? 0 : usedBytes / maxBytes;
  const limit = memory.arenaShare === undefined ? '--max-memory' : ARENA_NAME;
  const uses = `${endpoint} uses ${Math.floor(100 * (memory.arenaShare ?? share))} % of ${limit}`;
  const problems: MemoryProblem[] = [];
  const add = (code: MemoryProblem['code'], text: string): void => void problems.push({ code, text });
  if (state === 'high') add('memory-high', `${uses}; writes are rejected at the limit`);
  if (state === 'full') add('memory-full', `${uses} and is full`);
  if (partitionsWithoutMemory > 0)
    add('memory-lacking', `${endpoint} has no memory for ${partitionsWithoutMemory} of its partitions`);
  if (rejectedRequests > 0)
    add('memory-rejections', `${endpoint}: requests rejected for lack of memory since its start: ${rejectedRequests}`);
  return problems;
}

/**
 * Describes a rolling upgrade in progress and lists the nodes that still run the older version. Returns no lines if
 * there is no upgrade.
 */
export function upgradeLines(
  cluster: ClusterSummary | null,
  nodes: readonly Pick<NodeInCluster, 'address' | 'protocolVersion'>[],
): string[] {
  if (cluster === null) return [];
  const { clusterVersion } = cluster;
  const newest = largestOf(
    nodes.map(({ protocolVersion }) => protocolVersion),
    clusterVersion,
  );
  if (newest === clusterVersion) return [];
  const older = nodes.filter(({ protocolVersion }) => protocolVersion < newest).map(({ address }) => address);
  if (cluster.holds?.some(({ version }) => version < newest))
    return older.length === 0
      ? []
      : [`an upgrade is in progress: the earlier release still runs on ${older.join(', ')}`];
  const condition =
    older.length === 0
      ? 'every member has reported its version'
      : `${older.join(', ')} ${older.length === 1 ? 'is' : 'are'} upgraded`;
  const text = `an upgrade is in progress: the cluster uses protocol version ${clusterVersion} until ${condition}, then ${newest}`;
  if (!cluster.members.down) return [text];
  const end =
    cluster.partitions.withoutPrimary > 0
      ? 'as long as it holds the last replica of a partition'
      : 'until replace-after has passed';
  return [text, `the upgrade waits for a member that is down ${end}`];
}
