/**
 * Encodes and decodes the frames of a paginated deadlock search (L16). DLKS requests a page and DLKP returns it. The
 * message id is the number of the search round.
 *
 *   DLKS   kind u8 | after u32 (ms) | owners (only for kind 1)
 *          kind: 0 report the lock holders, 1 report the waits of these owners, 2 send the next page
 *   DLKP   flags u8 | owners, or locks as in deadlock-codec.ts
 *          flags: 1 last page, 2 partial report, 4 continues the previous page's lock, 8 contains owners
 *   owners format u8 | a list of u32 hash buckets (format 0), or a bitmap of all buckets (format 1)
 *
 * A member ignores kind 2 more than 2 s after the previous request. After the last page, kind 2 has no reply and only
 * keeps the round valid for DLKV. An owner's bucket is (the first u32 of its session ID + its flow) mod 2^20, and
 * bucket N is bit N mod 8 of byte N / 8 in the bitmap.
 *
 * `after` is the time for which a request must have waited to count. The reply to kind 0 has the owners on its last
 * page. Any page may be empty. A report is partial if the sender skipped waits because it was not serving their
 * partition or lacked its lease. A member can take part in a full and a short search (L19) at the same time.
 */
import { readU32 } from '../base/bytes.ts';
import { OWNER_BITMAP_BYTES, OWNER_BUCKETS, OwnerFilter } from '../base/owner-filter.ts';
import type { ReportPage } from '../lock/messages.ts';
import type { Fields } from './control-codec.ts';
import { decodeReport, encodeReport } from './deadlock-codec.ts';

export const SearchKind = { holders: 0, waits: 1, next: 2 } as const;
const PageFlag = { last: 1, partial: 2, continuesLock: 4, owners: 8 } as const;
const OwnersFormat = { list: 0, bitmap: 1 } as const;
const SEARCH_BYTES_MIN = 5;
const BUCKET_BYTES = 4;

export interface SearchRequest {
  readonly kind: number;
  readonly afterMs: number;
  /** The lock owners whose waits are requested. Null unless the kind is `waits`. */
  readonly owners: OwnerFilter | null;
}

export function encodeSearch(fields: Fields, { kind, afterMs, owners }: SearchRequest): void {
  fields.u8(kind);
  fields.u32(afterMs);
  if (owners !== null) encodeOwners(fields, owners);
}

/** Returns null if the body is malformed. */
export function decodeSearch(bytes: Uint8Array, start: number, end: number): SearchRequest | null {
  const rest = start + SEARCH_BYTES_MIN;
  if (rest > end) return null;
  const kind = bytes[start] as number;
  const afterMs = readU32(bytes, start + 1);
  if (kind !== SearchKind.waits)
    return kind <= SearchKind.next && rest === end ? { kind, afterMs, owners: null } : null;
  const owners = decodeOwners(bytes, rest, end);
  return owners === null ? null : { kind, afterMs, owners };
}

export function encodePage(fields: Fields, { isLast, isPartial, continuesLock, holders, locks }: ReportPage): void {
  fields.u8(
    (isLast ? PageFlag.last : 0) |
      (isPartial ? PageFlag.partial : 0) |
      (continuesLock ? PageFlag.continuesLock : 0) |
      (holders === null ? 0 : PageFlag.owners),
  );
  if (holders === null) encodeReport(fields, locks);
  else encodeOwners(fields, holders);
}

/** Returns null if the body is malformed. */
export function decodePage(bytes: Uint8Array, start: number, end: number): ReportPage | null {
  if (start >= end) return null;
  const has = (flag: number): boolean => ((bytes[start] as number) & flag) !== 0;
  const flags = {
    isLast: has(PageFlag.last),
    isPartial: has(PageFlag.partial),
    continuesLock: has(PageFlag.continuesLock),
  };
  if (has(PageFlag.owners)) {
    const holders = decodeOwners(bytes, start + 1, end);
    return holders === null ? null : { ...flags, holders, locks: [] };
  }
  const locks = decodeReport(bytes, start + 1, end);
  return locks === null ? null : { ...flags, holders: null, locks };
}

function encodeOwners(fields: Fields, owners: OwnerFilter): void {
  const isList = owners.buckets.length * BUCKET_BYTES < OWNER_BITMAP_BYTES;
  fields.u8(isList ? OwnersFormat.list : OwnersFormat.bitmap);
  if (isList) for (const bucket of owners.buckets) fields.u32(bucket);
  else fields.bytes(owners.bitmap, 0, OWNER_BITMAP_BYTES);
}

function decodeOwners(bytes: Uint8Array, start: number, end: number): OwnerFilter | null {
  const length = end - start - 1;
  if (length < 0 || length > OWNER_BITMAP_BYTES) return null;
  const body = bytes.subarray(start + 1, end);
  if (bytes[start] === OwnersFormat.list) return length % BUCKET_BYTES === 0 ? ownersOfList(body) : null;
  return bytes[start] === OwnersFormat.bitmap && length === OWNER_BITMAP_BYTES ? ownersOfBitmap(body) : null;
}

function ownersOfList(list: Uint8Array): OwnerFilter | null {
  const owners = new OwnerFilter();
  for (let at = 0; at < list.length; at += BUCKET_BYTES) {
    const bucket = readU32(list, at);
    if (bucket >= OWNER_BUCKETS) return null;
    owners.add(bucket);
  }
  return owners;
}

function ownersOfBitmap(bitmap: Uint8Array): OwnerFilter {
  const owners = new OwnerFilter();
  for (let at = 0; at < bitmap.length; at += 1) {
    for (let bits = bitmap[at] as number, bucket = at * 8; bits !== 0; bits >>>= 1, bucket += 1)
      if ((bits & 1) !== 0) owners.add(bucket);
  }
  return owners;
}
