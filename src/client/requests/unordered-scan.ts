/**
 * Reads keys with SCAN requests, for clusters in which a primary is too old for RNGE. Such a node visits all its keys
 * and returns them in no particular order.
 */

import { readU32, writeU16, writeU32 } from '../../base/bytes.ts';
import { type HashKey, keyedHash } from '../../base/keyed-hash.ts';
import type { Random } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import * as codec from '../../protocol/client-codec.ts';
import { SCAN_PAGE_ENTRIES_MAX } from '../../protocol/limits.ts';
import { SCAN } from '../../protocol/opcode.ts';
import { NO_LIMIT_MS } from '../../protocol/time-left.ts';
import { allPartitions } from '../connection/router.ts';
import type { Dispatcher } from './dispatcher.ts';
import { isInSpan, type KeySpan, orderOf, partitionOfPrefix } from './key-span.ts';
import type { PageEntry, PageReader } from './scan-entries.ts';

/** The approximate size of the entries that `firstEntries` returns. It buffers up to twice as much. */
const SELECTED_BYTES_MAX: number = 2 * 1024 * 1024;

interface UnorderedPage<V> {
  readonly entries: readonly PageEntry<V>[];
  /** The average size of an entry in the reply. */
  readonly entryBytes: number;
}

/** Yields all entries of a span, one partition after another. */
export async function* unorderedPages<V>(
  { router, ports }: Dispatcher,
  reader: PageReader<V>,
  span: KeySpan,
): AsyncGenerator<UnorderedPage<V>> {
  const only = partitionOfPrefix(span.prefix, router.partitions);
  for (const partition of allPartitions(router)) {
    if (only >= 0 && partition !== only) continue;
    let entryBytes = 0;
    const pages = pagesOf(
      partition,
      () => new SeenKeys(ports.random),
      async (cursor) => {
        const body = await reader.request(SCAN, partition, scanBody(partition, cursor, reader, span.prefix));
        const entries = reader.decode(body, codec.SCANNED_ENTRIES, readU32(body, codec.SCANNED_COUNT));
        entryBytes = Math.ceil(body.length / Math.max(1, entries.length));
        return { epoch: readU32(body, codec.SCANNED_EPOCH), entries, cursor: readU32(body, codec.SCANNED_CURSOR) };
      },
    );
    for await (const all of pages)
      yield { entries: all.filter(({ keyBytes }) => isInSpan(span, keyBytes)), entryBytes };
  }
}

/** Scans an entire span and returns up to `wanted` of its first entries in order, using bounded memory. */
export async function firstEntries<V>(
  dispatcher: Dispatcher,
  reader: PageReader<V>,
  span: KeySpan,
  wanted: number,
): Promise<{ entries: PageEntry<V>[]; hasMore: boolean }> {
  const order = orderOf(span);
  const most = Math.min(wanted, SCAN_PAGE_ENTRIES_MAX);
  let selected: { entry: PageEntry<V>; bytes: number }[] = [];
  let bytes = 0;
  let firstExcluded: PageEntry<V> | null = null;
  const trim = (): void => {
    selected.sort((a, b) => order(a.entry, b.entry));
    while (selected.length > most || (bytes > SELECTED_BYTES_MAX && selected.length > 1)) {
      const excluded = selected.pop() as (typeof selected)[number];
      firstExcluded = excluded.entry;
      bytes -= excluded.bytes;
    }
  };
  for await (const page of unorderedPages(dispatcher, reader, span)) {
    for (const entry of page.entries) {
      if (firstExcluded !== null && order(entry, firstExcluded) >= 0) continue;
      selected.push({ entry, bytes: page.entryBytes });
      bytes += page.entryBytes;
    }
    if (selected.length > 2 * most || bytes > 2 * SELECTED_BYTES_MAX) trim();
  }
  trim();
  // A key that was deleted and created again during the scan may have been returned twice.
  selected = selected.filter(({ entry }, at) => at === 0 || order(entry, selected[at - 1]?.entry ?? entry) !== 0);
  return { entries: selected.map(({ entry }) => entry), hasMore: firstExcluded !== null };
}

function scanBody<V>(partition: number, cursor: number, reader: PageReader<V>, prefix: Uint8Array): Uint8Array {
  const body = new Uint8Array(codec.SCAN_PREFIX + prefix.length);
  writeU32(body, 0, NO_LIMIT_MS);
  body[codec.SCAN_FLAGS] = reader.flags;
  writeU16(body, codec.SCAN_PARTITION, partition);
  writeU32(body, codec.SCAN_CURSOR, cursor);
  writeU32(body, codec.SCAN_ENTRIES_MAX, reader.pageSize);
  writeU16(body, codec.SCAN_PREFIX_LENGTH, prefix.length);
  body.set(prefix, codec.SCAN_PREFIX);
  return body;
}

// Reads all scan pages of one partition, even across a failover. Each replica orders its keys differently, so a cursor
// is valid only in the epoch that issued it. If a primary rejects the cursor or replies from another epoch, the scan of
// the partition restarts and skips the keys that it has already returned. A key that exists throughout the scan is
// therefore returned exactly once. Older nodes accept a cursor from any epoch, so the client also compares the epoch of
// each page.

export interface Page<Entry> {
  /** The epoch of the primary that returned this page. */
  readonly epoch: number;
  readonly entries: readonly Entry[];
  /** The cursor for the next page, valid only in the same epoch. It is 0 on the partition's last page. */
  readonly cursor: number;
}

/**
 * Yields the entries of a partition page by page. `createSeenKeys` is called only if there is more than one page.
 * @throws KeyvalError KV_NO_QUORUM if the scan must restart but has returned too many keys to filter out duplicates.
 */
export async function* pagesOf<Entry extends { readonly keyBytes: Uint8Array }>(
  partition: number,
  createSeenKeys: () => SeenKeys,
  read: (cursor: number) => Promise<Page<Entry>>,
): AsyncGenerator<readonly Entry[]> {
  let seen: SeenKeys | null = null;
  let epoch = 0;
  let hasRestarted = false;
  for (let cursor = 0; ; ) {
    const page = await pageAt(read, cursor);
    if (page === null || (cursor !== 0 && page.epoch !== epoch)) {
      if (seen?.overflowed) throw tooManySeen(partition, seen.size);
      cursor = 0;
      hasRestarted = true;
      continue;
    }
    const { entries } = page;
    const unseen = hasRestarted ? entries.filter(({ keyBytes }) => !seen?.has(keyBytes)) : entries;
    if (page.cursor !== 0) {
      seen ??= createSeenKeys();
      for (const { keyBytes } of unseen) seen.add(keyBytes);
    }
    yield unseen;
    if (page.cursor === 0) return;
    ({ epoch, cursor } = page);
  }
}

/** Reads the page at `cursor`. Returns null if the node rejects the cursor because it is from another epoch. */
async function pageAt<Entry>(
  read: (cursor: number) => Promise<Page<Entry>>,
  cursor: number,
): Promise<Page<Entry> | null> {
  try {
    return await read(cursor);
  } catch (error) {
    if (cursor !== 0 && error instanceof KeyvalError && error.code === 'KV_NOT_FOUND') return null;
    throw error;
  }
}

function tooManySeen(partition: number, seen: number): KeyvalError {
  const text = `partition ${partition} changed its primary, and the scan cannot resume after more than ${seen} keys without returning duplicates; scan again`;
  return new KeyvalError('KV_NO_QUORUM', text);
}

/** The number of slots in the first and in the largest hash table. All tables together take 32 MiB. */
const SLOTS_INITIAL = 1024;
const SLOTS_MAX: number = 2 ** 21;
/**
 * The number of 32-bit words per slot: the low and high halves of the hash. The low half is 0 only in an empty slot.
 */
const WORDS_PER_SLOT = 2;

/**
 * A compact set of the keys that a scan has returned, used to skip duplicates if the scan of a partition restarts.
 *
 * The set stores a randomly keyed 64-bit hash per key and holds about three million keys. Even when it is full, a hash
 * collision occurs only once in millions of restarted scans.
 *
 * When a hash table fills up, a table of twice the size is added and the old table is left unchanged, so there is never
 * a pause for rehashing.
 */
export class SeenKeys {
  /** One random hash key for each half of the 64-bit hash. */
  readonly #hashKeys: readonly HashKey[];
  readonly #tables: Int32Array[] = [];
  /** The number of keys that can still be added to the newest table. */
  #remainingCapacity = 0;
  /** The low and high halves of the most recently computed hash. */
  #low = 0;
  #high = 0;
  size = 0;
  /** True if a key could not be added because the set was full. */
  overflowed = false;

  readonly #slotsMax: number;

  /** Creates an empty set. `slotsMax` is the number of slots in the largest hash table. */
  constructor(random: Pick<Random, 'u32'>, slotsMax: number = SLOTS_MAX) {
    this.#slotsMax = slotsMax;
    this.#hashKeys = Array.from({ length: WORDS_PER_SLOT }, () => ({ low: random.u32() | 0, high: random.u32() | 0 }));
  }

  add(key: Uint8Array): void {
    if (this.#remainingCapacity === 0 && !this.#grow()) {
      this.overflowed = true;
      return;
    }
    this.#hash(key);
    const table = this.#tables.at(-1) as Int32Array;
    const at = this.#findSlot(table);
    if (table[at] !== 0) return;
    table[at] = this.#low;
    table[at + 1] = this.#high;
    this.#remainingCapacity -= 1;
    this.size += 1;
  }

  has(key: Uint8Array): boolean {
    this.#hash(key);
    return this.#tables.some((table) => table[this.#findSlot(table)] !== 0);
  }

  /** Adds a hash table of twice the previous size. Returns false if the size limit has been reached. */
  #grow(): boolean {
    const slots =
      this.#tables.length === 0 ? SLOTS_INITIAL : ((this.#tables.at(-1) as Int32Array).length / WORDS_PER_SLOT) * 2;
    if (slots > this.#slotsMax) return false;
    this.#tables.push(new Int32Array(WORDS_PER_SLOT * slots));
    this.#remainingCapacity = (slots * 3) / 4;
    return true;
  }

  #hash(key: Uint8Array): void {
    let previous = 0;
    let hash = 0;
    // The loop gives `keyedHash` a single call site, which V8 inlines. Two separate calls are three times slower.
    for (const hashKey of this.#hashKeys) {
      previous = hash;
      hash = keyedHash(key, 0, key.length, hashKey);
    }
    this.#low = previous === 0 ? 1 : previous;
    this.#high = hash;
  }

  /** Returns the index of the slot that holds the current hash, or of the empty slot where it would be inserted. */
  #findSlot(table: Int32Array): number {
    const mask = table.length - 1;
    const low = this.#low;
    const high = this.#high;
    let at = (high * WORDS_PER_SLOT) & mask;
    while (table[at] !== 0 && (table[at] !== low || table[at + 1] !== high)) at = (at + WORDS_PER_SLOT) & mask;
    return at;
  }
}
