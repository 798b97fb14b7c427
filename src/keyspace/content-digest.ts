/**
 * Computes a checksum of a key table's contents, which is used to verify that replicas at the same revision hold the
 * same data. The digest is the sum of one hash per entry, in two 32-bit lanes, so it does not depend on insertion order
 * or slot numbers (AdHash, Bellare and Micciancio 1997). It detects bugs and corruption but is not cryptographic. It
 * reads every byte, so it is meant for the simulator and for background checks.
 */

import { hashBytes } from '../base/bytes.ts';
import { absorb, finish } from '../base/mix.ts';
import type { KeyTable } from './key-table.ts';

const TWO_TO_32 = 0x1_0000_0000;

/** The hash seeds of the two 32-bit lanes, taken from the golden ratio and π. */
const LANE_HIGH = 0x9e3779b9;
const LANE_LOW = 0x243f6a88;

/**
 * Values are hashed in blocks of this size, so that the caller can yield between blocks. Each block is seeded with the
 * hash of the previous one.
 */
const BLOCK_BYTES = 64 * 1024;

/** Accumulates the content digest one entry at a time. A large value can be hashed over several steps. */
export class ContentSum {
  #high = 0;
  #low = 0;
  /** The number of entries added so far. */
  entries = 0;
  // The state of the entry that is currently being hashed.
  #stateHigh = 0;
  #stateLow = 0;
  #valueHigh = 0;
  #valueLow = 0;
  #value: Uint8Array = new Uint8Array(0);
  #at = 0;
  #end = 0;
  #epoch = 0;
  #operation = 0;
  #deadlineMs = 0;

  get digest(): bigint {
    return (BigInt(this.#high >>> 0) << 32n) | BigInt(this.#low >>> 0);
  }

  /**
   * Starts hashing an entry. The caller must then call `step` until it returns true, and must not modify the value
   * before that.
   */
  begin(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
    epoch: number,
    operation: number,
    deadlineMs: number,
  ): void {
    this.#stateHigh = absorb(LANE_HIGH, hashBytes(key, keyStart, keyEnd, LANE_HIGH));
    this.#stateLow = absorb(LANE_LOW, hashBytes(key, keyStart, keyEnd, LANE_LOW));
    this.#valueHigh = LANE_HIGH;
    this.#valueLow = LANE_LOW;
    this.#value = value;
    this.#at = valueStart;
    this.#end = valueEnd;
    this.#epoch = epoch;
    this.#operation = operation;
    this.#deadlineMs = deadlineMs;
  }

  /** Hashes the next block of the value. Returns true when the entry is complete and has been added to the digest. */
  step(): boolean {
    const end = Math.min(this.#end, this.#at + BLOCK_BYTES);
    this.#valueHigh = hashBytes(this.#value, this.#at, end, this.#valueHigh);
    this.#valueLow = hashBytes(this.#value, this.#at, end, this.#valueLow);
    this.#at = end;
    if (end < this.#end) return false;
    this.#high = (this.#high + this.#finish(this.#stateHigh, this.#valueHigh)) | 0;
    this.#low = (this.#low + this.#finish(this.#stateLow, this.#valueLow)) | 0;
    this.entries += 1;
    return true;
  }

  #finish(key: number, value: number): number {
    let state = absorb(key, value);
    state = absorb(state, this.#epoch);
    state = absorb(state, this.#operation);
    state = absorb(state, Math.floor(this.#deadlineMs / TWO_TO_32));
    return finish(absorb(state, this.#deadlineMs | 0));
  }
}

/**
 * Returns a 64-bit digest of all keys, values, revisions and expiry times in a key table, or 0 if the table is empty.
 */
export function contentDigest(table: KeyTable): bigint {
  const sum = new ContentSum();
  for (let slot = table.next(0); slot >= 0; slot = table.next(slot + 1)) {
    const key = table.keyOffset(slot);
    const value = table.valueOffset(slot);
    sum.begin(
      table.keyChunk(slot),
      key,
      key + table.keyLength(slot),
      table.valueChunk(slot),
      value,
      value + table.valueLength(slot),
      table.epoch(slot),
      table.operation(slot),
      table.lifetime(slot),
    );
    while (!sum.step());
  }
  return sum.digest;
}
