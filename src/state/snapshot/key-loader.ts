/**
 * Restores a partition's keys from the parts of a snapshot (layout.ts), and reassembles values that were split across
 * slices.
 */
import { readU16, readU32 } from '../../base/bytes.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import type { BasePatch } from './base-copy.ts';
import { ENTRY_BYTES, expect } from './layout.ts';

const TWO_TO_32 = 0x1_0000_0000;

/** A key whose value has only partly arrived. */
interface Unfinished {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  received: number;
  readonly epoch: number;
  readonly operation: number;
  readonly deadlineMs: number;
}

export class KeyLoader {
  readonly #keys: KeyTable;
  readonly #patch: BasePatch | null;
  #unfinished: Unfinished | null = null;

  /** `patch` is set if `keys` is the base copy of a differential snapshot. */
  constructor(keys: KeyTable, patch: BasePatch | null = null) {
    this.#keys = keys;
    this.#patch = patch;
  }

  /** True if no partly received value is pending. */
  get isComplete(): boolean {
    return this.#unfinished === null;
  }

  /** The memory in bytes that is allocated for a partly received value. */
  get bytes(): number {
    return this.#unfinished?.value.length ?? 0;
  }

  entry(bytes: Uint8Array, start: number, end: number): void {
    expect(this.isComplete, 'a key starts before the previous value is complete');
    expect(end - start >= ENTRY_BYTES, 'truncated key entry');
    const keyStart = start + ENTRY_BYTES;
    const keyEnd = keyStart + readU16(bytes, start);
    const valueLength = readU32(bytes, start + 2);
    const epoch = readU32(bytes, start + 6);
    const operation = readU32(bytes, start + 10);
    const deadlineMs = readU32(bytes, start + 14) * TWO_TO_32 + readU32(bytes, start + 18);
    expect(
      keyEnd > keyStart && keyEnd <= end && end - keyEnd <= valueLength,
      'a key entry has an invalid key or value length',
    );
    expect(
      valueLength <= VALUE_BYTES_MAX && Number.isSafeInteger(deadlineMs),
      'a value or a deadline is out of bounds',
    );
    if (end - keyEnd === valueLength) {
      if (this.#patch?.isChange(bytes, keyStart, keyEnd, bytes, keyEnd, end, epoch, operation, deadlineMs) === false)
        return;
      const { size } = this.#keys;
      this.#keys.put(bytes, keyStart, keyEnd, bytes, keyEnd, end, epoch, operation, deadlineMs);
      return this.#expectNewKey(size);
    }
    const value = new Uint8Array(valueLength);
    value.set(bytes.subarray(keyEnd, end));
    const key = bytes.slice(keyStart, keyEnd);
    this.#unfinished = { key, value, received: end - keyEnd, epoch, operation, deadlineMs };
  }

  more(bytes: Uint8Array, start: number, end: number): void {
    const one = this.#unfinished;
    expect(one !== null && one.received + end - start <= one.value.length, 'value data exceeds the declared length');
    one.value.set(bytes.subarray(start, end), one.received);
    one.received += end - start;
    if (one.received < one.value.length) return;
    this.#unfinished = null;
    const { key, value, epoch, operation, deadlineMs } = one;
    if (this.#patch?.isChange(key, 0, key.length, value, 0, value.length, epoch, operation, deadlineMs) === false)
      return;
    const { size } = this.#keys;
    this.#keys.putLarge(key, 0, key.length, value, epoch, operation, deadlineMs);
    this.#expectNewKey(size);
  }

  /** A patch overwrites keys of its base copy, and detects duplicates itself. */
  #expectNewKey(sizeBefore: number): void {
    expect(this.#patch !== null || this.#keys.size > sizeBefore, 'duplicate key');
  }

  abandon(): void {
    this.#unfinished = null;
  }
}
