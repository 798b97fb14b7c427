/**
 * Replies to the CLUS command `usage` with the totals of a bounded number of keys. It reads them in byte order, in
 * which a folder's keys are adjacent. The node retains nothing between pages, and counting is not a use of a key (C37).
 */
import * as v from 'valibot';
import { KeyvalError } from '../../errors.ts';
import { KeyRange } from '../../keyspace/key-range.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import {
  LARGEST_KEYS,
  NEGLIGIBLE_SHARE,
  RETAINED_CHILDREN,
  USAGE_DELIMITERS_MAX,
  USAGE_PARTITIONS_MAX,
  type UsagePage,
  type UsageRequest,
  UsageTree,
} from '../../protocol/usage-tree.ts';
import { forbiddenText } from '../access/user.ts';
import { unitsOfSlots } from '../connection/fair-share.ts';
import { type ReplyTarget, replyDocument } from '../connection/reply.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';

export type Primaries = readonly (PartitionPrimary | null)[];

/** The work for one page, which limits its duration and size. Long keys cost more than `KEY_WORK`. */
const PAGE_WORK = 16_384;
const KEY_WORK = 2;
const NAME_BYTES_PER_WORK = 24;
const FOLDER_WORK = 4;
const RUN_KEYS_MAX: number = PAGE_WORK / KEY_WORK;
const BATCH_KEYS = 64;
/** Folders are found only this many levels, and this many bytes, below the prefix. */
const DEPTH_MAX = 8;
const NAME_BYTES_MAX = 1024;

const base64 = v.pipe(v.string(), v.base64());
const requestSchema = v.object({
  command: v.literal('usage'),
  prefix: base64,
  delimiters: v.pipe(base64, v.maxLength(4 * Math.ceil(USAGE_DELIMITERS_MAX / 3))),
  partitions: v.pipe(v.array(v.pipe(v.number(), v.safeInteger(), v.minValue(0))), v.maxLength(USAGE_PARTITIONS_MAX)),
  from: base64,
});

export function isUsageRequest(document: unknown): document is UsageRequest {
  return v.is(requestSchema, document);
}

/**
 * Counts one page of keys, and replies with its totals.
 * @throws KeyvalError KV_FORBIDDEN unless the user may read all keys with the prefix.
 */
export function replyWithUsage(
  primaries: Primaries,
  request: UsageRequest,
  to: ReplyTarget,
  messageId: number,
  hasPolicies: boolean,
): void {
  const prefix = Buffer.from(request.prefix, 'base64');
  if (to.user && !to.user.may('read', prefix))
    throw new KeyvalError('KV_FORBIDDEN', forbiddenText(to.user, 'read', prefix));
  const counter = new PageCounter(prefix, Buffer.from(request.delimiters, 'base64'));
  replyDocument(to, messageId, { ...counter.countPage(primaries, request), ...(hasPolicies && { hasPolicies }) });
  to.units += unitsOfSlots(counter.work);
}

/** Consecutive keys of one partition. Element `n` of each list of sums covers the first `n` keys. */
interface Run extends RunLists {
  readonly table: KeyTable;
  readonly keys: number;
}

class RunLists {
  readonly slots: Int32Array = new Int32Array(RUN_KEYS_MAX + BATCH_KEYS);
  readonly keyLengths: Int32Array = new Int32Array(RUN_KEYS_MAX + BATCH_KEYS);
  readonly bytes: Float64Array = new Float64Array(RUN_KEYS_MAX + 1);
  readonly keysWithoutTtl: Float64Array = new Float64Array(RUN_KEYS_MAX + 1);
  readonly bytesWithoutTtl: Float64Array = new Float64Array(RUN_KEYS_MAX + 1);
}

/** The working memory of the current run. All runs can share it, because each is counted synchronously. */
let sharedLists: RunLists | undefined;

class PageCounter {
  work = 0;
  readonly #prefix: Buffer;
  readonly #isDelimiter: Uint8Array = new Uint8Array(256);
  readonly #range: KeyRange = new KeyRange();
  readonly #root: UsageTree = new UsageTree();
  readonly #largest: { table: KeyTable; slot: number; bytes: number }[] = [];

  constructor(prefix: Buffer, delimiters: Buffer) {
    this.#prefix = prefix;
    for (const byte of delimiters) this.#isDelimiter[byte] = 1;
  }

  countPage(primaries: Primaries, { partitions, from }: UsageRequest): UsagePage {
    const skipped: number[] = [];
    let passed = 0;
    let next: string | null = null;
    for (; passed < partitions.length && this.work < PAGE_WORK; passed += 1) {
      const partition = partitions[passed] as number;
      const primary = primaries[partition];
      if (primary?.serving && primary.lease.holds) next = this.#countRun(primary.state.keys, passed === 0 ? from : '');
      else skipped.push(partition);
      if (next !== null) break;
    }
    const start = this.#prefix.length;
    const largest = this.#largest.map(({ table, slot, bytes }) => ({
      name: encodeName(table, slot, start, Math.min(table.keyLength(slot), start + NAME_BYTES_MAX)),
      bytes,
      hasTtl: table.deadlineMs(slot) !== 0,
      truncated: table.keyLength(slot) > start + NAME_BYTES_MAX,
    }));
    this.#root.prune();
    return { root: this.#root.pack(), largest, passed, skipped, from: next ?? '' };
  }

  /** Counts keys until the page is full. Returns the cursor of the next key, or null if there is none. */
  #countRun(table: KeyTable, from: string): string | null {
    const start = this.#prefix.length;
    const range = this.#range.setPrefix(this.#prefix, 0, start);
    const first = Buffer.concat([this.#prefix, Buffer.from(from, 'base64')]);
    range.limitFrom(first, 0, first.length);
    sharedLists ??= new RunLists();
    const { slots, keyLengths } = sharedLists;
    let keys = 0;
    let slot = range.first(table, false);
    while (slot >= 0 && this.work < PAGE_WORK) {
      let end = keys;
      for (; slot >= 0 && end < keys + BATCH_KEYS; slot = range.next(table, false)) slots[end++] = slot;
      // Adjacent keys are scattered in memory. In a loop this short, the processor overlaps their cache misses.
      for (let at = keys; at < end; at += 1) keyLengths[at] = table.keyLength(slots[at] as number);
      keys = this.#sumKeys(table, sharedLists, keys, end);
      if (keys < end) slot = slots[keys] as number;
    }
    this.work += FOLDER_WORK + Math.floor(start / NAME_BYTES_PER_WORK);
    this.#countFolder(this.#root, { table, keys, ...sharedLists }, 0, keys, start, 0);
    return slot < 0 ? null : encodeName(table, slot, start, table.keyLength(slot));
  }

  /** Extends the sums by the keys `[from, to)` until the page is full. Returns the index of the next key. */
  #sumKeys(table: KeyTable, lists: RunLists, from: number, to: number): number {
    const { slots, keyLengths, bytes, keysWithoutTtl, bytesWithoutTtl } = lists;
    const nameEnd = this.#prefix.length + NAME_BYTES_MAX;
    let at = from;
    for (; at < to && this.work < PAGE_WORK; at += 1) {
      const slot = slots[at] as number;
      const keyLength = keyLengths[at] as number;
      const size = keyLength + table.valueLength(slot);
      const hasTtl = table.deadlineMs(slot) !== 0;
      bytes[at + 1] = (bytes[at] as number) + size;
      keysWithoutTtl[at + 1] = (keysWithoutTtl[at] as number) + (hasTtl ? 0 : 1);
      bytesWithoutTtl[at + 1] = (bytesWithoutTtl[at] as number) + (hasTtl ? 0 : size);
      if (size > (this.#largest[LARGEST_KEYS - 1]?.bytes ?? 0)) this.#addLargeKey(table, slot, size);
      this.work += KEY_WORK + Math.floor(Math.min(keyLength, nameEnd) / NAME_BYTES_PER_WORK);
    }
    return at;
  }

  #addLargeKey(table: KeyTable, slot: number, bytes: number): void {
    this.#largest.splice(this.#largest.findLastIndex((other) => other.bytes >= bytes) + 1, 0, { table, slot, bytes });
    if (this.#largest.length > LARGEST_KEYS) this.#largest.pop();
  }

  /** Adds the keys `[from, to)` of a run to their folder, whose prefix has `length` bytes, and to its subfolders. */
  #countFolder(folder: UsageTree, run: Run, from: number, to: number, length: number, depth: number): void {
    const { table, slots, bytes, keysWithoutTtl, bytesWithoutTtl } = run;
    folder.add(to - from, sumOf(bytes, from, to), sumOf(keysWithoutTtl, from, to), sumOf(bytesWithoutTtl, from, to));
    if (depth === DEPTH_MAX) return;
    const retained = RETAINED_CHILDREN * shareOfRun(run, from, to);
    for (let at = from, end = at + 1; at < to; at = end++) {
      const slot = slots[at] as number;
      const nameEnd = this.#findNameEnd(table, slot, length);
      if (nameEnd < 0) continue;
      end = findFolderEnd(run, at, to, nameEnd);
      if (folder.children.size + 1 > retained && shareOfRun(run, at, end) < NEGLIGIBLE_SHARE) folder.isPruned = true;
      else {
        this.work += FOLDER_WORK;
        this.#countFolder(folder.open(encodeName(table, slot, length, nameEnd)), run, at, end, nameEnd, depth + 1);
      }
    }
  }

  /** Returns the offset after the key's first delimiter at or after `start`, or -1 if there is none. */
  #findNameEnd(table: KeyTable, slot: number, start: number): number {
    const chunk = table.keyChunk(slot);
    const offset = table.keyOffset(slot);
    const end = Math.min(table.keyLength(slot), this.#prefix.length + NAME_BYTES_MAX);
    for (let at = start; at < end; at += 1) if (this.#isDelimiter[chunk[offset + at] as number] === 1) return at + 1;
    return -1;
  }
}

/** Returns the index after the last key that shares `length` bytes with key `first`, by exponential search. */
function findFolderEnd({ table, slots }: Run, first: number, to: number, length: number): number {
  const chunk = table.keyChunk(slots[first] as number);
  const start = table.keyOffset(slots[first] as number);
  let last = first;
  for (let step = 1; step > 0;) {
    const isInside =
      last + step < to && table.keyStartsWith(slots[last + step] as number, chunk, start, start + length);
    if (isInside) last += step;
    step = isInside ? step << 1 : step >> 1;
  }
  return last + 1;
}

function shareOfRun({ keys, bytes }: Run, from: number, to: number): number {
  return Math.max((to - from) / keys, sumOf(bytes, from, to) / sumOf(bytes, 0, keys));
}

function sumOf(sums: Float64Array, from: number, to: number): number {
  return (sums[to] as number) - (sums[from] as number);
}

function encodeName(table: KeyTable, slot: number, start: number, end: number): string {
  const { buffer, byteOffset } = table.keyChunk(slot);
  return Buffer.from(buffer, byteOffset + table.keyOffset(slot) + start, end - start).toString('base64');
}
