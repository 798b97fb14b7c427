/**
 * The in-memory layout of a value and its metadata. They are stored directly after the key in the same arena block,
 * which avoids another cache miss when the value is read.
 *
 *     ┌────────────┬────────────────┬──────────────────┬────────────────────────────────────┐
 *     │ epoch u32  │ operation u32  │ value length u32 │ value (omitted for a large value)  │
 *     └────────────┴────────────────┴──────────────────┴────────────────────────────────────┘
 *
 * The epoch and the operation number form the revision of the write that set the value.
 */

import { readU32, writeU32 } from '../base/bytes.ts';
import { payloadBytesMax } from '../base/key-index.ts';

export const ENTRY_HEADER_BYTES = 12;

/** Returns true if a value fits into the same arena block as its key. Larger values are stored in a separate array. */
export function valueFitsBlock(keyLength: number, valueLength: number): boolean {
  return ENTRY_HEADER_BYTES + valueLength <= payloadBytesMax(keyLength);
}

export function writeEntryHeader(
  target: Uint8Array,
  at: number,
  epoch: number,
  operation: number,
  valueLength: number,
): void {
  writeU32(target, at, epoch);
  writeU32(target, at + 4, operation);
  writeU32(target, at + 8, valueLength);
}

export function readEpoch(bytes: Uint8Array, at: number): number {
  return readU32(bytes, at);
}

export function readOperation(bytes: Uint8Array, at: number): number {
  return readU32(bytes, at + 4);
}

export function readValueLength(bytes: Uint8Array, at: number): number {
  return readU32(bytes, at + 8);
}
