/** The two in-process keyspaces that the microbenchmarks compare: keyval's key tables and a plain Map. */
import { Arena } from '../../../src/base/arena.ts';
import { hashSlot, partitionShift } from '../../../src/base/hash-slot.ts';
import { KeyTable } from '../../../src/keyspace/key-table.ts';
import { KEY_BYTES, VALUE_BYTES } from './data.ts';

export interface Keyspace {
  readonly size: number;
  /** Allocates a buffer of the type that this keyspace uses: a Uint8Array for key tables, a Buffer for a Map. */
  bytes(length: number): Uint8Array;
  put(keys: Uint8Array, keyAt: number, values: Uint8Array, valueAt: number): void;
  /** Copies the value to the start of `target`. Returns false if the key does not exist. */
  get(keys: Uint8Array, keyAt: number, target: Uint8Array): boolean;
  remove(keys: Uint8Array, keyAt: number): boolean;
}

/** Stores keys as a node does: in one table per partition, with a shared arena. */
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

  /** The memory of the hash tables and the ordered indexes, in bytes. */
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
