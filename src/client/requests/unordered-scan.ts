/**
 * Reads keys with SCAN requests, for clusters in which a primary is too old for RNGE. Such a node visits all its keys
 * and returns them in no particular order.
 */
import { readU32, writeU16, writeU32 } from '../../base/bytes.ts';
import * as codec from '../../protocol/client-codec.ts';
import { SCAN_PAGE_ENTRIES_MAX } from '../../protocol/limits.ts';
import { SCAN } from '../../protocol/opcode.ts';
import { NO_LIMIT_MS } from '../../protocol/time-left.ts';
import { allPartitions } from './all-partitions.ts';
import type { Dispatcher } from './dispatcher.ts';
import { isInSpan, type KeySpan, orderOf, partitionOfPrefix } from './key-span.ts';
import type { PageEntry, PageReader } from './scan-entries.ts';
import { pagesOf } from './scan-pages.ts';
import { SeenKeys } from './seen-keys.ts';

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
