/** Microbenchmarks for keyval's key tables and lock table, and for a Map in comparison. */

import { Arena } from '../../../../src/base/arena.ts';
import { readU32 } from '../../../../src/base/bytes.ts';
import { LockMode } from '../../../../src/base/lock-mode.ts';
import { AcquireOutcome, LockTable } from '../../../../src/lock/lock-table.ts';
import { KEY_BYTES, type Keyspace, keysOf, scattered, VALUE_BYTES, writeKey, writeValue } from '../keyspace.ts';
import { check, type HotPath } from './path.ts';

/** The number of operations in one timed call. */
const WINDOW = 1000;
const WINDOWS = 64;

/**
 * Measures gets and puts, including the slot and partition lookup. Keys are accessed in pseudo-random order, so that with
 * many keys most lookups miss the CPU caches, as they do in a real node.
 */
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

const LOCKS = 1000;
/** The number of clients that wait for the contended lock. */
const WAITERS = 8;
const ROUNDS = 100;

export function lockTablePaths(): HotPath[] {
  return [
    { name: 'acquire and release a free lock', operations: LOCKS, run: free() },
    { name: `wait for a lock with ${WAITERS} others and get it`, operations: ROUNDS * WAITERS, run: contended() },
  ];
}

/** Acquires and releases uncontended locks in a table in which as many other locks stay held. */
function free(): () => void {
  const table = new LockTable(new Arena());
  const keys = keysOf(scattered(2 * LOCKS, 2 ** 31));
  for (let lock = LOCKS; lock < 2 * LOCKS; lock++) acquire(table, keys, lock, 0, lock);
  let operation = 0;
  return () => {
    let granted = 0;
    for (let lock = 0; lock < LOCKS; lock++) {
      const at = lock * KEY_BYTES;
      if (acquire(table, keys, lock, lock & 63, ++operation) === AcquireOutcome.granted) granted++;
      table.release(table.firstGranted(table.find(keys, at, at + KEY_BYTES)), 1, ++operation, 0);
      table.clearChanges();
    }
    check(granted, LOCKS, 'locks granted');
    check(table.size, LOCKS, 'locks held');
    operation &= 0xfff_ffff;
  };
}

function contended(): () => void {
  const table = new LockTable(new Arena());
  const keys = keysOf([1]);
  const order = (WAITERS * (WAITERS - 1)) / 2;
  let operation = 0;
  return () => {
    let sum = 0;
    for (let round = 0; round < ROUNDS; round++) {
      acquire(table, keys, 0, WAITERS, ++operation);
      for (let waiter = 0; waiter < WAITERS; waiter++) acquire(table, keys, 0, waiter, ++operation);
      const slot = table.find(keys, 0, KEY_BYTES);
      for (let waiter = 0; waiter < WAITERS; waiter++) {
        table.clearChanges();
        table.release(table.firstGranted(slot), 1, ++operation, 0);
        const next = table.granted[0] as number;
        sum += table.firstGranted(slot) === next && table.requests.attachment(next) === waiter ? waiter : Number.NaN;
      }
      table.release(table.firstGranted(slot), 1, ++operation, 0);
    }
    check(sum, ROUNDS * order, 'waiters in their order');
    check(table.size + table.waiting, 0, 'locks held and waits left');
    operation &= 0xfff_ffff;
  };
}

function acquire(table: LockTable, keys: Uint8Array, lock: number, attachment: number, operation: number): number {
  const at = lock * KEY_BYTES;
  const request = table.requests.take(attachment, operation, LockMode.exclusive, 0);
  return table.acquire(keys, at, at + KEY_BYTES, request, 1, operation, 0, true);
}
