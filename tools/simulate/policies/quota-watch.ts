/**
 * Checks the quotas on every node:
 *
 * - Each finished count of a replica equals a recount of its keys, and in the end every replica has one (Q4).
 * - A key is evicted for a quota only if its own prefix is nearly at that quota (Q8). The observer and the memory
 *   watch judge all other evictions, which they accept only from a node that lacks memory.
 * - A rejection names the quota of one of the write's keys. It is final only if the write could exceed that quota (Q6).
 */
import { largestOf } from '../../../src/base/arrays.ts';
import type { Policy } from '../../../src/base/policies.ts';
import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import { dataMembers } from '../../../src/cluster/electorate.ts';
import type { KeyTable } from '../../../src/keyspace/key-table.ts';
import type { Node } from '../../../src/node/node.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import type { Rejection } from '../../../src/node/policies/policies.ts';
import { isQuotaText, prefixText } from '../../../src/protocol/error-texts.ts';
import type { OperationRow } from '../../../src/protocol/operation-row.ts';
import { operationOfEntry } from '../../../src/protocol/operations.ts';
import { keyEndOf, WRITE_KEY } from '../../../src/protocol/write.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import { onNewState } from '../../../src/testing/observers/newest-state.ts';
import type { Happening } from '../../../src/testing/world/counters.ts';
import { balancedShares } from '../scenario/balanced-fit.ts';
import { type RunContext, RunPart } from '../scenario/run-part.ts';
import { keyAt, quotaOf } from './names.ts';

/** The manual's figures. They are repeated here, so that a change of the node's is noticed. */
const KEY_BYTES = 64;
const EVICTION_SHARE = 0.9;
/** A node may evict for a delayed write for this long. */
const DEMAND_MS = 2000;
/** The most that a history record adds to the name of its key, or an increment to a value. */
const EXTRA_BYTES = 200;
const POLL_MS = 250;
const COUNTED_MS = 10_000;
const decoder = new TextDecoder();

/** A write that a quota may have delayed. */
interface Demand {
  readonly prefix: string;
  readonly bytes: number;
  readonly atMs: number;
}

interface Write {
  readonly keys: readonly string[];
  /** An upper bound on the write's growth, including its history records. */
  readonly bytes: number;
}

export class QuotaWatch extends RunPart<RunContext> {
  readonly #demands: WeakMap<Node, Demand[]> = new WeakMap();
  /** The event to count when a state that did not start empty is first recounted. */
  readonly #restored: WeakMap<PartitionState, Happening> = new WeakMap();

  start(): void {
    this.world.schedule(null, POLL_MS, () => this.start());
    for (const { host, node } of this.cluster.seats)
      for (const replica of node?.context.replicas ?? [])
        if (replica !== null) this.#checkCounts(`partition ${replica.id} on ${host}`, replica.state);
  }

  started(node: Node): void {
    const { policies } = node.dataPlane;
    const check = policies.check.bind(policies);
    policies.check = (partition, kind, bytes, start, end): Rejection | null => {
      const rejection = check(partition, kind, bytes, start, end);
      if (rejection !== null)
        this.#onChecked(node, rejection, writeOf(partition, operationOfEntry(kind), bytes, start, end, 0));
      return rejection;
    };
    const checkUpload = policies.checkUpload.bind(policies);
    policies.checkUpload = (partition, row, body, valueBytes): Rejection | null => {
      const rejection = checkUpload(partition, row, body, valueBytes);
      this.#onChecked(node, rejection, writeOf(partition, row, body, 0, body.length, valueBytes));
      return rejection;
    };
    onNewState(node, (state, partition) => {
      const restoredAt = state.restoredAt.bind(state);
      state.restoredAt = (...revision): void => {
        restoredAt(...revision);
        if (node.context.elected.has(partition)) this.#restored.set(state, 'recountsAfterLoads');
      };
      const adoptKeys = state.adoptKeys.bind(state);
      state.adoptKeys = (keys): void => {
        adoptKeys(keys);
        this.#restored.set(state, 'recountsAfterDifferences');
      };
    });
  }

  /** Returns true if the quota of `key` is a reason for `node` to evict it now. */
  explainsEviction(node: Node, key: string): boolean {
    const { prefix, quotaBytes } = quotaOf(policiesOf(node), key) ?? {};
    if (prefix === undefined || quotaBytes === undefined) return false;
    const demands = this.#recentDemands(node).filter((demand) => demand.prefix === prefix);
    const level = demands.reduce(
      (least, { bytes }) => Math.min(least, quotaBytes - bytes),
      EVICTION_SHARE * quotaBytes,
    );
    if (usedBytesOf(node, prefix) <= level) return false;
    this.counters.count('quotaEvictions');
    return true;
  }

  /** Waits until every replica has counted the current prefixes, and compares what the nodes report with a recount. */
  async mustFinishCounts(): Promise<void> {
    const problem = (): string | null =>
      this.cluster.seats.map(({ node }) => node && unfinishedCountOf(node)).find((text) => text !== null) ?? null;
    await this.runUntil('Q4: not counted', COUNTED_MS, problem);
    for (const { host, node } of this.cluster.seats) {
      if (node === null) continue;
      const counts = node.context.replicas.flatMap((one) => (one ? [recount(one.state.keys, policiesOf(node))] : []));
      for (const { prefix, usedBytes } of node.dataPlane.policies.quotas?.facts() ?? []) {
        const sizes = counts.map((count) => count.get(prefix)?.used ?? 0).sort((one, other) => one - other);
        const bytes = sizes.reduce((sum, size) => sum + size, 0);
        // For an untagged prefix, a node exempts its surplus replicas, and adds its median one for each that it lacks (Q3).
        const isExact = /\{.+\}/.test(prefix) || this.cluster.seats.length === 1;
        const addedBytesMax = (largestShareOf(node) - 1) * (sizes[(sizes.length - 1) >> 1] ?? 0);
        if (isExact ? usedBytes !== bytes : usedBytes > bytes + addedBytesMax)
          this.world.fail('Q4: wrong count', `${host} reports ${usedBytes} bytes for '${prefix}', but holds ${bytes}`);
      }
    }
  }

  #checkCounts(where: string, state: PartitionState): void {
    const { usage } = state.keys;
    if (!usage?.isComplete) return;
    const { names } = usage.prefixes;
    const counts = recount(
      state.keys,
      names.map((prefix) => ({ prefix, quotaBytes: 1 })),
    );
    for (const [at, prefix] of names.entries()) {
      const { used = 0, evictable = 0 } = counts.get(prefix) ?? {};
      if (usage.used[at] === used && usage.evictable[at] === evictable) continue;
      const counted = `${usage.used[at]} bytes for '${prefix}', of which ${usage.evictable[at]} are evictable`;
      this.world.fail('Q4: wrong count', `${where} counts ${counted}; a recount finds ${used} and ${evictable}`);
    }
    this.counters.count('quotaRecounts');
    const restored = this.#restored.get(state);
    if (restored !== undefined) this.counters.count(restored);
    this.#restored.delete(state);
  }

  #onChecked(node: Node, rejection: Rejection | null, { keys, bytes }: Write): void {
    const quotas = keys.flatMap((key) => quotaOf(policiesOf(node), key) ?? []);
    const demands = quotas.map(({ prefix }) => ({ prefix, bytes, atMs: node.context.nowMs }));
    this.#demands.set(node, [...this.#recentDemands(node), ...demands]);
    if (rejection === null || !isQuotaText(rejection.text)) return;
    const isFinal = rejection.code === 'KV_OUT_OF_MEMORY';
    this.counters.count(isFinal ? 'quotaRejections' : 'quotaDelays');
    const text = `${node.address} rejected a write of '${keys.join("', '")}' with "${rejection.text}"`;
    const named = quotas.find(({ prefix }) => rejection.text.includes(prefixText(prefix)));
    if (named === undefined) return this.world.fail('Q6: foreign rejection', `${text}, which is not its quota`);
    const usedBytes = usedBytesOf(node, named.prefix);
    if (isFinal && usedBytes + bytes <= (named.quotaBytes as number))
      this.world.fail('Q6: needless rejection', `${text}, although it adds at most ${bytes} to ${usedBytes} bytes`);
  }

  #recentDemands(node: Node): Demand[] {
    return this.#demands.get(node)?.filter(({ atMs }) => node.context.nowMs - atMs <= DEMAND_MS) ?? [];
  }
}

function policiesOf({ clusterMap }: Node): readonly Policy[] {
  return clusterMap?.policies ?? [];
}

/** Returns the most replicas that any node has in a balanced placement. */
function largestShareOf({ clusterMap }: Node): number {
  const map = clusterMap as ClusterMap;
  return largestOf(balancedShares(map.partitions.length, map.settings.replicas, dataMembers(map)));
}

/** Returns the node's own figure. A recount would first apply the entries that its backups have deferred (R27). */
function usedBytesOf({ dataPlane }: Node, prefix: string): number {
  const usage = dataPlane.policies.quotas?.usage;
  return usage?.usedBytes(usage.prefixes.names.indexOf(prefix)) ?? 0;
}

function recount(keys: KeyTable, policies: readonly Policy[]): Map<string, { used: number; evictable: number }> {
  const counts = new Map<string, { used: number; evictable: number }>();
  for (let slot = keys.next(0); slot >= 0; slot = keys.next(slot + 1)) {
    const key = keyAt(keys, slot);
    const prefix = quotaOf(policies, key)?.prefix;
    if (prefix === undefined) continue;
    const bytes = keys.keyLength(slot) + keys.valueLength(slot) + KEY_BYTES;
    const isEvictable = keys.deadlineMs(slot) > 0 && !key.endsWith('/.keep') && !key.startsWith('vine/elections/');
    const { used = 0, evictable = 0 } = counts.get(prefix) ?? {};
    counts.set(prefix, { used: used + bytes, evictable: evictable + (isEvictable ? bytes : 0) });
  }
  return counts;
}

/** Describes a replica whose counts are incomplete or are not those of the cluster map's quotas, or returns null. */
function unfinishedCountOf(node: Node): string | null {
  const prefixes = policiesOf(node).flatMap(({ prefix, quotaBytes }) => (quotaBytes === undefined ? [] : [prefix]));
  const wanted = JSON.stringify(prefixes.sort());
  for (const replica of node.context.replicas) {
    if (replica === null) continue;
    const { usage } = replica.state.keys;
    const counted = JSON.stringify(usage?.isComplete ? usage.prefixes.names.toSorted() : []);
    if (counted !== wanted) return `partition ${replica.id} on ${node.address} has counted ${counted}, not ${wanted}`;
  }
  return null;
}

function writeOf(
  { state }: PartitionPrimary,
  row: OperationRow | null | undefined,
  request: Uint8Array,
  start: number,
  end: number,
  uploadedBytes: number,
): Write {
  const keyEnd = keyEndOf(request, start);
  const keys = row?.keys ? [] : [request.subarray(start + WRITE_KEY, keyEnd)];
  for (const key = row?.keys?.keysIn(request, keyEnd, end); key?.next();)
    keys.push(request.subarray(key.keyStart, key.keyEnd));
  let bytes = end - start + uploadedBytes;
  for (const key of keys) {
    const slot = state.keys.find(key, 0, key.length);
    bytes += 2 * (key.length + KEY_BYTES) + EXTRA_BYTES + (slot < 0 ? 0 : state.keys.valueLength(slot));
  }
  return { keys: keys.map((key) => decoder.decode(key)), bytes };
}
