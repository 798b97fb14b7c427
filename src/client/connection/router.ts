/**
 * Maps keys to partitions and partitions to their primaries, using the newest routing table.
 *
 * A redirect (MOVD) from a node overrides the table as a hint. The hint may be more or less recent than the table, so
 * it is dropped as soon as a table of the same or a newer version arrives.
 */

import { hashSlot, partitionShift } from '../../base/hash-slot.ts';
import type { Random } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import { haveSameRoutes, NO_MEMBER, type RoutingTable } from '../../protocol/hello-codec.ts';
import type { KeyBuffer } from '../input/key-buffer.ts';
import type { NodeLink } from './node-link.ts';

/**
 * The definition of a slow replica: its last stale read took over `ms`, and `factor` times as long as that of another
 * node. Such a replica gets only one stale read per `retryMs`.
 */
const SLOW_REPLICA = { ms: 25, factor: 4, retryMs: 5000 } as const;

export class Router {
  /** The links to all members in the routing table. */
  links: readonly NodeLink[] = [];
  /** The links indexed by member index in the routing table, with null for unused indexes. */
  #linksByIndex: readonly (NodeLink | null)[] = [];
  #table: RoutingTable | null = null;
  #shift = 0;
  #primaries: Uint16Array = new Uint16Array(0);
  /** For each partition, the index of the member that a redirect (MOVD) named as primary, or NO_MEMBER. */
  #hints: Uint16Array = new Uint16Array(0);
  #hinted = false;

  get known(): boolean {
    return this.#table !== null;
  }

  /** The version of the routing table in use, or 0 if there is none yet. */
  get version(): number {
    return this.#table?.version ?? 0;
  }

  get partitions(): number {
    return this.#table === null ? 0 : this.#table.partitions;
  }

  /**
   * Adopts a routing table if it is newer than the current one, or has other routes under the same version. With
   * `acceptOlder`, an older table is adopted too, unless it predates the cluster's bootstrap.
   * `linkOf` returns the link for an address.
   *
   * Returns the partitions that have a new primary, or null if the table was ignored.
   */
  learn(table: RoutingTable, linkOf: (address: string) => NodeLink, acceptOlder: boolean): readonly number[] | null {
    if (this.#table !== null && !this.#shouldAccept(table, this.#table, acceptOlder)) return null;
    const before = Array.from(this.#primaries, (_, partition) => this.linkOf(partition));
    this.#table = table;
    this.#shift = partitionShift(table.partitions);
    this.#primaries = table.primaries;
    this.#hints = new Uint16Array(table.partitions).fill(NO_MEMBER);
    this.#hinted = false;
    this.#linksByIndex = table.members.map((address) => (address === '' ? null : linkOf(address)));
    this.links = [...new Set(this.#linksByIndex.filter((link) => link !== null))];
    const changed: number[] = [];
    for (let partition = 0; partition < table.partitions; partition += 1) {
      const primary = this.linkOf(partition);
      if (primary !== null && primary !== before[partition]) changed.push(partition);
    }
    return changed;
  }

  #shouldAccept(table: RoutingTable, known: RoutingTable, acceptOlder: boolean): boolean {
    const { version } = table;
    if (version !== known.version) return version > known.version || (acceptOlder && version > 0);
    // A cluster whose disks were restored uses some versions again, for other routes.
    return acceptOlder || this.#hinted || (version > 0 && !haveSameRoutes(table, known));
  }

  partitionOf(key: Pick<KeyBuffer, 'bytes' | 'length'>): number {
    return hashSlot(key.bytes, 0, key.length) >>> this.#shift;
  }

  /** Returns the link to the partition's primary, or null if the partition currently has no primary. */
  linkOf(partition: number): NodeLink | null {
    const hint = this.#hints[partition] as number;
    if (hint !== NO_MEMBER) {
      const hinted = this.#linksByIndex[hint];
      if (hinted?.up) return hinted;
    }
    return this.#linksByIndex[this.#primaries[partition] as number] ?? null;
  }

  /** Returns the link to the member at index `member` of the routing table, or null if there is none. */
  linkAt(member: number): NodeLink | null {
    return this.#linksByIndex[member] ?? null;
  }

  /**
   * Returns a connected member other than `except` for a stale read, or null if there is none. It picks two at random
   * and takes the one with fewer pending requests, which steers reads away from a frozen node. A slow node is replaced,
   * except when it is time to measure it again.
   */
  pickConnected(random: Random, except: NodeLink | null, nowMs: number): NodeLink | null {
    const one = this.#randomConnected(random, except);
    const other = this.#randomConnected(random, except);
    const picked = one !== null && other !== null && other.pending.size < one.pending.size ? other : one;
    if (picked === null || picked.staleReadMs <= SLOW_REPLICA.ms) return picked;
    if (except !== null || nowMs < picked.nextStaleReadAtMs)
      return this.#randomConnected(random, except, picked.staleReadMs / SLOW_REPLICA.factor) ?? picked;
    picked.nextStaleReadAtMs = nowMs + SLOW_REPLICA.retryMs;
    return picked;
  }

  #randomConnected(random: Random, except: NodeLink | null, fasterThanMs?: number): NodeLink | null {
    const { links } = this;
    const start = random.u32() % Math.max(1, links.length);
    for (let step = 0; step < links.length; step += 1) {
      const link = links[(start + step) % links.length] as NodeLink;
      if (link.up && link !== except && (fasterThanMs === undefined || link.staleReadMs < fasterThanMs)) return link;
    }
    return null;
  }

  /**
   * Records a redirect in which the node `by` named `member` as the primary of `partition`. `member` is NO_MEMBER if
   * the redirect named no primary.
   */
  moved(partition: number, by: NodeLink, member: number): void {
    if (this.linkOf(partition) !== by) return; // The partition is already routed elsewhere.
    const link = this.#linksByIndex[member] ?? null;
    const isNewHint = link !== null && link !== by && member !== this.#primaries[partition];
    this.#hints[partition] = isNewHint ? member : NO_MEMBER;
    if (!isNewHint) return;
    this.#hinted = true;
    link.open();
  }

  /** Returns the partitions in `among` whose primary is the node of `link`. */
  ownedBy(link: NodeLink, among: readonly number[]): number[] {
    return among.filter((partition) => this.linkOf(partition) === link);
  }
}

/**
 * Yields each partition number in order. Partition 0 is yielded even if the client does not know the partition count
 * yet, because the count is known once the first request has completed.
 * @throws KeyvalError KV_RESTARTED if the cluster is bootstrapped again with a different partition count during the
 *   iteration.
 */
export function* allPartitions(router: Pick<Router, 'partitions'>): Generator<number> {
  let { partitions } = router;
  for (let partition = 0; partition === 0 || partition < partitions; partition += 1) {
    yield partition;
    if (partitions !== 0) throwIfPartitionsChanged(router, partitions);
    ({ partitions } = router);
  }
}

/** @throws KeyvalError KV_RESTARTED if the cluster no longer has `partitions` partitions. */
export function throwIfPartitionsChanged(router: Pick<Router, 'partitions'>, partitions: number): void {
  if (router.partitions === partitions) return;
  const text = `the cluster was bootstrapped again and now has ${router.partitions} partitions instead of ${partitions}; start the operation again`;
  throw new KeyvalError('KV_RESTARTED', text);
}
