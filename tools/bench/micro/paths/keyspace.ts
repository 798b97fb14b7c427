/**
 * Microbenchmarks for gets and puts on keyval's key tables, including the slot and partition lookup, and on a Map for
 * comparison. Keys are accessed in pseudo-random order, so that with many keys most lookups miss the CPU caches, as
 * they do in a real node.
 */
import { readU32 } from '../../../../src/base/bytes.ts';
import { KEY_BYTES, scattered, VALUE_BYTES, writeKey, writeValue } from '../data.ts';
import type { Keyspace } from '../keyspace.ts';
import { check, type HotPath } from './path.ts';

/** The number of operations in one timed call. */
const WINDOW = 1000;
const WINDOWS = 64;

export function keyspacePaths(name: string, keyspace: Keyspace, keys: number): HotPath[] {
  fill(keyspace, keys);
  const known = new Sample(keyspace, scattered(WINDOW * WINDOWS, keys));
  const absent = new Sample(
    keyspace,
    known.indexes.map((index) => index + keys),
  );
  const value = keyspace.bytes(VALUE_BYTES);
  const path = (what: string, sample: Sample, one: (i: number) => boolean): HotPath => ({
    name: `${name}${what.replace('…', ` of ${keys.toLocaleString('en')} keys`)}`,
    operations: WINDOW,
    run: () => {
      const from = sample.next();
      let right = 0;
      for (let i = from; i < from + WINDOW; i++) if (one(i)) right++;
      check(right, WINDOW, 'right answers');
      check(keyspace.size, keys, 'keys stored');
    },
  });
  return [
    path('get…', known, (i) => {
      return keyspace.get(known.keys, i * KEY_BYTES, value) && readU32(value, VALUE_BYTES - 4) === known.indexes[i];
    }),
    path('get…, none there', absent, (i) => !keyspace.get(absent.keys, i * KEY_BYTES, value)),
    path('put…, over another value', known, (i) => {
      keyspace.put(known.keys, i * KEY_BYTES, known.values, i * VALUE_BYTES);
      return true;
    }),
    path('put of a new key, and delete…', absent, (i) => {
      keyspace.put(absent.keys, i * KEY_BYTES, absent.values, i * VALUE_BYTES);
      return keyspace.remove(absent.keys, i * KEY_BYTES);
    }),
  ];
}

export function fill(keyspace: Keyspace, keys: number): void {
  const key = keyspace.bytes(KEY_BYTES);
  const value = keyspace.bytes(VALUE_BYTES);
  for (let index = 0; index < keys; index++) {
    writeKey(key, 0, index);
    writeValue(value, 0, index);
    keyspace.put(key, 0, value, 0);
  }
  check(keyspace.size, keys, 'keys stored');
}

/** Precomputed keys and values. Each timed call uses the next window of them. */
class Sample {
  readonly indexes: Uint32Array;
  readonly keys: Uint8Array;
  readonly values: Uint8Array;
  #window = 0;

  constructor(keyspace: Keyspace, indexes: Uint32Array) {
    this.indexes = indexes;
    this.keys = keyspace.bytes(indexes.length * KEY_BYTES);
    this.values = keyspace.bytes(indexes.length * VALUE_BYTES);
    indexes.forEach((index, i) => {
      writeKey(this.keys, i * KEY_BYTES, index);
      writeValue(this.values, i * VALUE_BYTES, index);
    });
  }

  next(): number {
    this.#window = (this.#window + 1) % WINDOWS;
    return this.#window * WINDOW;
  }
}
