/**
 * Reads a range of keys in byte order across partitions, with RNGE requests.
 *
 * The partitions that share a primary form one source, and the node merges them. The client requests all sources
 * concurrently, each for about its share of a page, and merges their entries. An entry is returned once every source
 * has been read at least as far as that entry.
 *
 * Each source resumes after the last key that it has received. That position is valid on any replica, so a failover
 * causes neither gaps nor duplicates. A partition that a node skips, for example because it has moved, becomes a source
 * of its own, whose requests are routed and retried like any other read.
 */
import { readU16 } from '../../base/bytes.ts';
import * as codec from '../../protocol/range-codec.ts';
import { type Router, throwIfPartitionsChanged } from '../connection/router.ts';
import { isInSpan, type KeySpan, orderOf, partitionOfPrefix, spanAfter } from './key-span.ts';
import { malformedPage, type PageEntry, type PageReader } from './scan-entries.ts';

interface Source<V> {
  partitions: readonly number[];
  /** The keys that have not been requested yet, or null if there are none. */
  unread: KeySpan | null;
  /** The entries that have been received but not returned. */
  entries: PageEntry<V>[];
  /** The number of entries in the last reply. */
  received: number;
  /** The number of entries to request next. It doubles whenever the merge has to wait for this source. */
  quota: number;
}

export class RangePages<V> {
  readonly #router: Pick<Router, 'partitions' | 'linkOf'>;
  readonly #reader: PageReader<V>;
  readonly #span: KeySpan;
  readonly #order: ReturnType<typeof orderOf>;
  /** The cluster's number of partitions when the first page was requested, or 0 before that. */
  #partitions = 0;
  #sources: Source<V>[] = [];

  constructor(router: Pick<Router, 'partitions' | 'linkOf'>, reader: PageReader<V>, span: KeySpan) {
    this.#router = router;
    this.#reader = reader;
    this.#span = span;
    this.#order = orderOf(span);
  }

  /** True if `next` has returned the last entries of the range. */
  get isDone(): boolean {
    return this.#partitions > 0 && this.#sources.length === 0;
  }

  /**
   * Returns the next entries, or none at the end of the range. `wanted` is the number of entries that the caller still
   * needs, which limits how many are requested.
   */
  async next(wanted: number): Promise<PageEntry<V>[]> {
    const pageSize = Math.min(wanted, this.#reader.pageSize);
    if (this.#partitions === 0) {
      // The number of partitions is known once any request has completed.
      if (this.#router.partitions === 0) await this.#request(this.#span, [0], 1);
      this.#partitions = this.#router.partitions;
      this.#sources = this.#groupPartitions().map((group) => this.#createSource(group, this.#span, pageSize));
    }
    while (this.#sources.some(({ unread, entries }) => unread !== null && entries.length === 0)) {
      // Sources that are running low share the round trip.
      const low = this.#sources.filter(
        ({ unread, entries, received }) => unread !== null && 2 * entries.length <= received && entries.length < wanted,
      );
      await Promise.all(low.map((source) => this.#refill(source, pageSize)));
    }
    return this.#takeMerged();
  }

  /** Discards the entries that have been received but not returned, if they satisfy `isOutdated`. */
  discard(isOutdated: (entry: PageEntry<V>) => boolean): void {
    for (const source of this.#sources) source.entries = source.entries.filter((entry) => !isOutdated(entry));
  }

  #groupPartitions(): number[][] {
    const only = partitionOfPrefix(this.#span.prefix, this.#partitions);
    if (only >= 0) return [[only]];
    const groups: number[][] = [];
    const open = new Map<unknown, number[]>();
    for (let partition = 0; partition < this.#partitions; partition += 1) {
      const link = this.#router.linkOf(partition);
      let group = open.get(link);
      if (group === undefined || group.length === codec.RANGE_PARTITIONS_MAX) {
        group = [];
        groups.push(group);
        open.set(link, group);
      }
      group.push(partition);
    }
    return groups;
  }

  #createSource(partitions: readonly number[], unread: KeySpan, pageSize: number): Source<V> {
    const isTagged = partitionOfPrefix(unread.prefix, this.#partitions) >= 0;
    const share = isTagged ? pageSize : (pageSize * partitions.length) / this.#partitions;
    // Keys are hashed to partitions, so a source rarely exceeds its share by more than two standard deviations.
    return { partitions, unread, entries: [], received: 0, quota: Math.ceil(share + 2 * Math.sqrt(share)) };
  }

  async #refill(source: Source<V>, pageSize: number): Promise<void> {
    const unread = source.unread as KeySpan;
    if (source.entries.length === 0 && source.received > 0) source.quota = Math.min(2 * source.quota, pageSize);
    throwIfPartitionsChanged(this.#router, this.#partitions);
    const body = await this.#request(unread, source.partitions, Math.min(source.quota, pageSize)).finally(() =>
      throwIfPartitionsChanged(this.#router, this.#partitions),
    );
    const { skipped, entries, hasMore } = this.#readReply(body, unread, source.partitions);
    for (const partition of skipped) this.#sources.push(this.#createSource([partition], unread, pageSize));
    if (skipped.size > 0) source.partitions = source.partitions.filter((partition) => !skipped.has(partition));
    source.entries = source.entries.length === 0 ? entries : source.entries.concat(entries);
    source.received = entries.length;
    source.unread = hasMore ? spanAfter(unread, (entries.at(-1) as PageEntry<V>).keyBytes) : null;
  }

  #request(span: KeySpan, partitions: readonly number[], entriesMax: number): Promise<Uint8Array> {
    const flags = this.#reader.flags | (span.reverse ? codec.RangeFlag.reverse : 0);
    return this.#reader.request(partitions[0] as number, codec.encodeRange(span, partitions, entriesMax, flags));
  }

  /** Decodes a reply, and rejects one that would keep the range from making progress. */
  #readReply(
    body: Uint8Array,
    unread: KeySpan,
    partitions: readonly number[],
  ): { skipped: Set<number>; entries: PageEntry<V>[]; hasMore: boolean } {
    const entriesAt = codec.RANGED_SKIPPED + 2 * readU16(body, codec.RANGED_SKIPPED_COUNT);
    if (entriesAt > body.length) throw malformedPage('the body is truncated');
    const skipped = new Set<number>();
    for (let at = codec.RANGED_SKIPPED; at < entriesAt; at += 2) {
      if (partitions.indexOf(readU16(body, at)) < 1) throw malformedPage('it skips a partition that it must not skip');
      skipped.add(readU16(body, at));
    }
    const entries = this.#reader.decode(body, entriesAt, readU16(body, codec.RANGED_COUNT));
    const hasMore = ((body[codec.RANGED_FLAGS] as number) & codec.RangedFlag.more) !== 0;
    const last = entries.at(-1)?.keyBytes;
    if (last === undefined ? hasMore : last.length === 0 || !isInSpan(unread, last))
      throw malformedPage('it does not end with a key of the requested range');
    return { skipped, entries, hasMore };
  }

  /** Removes and returns, in order, the entries that no unread key can precede. */
  #takeMerged(): PageEntry<V>[] {
    const order = this.#order;
    let bound: PageEntry<V> | null = null;
    for (const { unread, entries } of this.#sources) {
      const last = entries.at(-1) as PageEntry<V>;
      if (unread !== null && (bound === null || order(last, bound) < 0)) bound = last;
    }
    const runs: PageEntry<V>[][] = [];
    for (const { entries } of this.#sources) {
      const last = bound;
      const count = last === null ? entries.length : entries.findLastIndex((entry) => order(entry, last) <= 0) + 1;
      if (count > 0) runs.push(entries.splice(0, count));
    }
    this.#sources = this.#sources.filter(({ unread, entries }) => unread !== null || entries.length > 0);
    // The engine's sort detects the sorted runs and merges them.
    return runs.length === 1 ? (runs[0] as PageEntry<V>[]) : ([] as PageEntry<V>[]).concat(...runs).sort(order);
  }
}
