/**
 * Generates the keys and values of the microbenchmarks, and defines the two key containers that they compare: keyval's
 * own hash tables ("key tables") and a JavaScript Map.
 */

import { Arena } from '../../../src/base/arena.ts';
import { writeU32 } from '../../../src/base/bytes.ts';
import { hashSlot, partitionShift } from '../../../src/base/hash-slot.ts';
import { finish } from '../../../src/base/mix.ts';
import { KeyTable } from '../../../src/keyspace/key-table.ts';

export const KEY_BYTES = 16;
export const VALUE_BYTES = 64;

/**
 * A generated key consists of two hashes of its index. The index is XORed with this arbitrary number for the second
 * hash, so that the two halves differ.
 */
const SALT = 0x2545f491;
const digits: Uint8Array = Uint8Array.from(Buffer.from('0123456789abcdef', 'latin1'));

/** Writes the key for `index` as 16 pseudo-random hex digits. All indexes below 2³² have distinct keys. */
export function writeKey(target: Uint8Array, at: number, index: number): void {
  writeHex(target, at, finish(index));
  writeHex(target, at + 8, finish(index ^ SALT));
}

function writeHex(target: Uint8Array, at: number, word: number): void {
  for (let digit = 0; digit < 8; digit++) target[at + digit] = digits[(word >>> (28 - 4 * digit)) & 15] as number;
}

/** Writes a value that consists of `index` repeated as 32-bit words, so that a reader can verify it. */
export function writeValue(target: Uint8Array, at: number, index: number): void {
  for (let word = 0; word < VALUE_BYTES; word += 4) writeU32(target, at + word, index);
}

/** Generates the key for each of `indexes`, and returns all keys concatenated in one buffer. */
export function keysOf(indexes: ArrayLike<number>): Uint8Array {
  const bytes = new Uint8Array(indexes.length * KEY_BYTES);
  for (let i = 0; i < indexes.length; i++) writeKey(bytes, i * KEY_BYTES, indexes[i] as number);
  return bytes;
}

/** Returns reproducible pseudo-random numbers below `limit`, whose order defeats the CPU's prefetching. */
export function scattered(count: number, limit: number): Uint32Array {
  return Uint32Array.from({ length: count }, (_, i) => finish(i + 1) % limit);
}

export interface Keyspace {
  readonly size: number;
  /**
   * Allocates a buffer of the type that this implementation uses: a Uint8Array for keyval's hash tables, or a Buffer
   * for the JavaScript Map.
   */
  bytes(length: number): Uint8Array;
  put(keys: Uint8Array, keyAt: number, values: Uint8Array, valueAt: number): void;
  /**
   * Looks up the key at offset `keyAt` of `keys`, and copies its value to the start of `target`. Returns false if the
   * key does not exist.
   */
  get(keys: Uint8Array, keyAt: number, target: Uint8Array): boolean;
  remove(keys: Uint8Array, keyAt: number): boolean;
}

/** Stores keys as a keyval node does: in one hash table per partition, with one memory allocator for all tables. */
export class TableKeyspace implements Keyspace {
  readonly arena: Arena = new Arena();
  readonly #tables: readonly KeyTable[];
  readonly #shift: number;
  #operation = 0;

  constructor(partitions: number) {
    this.#tables = Array.from({ length: partitions }, () => new KeyTable(this.arena));
    this.#shift = partitionShift(partitions);
  }

  get size(): number {
    return this.#tables.reduce((sum, table) => sum + table.size, 0);
  }

  /**
   * The memory of the hash tables and of the indexes that keep their keys sorted, in bytes. Entries are not included.
   */
  get indexBytes(): number {
    const entryBytes = this.arena.usedBytes - this.arena.orderBytes;
    return this.#tables.reduce((sum, table) => sum + table.bytes, 0) - entryBytes;
  }

  bytes(length: number): Uint8Array {
    return new Uint8Array(length);
  }

  #tableOf(keys: Uint8Array, at: number): KeyTable {
    return this.#tables[hashSlot(keys, at, at + KEY_BYTES) >>> this.#shift] as KeyTable;
  }

  put(keys: Uint8Array, keyAt: number, values: Uint8Array, valueAt: number): void {
    const operation = ++this.#operation;
    const [keyEnd, valueEnd] = [keyAt + KEY_BYTES, valueAt + VALUE_BYTES];
    this.#tableOf(keys, keyAt).put(keys, keyAt, keyEnd, values, valueAt, valueEnd, 1, operation, 0);
  }

  get(keys: Uint8Array, keyAt: number, target: Uint8Array): boolean {
    const table = this.#tableOf(keys, keyAt);
    const slot = table.find(keys, keyAt, keyAt + KEY_BYTES);
    if (slot >= 0) table.copyValue(slot, target, 0);
    return slot >= 0;
  }

  remove(keys: Uint8Array, keyAt: number): boolean {
    const table = this.#tableOf(keys, keyAt);
    const slot = table.find(keys, keyAt, keyAt + KEY_BYTES);
    if (slot >= 0) table.remove(slot);
    return slot >= 0;
  }
}

/** Stores keys as a plain JavaScript server would: in a Map, with string keys and a copy of each value. */
export class MapKeyspace implements Keyspace {
  readonly #map: Map<string, Buffer> = new Map();

  get size(): number {
    return this.#map.size;
  }

  bytes(length: number): Buffer {
    return Buffer.alloc(length);
  }

  put(keys: Buffer, keyAt: number, values: Buffer, valueAt: number): void {
    this.#map.set(keyIn(keys, keyAt), Buffer.from(values.subarray(valueAt, valueAt + VALUE_BYTES)));
  }

  get(keys: Buffer, keyAt: number, target: Buffer): boolean {
    const value = this.#map.get(keyIn(keys, keyAt));
    value?.copy(target);
    return value !== undefined;
  }

  remove(keys: Buffer, keyAt: number): boolean {
    return this.#map.delete(keyIn(keys, keyAt));
  }
}

function keyIn(keys: Buffer, at: number): string {
  return keys.toString('latin1', at, at + KEY_BYTES);
}
