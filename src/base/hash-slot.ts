/**
 * Maps keys to hash slots and slots to partitions. Slots are computed exactly as in Redis Cluster (cluster
 * specification, "Key distribution model" and "Hash tags"), so any cluster-aware client can route requests.
 *
 *     slot      = CRC16(tag or key) mod 16384       CRC16/XMODEM: polynomial 0x1021, initial 0, not reflected
 *     partition = slot / (16384 / partitions)       each partition is a contiguous range of slots
 *
 *     {user1}.name      the hash tag is the text between the first `{` and the next `}`, here `user1`
 *     {}name, {name     an empty or unterminated tag is ignored, and the entire key is hashed
 */

import { assert } from './assert.ts';

export const SLOTS = 16_384;

const SLOT_BITS = 14;
const SLOT_MASK = SLOTS - 1;
const POLYNOMIAL = 0x1021;
const OPENING_BRACE = 0x7b;
const CLOSING_BRACE = 0x7d;

/** `CRC_OF_BYTE[b]` is the checksum of the single byte `b`. */
const CRC_OF_BYTE: Uint16Array = Uint16Array.from({ length: 256 }, (_, byte) => crcOfByte(byte));
/** These have the checksums of a byte followed by one, two and three zeros, so that `crc16` can take four bytes at a time. */
const CRC_BEFORE_1: Uint16Array = CRC_OF_BYTE.map(appendZero);
const CRC_BEFORE_2: Uint16Array = CRC_BEFORE_1.map(appendZero);
const CRC_BEFORE_3: Uint16Array = CRC_BEFORE_2.map(appendZero);

/** Returns the hash slot (0 to 16383) of the key `key[start, end)`. Does not allocate. */
export function hashSlot(key: Uint8Array, start: number, end: number): number {
  const open = indexOfByte(key, OPENING_BRACE, start, end);
  if (open === end) return crc16(key, start, end) & SLOT_MASK;
  const tagStart = open + 1;
  const tagEnd = indexOfByte(key, CLOSING_BRACE, tagStart, end);
  if (tagEnd === end || tagEnd === tagStart) return crc16(key, start, end) & SLOT_MASK;
  return crc16(key, tagStart, tagEnd) & SLOT_MASK;
}

/** Returns the hash slot of all keys that start with `prefix`, or -1 if the prefix contains no complete hash tag. */
export function slotOfPrefix(prefix: Uint8Array): number {
  const tagStart = prefix.indexOf(OPENING_BRACE) + 1;
  const hasTag = tagStart > 0 && prefix.indexOf(CLOSING_BRACE, tagStart) > tagStart;
  return hasTag ? hashSlot(prefix, 0, prefix.length) : -1;
}

/** Returns the CRC16/XMODEM checksum of `bytes[start, end)`. For example, `123456789` yields 0x31C3. */
export function crc16(bytes: Uint8Array, start: number, end: number): number {
  let crc = 0;
  let i = start;
  for (; i + 4 <= end; i += 4) {
    crc =
      (CRC_BEFORE_3[(crc >>> 8) ^ (bytes[i] as number)] as number) ^
      (CRC_BEFORE_2[(crc & 0xff) ^ (bytes[i + 1] as number)] as number) ^
      (CRC_BEFORE_1[bytes[i + 2] as number] as number) ^
      (CRC_OF_BYTE[bytes[i + 3] as number] as number);
  }
  for (; i < end; i++) crc = appendZero(crc ^ ((bytes[i] as number) << 8));
  return crc;
}

/** Returns the two bytes, as a big-endian number, whose checksum is `crc`. */
export function inverseCrc16(crc: number): number {
  let pair = crc;
  for (let bit = 0; bit < 16; bit++) pair = (pair & 1) === 0 ? pair >>> 1 : ((pair ^ POLYNOMIAL) >>> 1) | 0x8000;
  return pair;
}

/** Returns the checksum of the input of `crc` followed by a zero byte. */
function appendZero(crc: number): number {
  return ((crc << 8) & 0xffff) ^ (CRC_OF_BYTE[crc >>> 8] as number);
}

/** Returns the partition that owns a hash slot. `partitions` must be a power of two from 1 to 16384. */
export function partitionOfSlot(slot: number, partitions: number): number {
  return slot >>> (SLOT_BITS - (31 - Math.clz32(partitions)));
}

/**
 * Returns the shift that maps a hash slot to its partition (`slot >>> shift`), for callers that route many keys.
 * @throws AssertionError unless `partitions` is a power of two from 1 to 16384.
 */
export function partitionShift(partitions: number): number {
  assert(isPartitionCount(partitions), 'partitions must be a power of two from 1 to 16384');
  return SLOT_BITS - (31 - Math.clz32(partitions));
}

/** Returns true if `partitions` is a valid partition count, which is a power of two from 1 to 16384. */
export function isPartitionCount(partitions: number): boolean {
  return (
    Number.isInteger(partitions) && partitions >= 1 && partitions <= SLOTS && (partitions & (partitions - 1)) === 0
  );
}

/**
 * Returns the first index of `byte` in `bytes[start, end)`, or `end` if it does not occur. For short keys, this loop is
 * faster than `indexOf`.
 */
function indexOfByte(bytes: Uint8Array, byte: number, start: number, end: number): number {
  let i = start;
  while (i < end && bytes[i] !== byte) i++;
  return i;
}

function crcOfByte(byte: number): number {
  let crc = byte << 8;
  for (let bit = 0; bit < 8; bit++) crc = (crc & 0x8000) === 0 ? crc << 1 : (crc << 1) ^ POLYNOMIAL;
  return crc & 0xffff;
}
