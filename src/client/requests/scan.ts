/** Implements `scan` and `range`. Both read the nodes' ordered indexes (range-pages.ts). */

import { keyAfter } from '../../base/byte-order.ts';
import { bytes, flag, type Kinds, number, OptionTable } from '../../base/option-table.ts';
import { usage } from '../../errors.ts';
import { isCachedRead, ReadsFlag } from '../../protocol/client-codec.ts';
import { SCAN_PAGE_ENTRIES_MAX } from '../../protocol/limits.ts';
import { RNGE } from '../../protocol/opcode.ts';
import { RangeFlag } from '../../protocol/range-codec.ts';
import type { Entry } from '../connection/reply-decoders.ts';
import type { Router } from '../connection/router.ts';
import { type Codec, decodeValue } from '../input/codecs.ts';
import type { Key } from '../input/key-buffer.ts';
import { isOwnRecord } from '../input/recipe-names.ts';
import { type ReadOptions, readKinds, validateOptions } from '../input/request-options.ts';
import { requestBody } from './body-request.ts';
import { type KeySpan, spanAfter, spanOf } from './key-span.ts';
import { RangePages } from './range-pages.ts';
import type { Requester } from './requester.ts';
import {
  type Hiding,
  type PageEntry,
  type PageReader,
  readEntries,
  type ScannedEntry,
  withoutValue,
} from './scan-entries.ts';

/** The options of `scan`. `timeoutMs` applies to each page. */
export interface ScanOptions extends ReadOptions {
  /** Returns only keys that start with this prefix. By default, all keys are returned. */
  readonly prefix?: Key;
  /** Whether to fetch values as well as keys. The default is true. */
  readonly values?: boolean;
  /** The maximum number of entries fetched per request, from 1 to 10,000. The default is 1000. */
  readonly pageSize?: number;
}

/** The options of `range`. A key is returned if it matches `prefix`, `from` and `to`. */
export interface RangeOptions extends ScanOptions {
  /** The lower bound, which is included. It is a complete key, not a suffix of `prefix`. */
  readonly from?: Key;
  /** The upper bound, which is excluded. It must not be less than `from`. */
  readonly to?: Key;
  /** The maximum number of entries to return, at least 1. By default, there is no limit. */
  readonly limit?: number;
  /** Whether to start with the greatest key. `from` remains the lower bound. The default is false. */
  readonly reverse?: boolean;
}

const scanKinds: Kinds<ScanOptions> = { ...readKinds, prefix: bytes, values: flag, pageSize: number };
const tables: Readonly<Record<'scan' | 'range', OptionTable<RangeOptions>>> = {
  scan: new OptionTable<ScanOptions>('scan', scanKinds),
  range: new OptionTable<RangeOptions>('range', { ...scanKinds, from: bytes, to: bytes, limit: number, reverse: flag }),
};

const DEFAULT_PAGE_SIZE = 1000;
/** The number of entries whose values are read concurrently, if only a value decides whether to list its key. */
const LOOKAHEAD = 250;

/**
 * @internal Yields the entries for a call of `scan` or `range`.
 * @param readerCodec The codec that finally decodes the values. With null, the listing includes keyval's own records.
 */
export async function* listEntries<V>(
  method: 'scan' | 'range',
  requester: Requester<V>,
  options: RangeOptions,
  readerCodec: Codec<unknown> | null = requester.settings.codec.isRaw ? null : requester.settings.codec,
  readFlags: number = requester.readFlags(options),
): AsyncGenerator<ScannedEntry<V>> {
  validateOptions(tables[method], options);
  const { prefix, from, to, reverse, values, pageSize, limit = Number.POSITIVE_INFINITY, ...read } = options;
  if (limit < 1 || !(Number.isInteger(limit) || limit === Number.POSITIVE_INFINITY))
    throw usage(`limit must be an integer of at least 1, got ${limit}; omit it for no limit`);
  const span = spanOf({ prefix, from, to, reverse });
  const prefixBytes = Buffer.byteLength(prefix ?? '');
  const reader = createReader(requester, options, readFlags, readerCodec && { prefixBytes, readerCodec });
  if (span === null) return;
  const largeRead: ReadOptions = isCachedRead(readFlags) ? { ...read, reads: 'lease' } : read;
  let wanted = limit;
  // The pages grow with the number of omitted entries, so that a small limit does not take a page for each of them.
  let omitted = 0;
  const { router } = requester.core.dispatcher;
  for await (const entries of pagesOf(router, reader, span, method === 'scan', () => wanted + omitted)) {
    const isRecord = createReadAhead(entries, async (entry) => {
      const found = await requester.getListedEntry(entry.keyBytes, largeRead);
      return found === null || isOwnRecord(entry, found.value, prefixBytes) === true;
    });
    for (const [index, listed] of entries.entries()) {
      if (listed.isHidden || (needsReadAhead(listed) && (await isRecord(listed, index)))) {
        omitted += 1;
        continue;
      }
      const mayBeRecord = listed.isHidden === null;
      if (mayBeRecord) delete listed.isHidden;
      if (listed.large) {
        const found = await requester.getListedEntry(listed.keyBytes, largeRead);
        if (found === null || (mayBeRecord && isOwnRecord(listed, found.value, prefixBytes))) continue;
        yield withLargeValue(listed, found, requester.settings.codec as Codec<V>);
      } else yield listed;
      wanted -= 1;
      if (wanted === 0) return;
    }
  }
}

/** Returns true if the value decides whether the entry is hidden, and the listing does not download it anyway. */
function needsReadAhead({ isHidden, large }: PageEntry<unknown>): boolean {
  return isHidden === null && !large;
}

/**
 * Returns a function that calls `read` for the entry at `index`, and concurrently for the next entries whose values
 * also decide whether they are hidden, so that a page does not take a round trip for each of them.
 */
function createReadAhead<V>(
  entries: readonly PageEntry<V>[],
  read: (entry: PageEntry<V>) => Promise<boolean>,
): (entry: PageEntry<V>, index: number) => Promise<boolean> {
  let reads = new Map<PageEntry<V>, Promise<boolean>>();
  return (entry, index) => {
    if (!reads.has(entry)) {
      const next = entries.slice(index, index + LOOKAHEAD).filter(needsReadAhead);
      reads = new Map(next.map((one) => [one, read(one)]));
      for (const reading of reads.values()) reading.catch(() => undefined); // The caller may stop before an entry.
    }
    return reads.get(entry) as Promise<boolean>;
  };
}

/**
 * Yields the entries of a span in batches. A scan of several pages ends at the current greatest key. Otherwise it would
 * never end while a writer appends keys faster than the caller consumes them.
 */
async function* pagesOf<V>(
  router: Router,
  reader: PageReader<V>,
  span: KeySpan,
  isScan: boolean,
  wanted: () => number,
): AsyncGenerator<readonly PageEntry<V>[]> {
  let pages = new RangePages(router, reader, span);
  let entries = await pages.next(wanted());
  const last = entries.at(-1);
  if (isScan && last !== undefined && !pages.isDone) {
    const [greatest = last] = await new RangePages(router, reader, { ...span, reverse: true }).next(1);
    pages = new RangePages(router, reader, spanAfter({ ...span, to: keyAfter(greatest.keyBytes) }, last.keyBytes));
  }
  for (; entries.length > 0; entries = await pages.next(wanted())) yield entries;
}

function createReader<V>(
  requester: Requester<V>,
  options: ScanOptions,
  readFlags: number,
  hiding: Hiding | null,
): PageReader<V> {
  const { values = true, pageSize = DEFAULT_PAGE_SIZE, signal } = options;
  const { dispatcher } = requester.core;
  const { codec } = requester.settings;
  const failsFast = options.failFast ?? requester.settings.failFast;
  if (!Number.isInteger(pageSize) || pageSize < 1 || pageSize > SCAN_PAGE_ENTRIES_MAX) {
    throw usage(`pageSize must be an integer from 1 to ${SCAN_PAGE_ENTRIES_MAX}, got ${pageSize}`);
  }
  return {
    flags: (readFlags & ReadsFlag.mask) | (values ? RangeFlag.values : 0),
    pageSize,
    request: (partition, body) =>
      requestBody(dispatcher, {
        opcode: RNGE,
        partition,
        body,
        signal,
        failsFast,
        deadlineMs: requester.deadline(options),
      }),
    decode: (body, start, count) => readEntries(body, start, count, codec, values, hiding),
  };
}

/** Returns the entry with its downloaded value, or with an `error` if the codec rejects that. */
function withLargeValue<V>(entry: ScannedEntry<V>, found: Entry<Uint8Array>, codec: Codec<V>): ScannedEntry<V> {
  try {
    return { ...entry, ...found, value: decodeValue(codec, found.value, entry.keyBytes) };
  } catch (error) {
    return withoutValue(entry, error);
  }
}
