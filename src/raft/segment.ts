/**
 * Encodes and decodes a segment, which is one file of the on-disk Raft log. A segment has a header that identifies the
 * node and cluster, followed by records. This module does no I/O.
 *
 *     header   "KVRAFT" | format u16 | segment u32 | length u16 | cluster length u8, UTF-8 | node u48 | checksum u32
 *     record   "KVRR" | sequence u48 | length u32 | checksum of these 14 u32 | checksum of the body u32 | body … | 0xFF
 *
 * `sequence` numbers the records of a segment from 1. Each record is synced before the next is appended, so a crash can
 * tear only the last record. An invalid last record counts as torn if it ends early or contains a sector of zeros (the
 * test that etcd uses). Anything else, such as a flipped bit, counts as corruption, even in the last record, because
 * the node may already have acknowledged that data to other nodes (Alagappan et al., FAST '18).
 */

import { crc32 } from 'node:zlib';
import { ByteReader } from '../base/byte-reader.ts';
import { ByteWriter } from '../base/byte-writer.ts';
import { readU32, writeU32 } from '../base/bytes.ts';
import { type Items, readItems, writeItems } from './items.ts';
import type { NodeId } from './messages.ts';

/** The format version of the state directory. This code reads and writes only this version. */
export const DISK_FORMAT = 1;

const encoder = new TextEncoder();
const decoder = new TextDecoder();

const FILE_MAGIC: Uint8Array = encoder.encode('KVRAFT');
const RECORD_MAGIC = 0x4b565252;
const RECORD_SEQUENCE_AT = 4;
const RECORD_LENGTH_AT = 10;
const RECORD_HEADER_CHECKSUM_AT = 14;
const RECORD_BODY_CHECKSUM_AT = 18;
export const RECORD_HEADER_BYTES = 22;

/** The last byte of every record body. Because it is not zero, a record that ends in zeros was not fully written. */
const BODY_END = 0xff;

/** The unit that a disk is assumed to write atomically. */
const SECTOR_BYTES = 512;

export interface SegmentHeader {
  readonly format: number;
  readonly segment: number;
  readonly cluster: string;
  readonly node: NodeId;
}

export function encodeSegmentHeader({ format, segment, cluster, node }: SegmentHeader): Uint8Array {
  const name = encoder.encode(cluster);
  const writer = new ByteWriter();
  writer.bytes(FILE_MAGIC);
  writer.u16(format);
  writer.u32(segment);
  writer.u16(1 + name.length + 6);
  writer.u8(name.length);
  writer.bytes(name);
  writer.u48(node);
  writer.u32(crc32(writer.finish()));
  return writer.finish();
}

/**
 * Decodes a segment header and returns it with the offset of the first record. Returns null if the header is corrupt or
 * the file is not a segment.
 */
export function decodeSegmentHeader(bytes: Uint8Array): { header: SegmentHeader; end: number } | null {
  const reader = new ByteReader(bytes);
  const magic = reader.bytes(FILE_MAGIC.length);
  const format = reader.u16();
  const segment = reader.u32();
  const rest = reader.u16();
  const cluster = decoder.decode(reader.bytes(reader.u8()));
  const node = reader.u48();
  const checksum = reader.u32();
  const end = FILE_MAGIC.length + 8 + rest + 4;
  if (reader.isTruncated || magic.some((byte, at) => byte !== FILE_MAGIC[at])) return null;
  // A newer format may have a longer header. Skip the length check for it, so that the caller reports an unsupported
  // version instead of corruption.
  if (format === DISK_FORMAT && bytes.length - reader.remaining !== end) return null;
  if (
    end > bytes.length ||
    crc32(bytes.subarray(0, end - 4)) !== (format === DISK_FORMAT ? checksum : readU32(bytes, end - 4))
  ) {
    return null;
  }
  return { header: { format, segment, cluster, node }, end };
}

export function encodeRecord(sequence: number, items: Items): Uint8Array {
  const writer = new ByteWriter();
  writer.u32(RECORD_MAGIC);
  writer.u48(sequence);
  for (let field = 0; field < 3; field += 1) writer.u32(0);
  writeItems(writer, items);
  writer.u8(BODY_END);
  const record = writer.finish();
  writeU32(record, RECORD_LENGTH_AT, record.length - RECORD_HEADER_BYTES);
  writeU32(record, RECORD_HEADER_CHECKSUM_AT, crc32(record.subarray(0, RECORD_HEADER_CHECKSUM_AT)));
  writeU32(record, RECORD_BODY_CHECKSUM_AT, crc32(record.subarray(RECORD_HEADER_BYTES)));
  return record;
}

export interface ScannedSegment {
  readonly records: readonly Items[];
  /** The offset just after the last intact record, where the next record will be written. */
  readonly end: number;
  /** What follows `end`: nothing (`clean`), a record cut short by a crash (`torn`), or corruption at `damagedAt`. */
  readonly tail: 'clean' | 'torn' | 'damaged';
  readonly damagedAt: number;
}

/** Decodes the records from offset `start` until the end of the segment or the first invalid record. */
export function scanRecords(bytes: Uint8Array, start: number): ScannedSegment {
  const records: Items[] = [];
  let at = start;
  while (at < bytes.length) {
    const length = intactRecordLength(bytes, at, records.length + 1);
    const bodyAt = at + RECORD_HEADER_BYTES;
    const items = length < 0 ? null : readItems(new ByteReader(bytes, bodyAt, bodyAt + length - 1));
    if (items === null) {
      const isTorn = length < 0 && couldBeTorn(bytes, at, records.length + 1);
      return { records, end: at, tail: isTorn ? 'torn' : 'damaged', damagedAt: at };
    }
    records.push(items);
    at = bodyAt + length;
  }
  return { records, end: at, tail: 'clean', damagedAt: 0 };
}

/** Returns the body length of the record at offset `at`, or -1 if the record is incomplete or invalid. */
function intactRecordLength(bytes: Uint8Array, at: number, sequence: number): number {
  if (!isHeaderAt(bytes, at) || sequenceAt(bytes, at) !== sequence) return -1;
  const length = readU32(bytes, at + RECORD_LENGTH_AT);
  const bodyAt = at + RECORD_HEADER_BYTES;
  if (length < 1 || bodyAt + length > bytes.length) return -1;
  return crc32(bytes.subarray(bodyAt, bodyAt + length)) === readU32(bytes, at + RECORD_BODY_CHECKSUM_AT) ? length : -1;
}

function isHeaderAt(bytes: Uint8Array, at: number): boolean {
  if (at + RECORD_HEADER_BYTES > bytes.length || readU32(bytes, at) !== RECORD_MAGIC) return false;
  return readU32(bytes, at + RECORD_HEADER_CHECKSUM_AT) === crc32(bytes.subarray(at, at + RECORD_HEADER_CHECKSUM_AT));
}

function sequenceAt(bytes: Uint8Array, at: number): number {
  return new ByteReader(bytes, at + RECORD_SEQUENCE_AT).u48();
}

function couldBeTorn(bytes: Uint8Array, at: number, sequence: number): boolean {
  for (let later = at + 1; later + RECORD_HEADER_BYTES <= bytes.length; later += 1) {
    // If a later record exists, this record had been synced and cannot have been torn by a crash.
    if (isHeaderAt(bytes, later) && sequenceAt(bytes, later) > sequence) return false;
  }
  const isHeaderIntact = isHeaderAt(bytes, at) && sequenceAt(bytes, at) === sequence;
  const isShort = bytes.length < at + RECORD_HEADER_BYTES;
  if (isHeaderIntact && at + RECORD_HEADER_BYTES + readU32(bytes, at + RECORD_LENGTH_AT) > bytes.length) return true;
  return isShort ? isPartOfHeader(bytes, at, sequence) || hasEmptySector(bytes, at) : hasEmptySector(bytes, at);
}

/** Returns true if the bytes from offset `at` match the start of the header expected for record `sequence`. */
function isPartOfHeader(bytes: Uint8Array, at: number, sequence: number): boolean {
  const begin = new ByteWriter();
  begin.u32(RECORD_MAGIC);
  begin.u48(sequence);
  const expected = begin.finish();
  const known = Math.min(bytes.length - at, expected.length);
  return bytes.subarray(at, at + known).every((byte, place) => byte === expected[place]);
}

/** Returns true if any disk sector after offset `at`, including a partial first or last sector, contains only zeros. */
function hasEmptySector(bytes: Uint8Array, at: number): boolean {
  for (let start = at; start < bytes.length;) {
    const end = Math.min(bytes.length, start - (start % SECTOR_BYTES) + SECTOR_BYTES);
    if (bytes.subarray(start, end).every((byte) => byte === 0)) return true;
    start = end;
  }
  return false;
}
