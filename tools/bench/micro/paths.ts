/** Defines the microbenchmarks of the hot paths, grouped by component, and times them with tinybench. */
import { Bench } from 'tinybench';
import { Arena } from '../../../src/base/arena.ts';
import { readU32, writeU32 } from '../../../src/base/bytes.ts';
import { hashSlot, SLOTS } from '../../../src/base/hash-slot.ts';
import { LockMode } from '../../../src/base/lock-mode.ts';
import type { Channel } from '../../../src/base/ports.ts';
import { Turn } from '../../../src/base/turn.ts';
import { AcquireOutcome, LockTable } from '../../../src/lock/lock-table.ts';
import { GOT_VALUE, GotFlag, READ_KEY } from '../../../src/protocol/client-codec.ts';
import { DecodeStatus, FrameDecoder } from '../../../src/protocol/frame-decoder.ts';
import { FRAME_HEADER_BYTES } from '../../../src/protocol/limits.ts';
import { DONE, GETK, GOTK } from '../../../src/protocol/opcode.ts';
import { WriterQueue } from '../../../src/protocol/writer-queue.ts';
import {
  KEY_BYTES,
  type Keyspace,
  keysOf,
  MapKeyspace,
  scattered,
  TableKeyspace,
  VALUE_BYTES,
  writeKey,
  writeValue,
} from './keyspace.ts';

/** A microbenchmark. Each timed call runs many operations, because a single operation is too fast to measure. */
export interface HotPath {
  readonly name: string;
  /** The number of operations in one call of `run`. */
  readonly operations: number;
  /** Throws if a result is wrong. Checking the results also prevents V8 from optimizing the work away. */
  run(): void;
}

export interface PathFigure {
  readonly name: string;
  /** The median time per operation, in nanoseconds. */
  readonly nanos: number;
}

export function check(actual: number, expected: number, what: string): void {
  if (actual !== expected) throw new Error(`${what}: ${actual}, not ${expected}`);
}

/** The minimum numbers of iterations, which apply even if the measurement time is very short. */
const LEAST = { iterations: 5, warmupIterations: 2 };

/** Times a hot path for `seconds`, after a warm-up of half that time. */
export async function measurePath(path: HotPath, seconds: number): Promise<PathFigure> {
  const bench = new Bench({ time: seconds * 1000, warmupTime: seconds * 500, ...LEAST, throws: true });
  bench.add(path.name, () => path.run(), { async: false });
  const [task] = await bench.run();
  if (task?.result.state !== 'completed') throw new Error(`tinybench did not complete "${path.name}"`);
  return { name: path.name, nanos: (task.result.latency.p50 * 1e6) / path.operations };
}

const FRAMES = 1000;
const BODY_BYTES = READ_KEY + KEY_BYTES;
const FRAME_BYTES = FRAME_HEADER_BYTES + BODY_BYTES;
/** The size of the chunks that the decoder receives. It is chosen so that frames are split at varying offsets. */
const PIECE_BYTES = 1001;

/** Decodes the smallest common request, a get with a 16-byte key, in complete frames and split across chunks. */
function decoderPaths(): HotPath[] {
  const chunk = requests();
  return [
    { name: 'decode a frame', operations: FRAMES, run: decoding([chunk]) },
    { name: `decode a frame, cut every ${PIECE_BYTES} bytes`, operations: FRAMES, run: decoding(pieces(chunk)) },
  ];
}

function decoding(chunks: readonly Uint8Array[]): () => void {
  const decoder = new FrameDecoder();
  const expected = (FRAMES * (FRAMES - 1)) / 2 + FRAMES * BODY_BYTES;
  return () => {
    let sum = 0;
    for (const chunk of chunks) {
      decoder.push(chunk);
      while (decoder.next() === DecodeStatus.frame) {
        if (decoder.opcode === GETK) sum += decoder.messageId + decoder.bodyEnd - decoder.bodyStart;
      }
    }
    check(sum, expected, 'message ids and bytes of all frames');
  };
}

function requests(): Uint8Array {
  const chunk = new Uint8Array(FRAMES * FRAME_BYTES);
  for (let id = 0; id < FRAMES; id++) {
    writeU32(chunk, id * FRAME_BYTES, FRAME_BYTES - 4);
    writeU32(chunk, id * FRAME_BYTES + 4, GETK);
    writeU32(chunk, id * FRAME_BYTES + 8, id);
  }
  return chunk;
}

function pieces(chunk: Uint8Array): Uint8Array[] {
  const count = Math.ceil(chunk.length / PIECE_BYTES);
  return Array.from({ length: count }, (_, i) => chunk.slice(i * PIECE_BYTES, (i + 1) * PIECE_BYTES));
}

const KEYS = 1000;

function hashSlotPaths(): HotPath[] {
  const plain = keysOf(Uint32Array.from({ length: KEYS }, (_, i) => i));
  const tagged = plain.slice();
  for (let at = 0; at < tagged.length; at += KEY_BYTES) {
    tagged[at] = 0x7b;
    tagged[at + 9] = 0x7d;
  }
  return [
    { name: 'slot of a key', operations: KEYS, run: hashing(plain, 0, KEY_BYTES) },
    { name: 'slot of a key with a tag of 8 bytes', operations: KEYS, run: hashing(tagged, 1, 9) },
  ];
}

/**
 * Returns a benchmark of `hashSlot`, which maps a key to its hash slot. The benchmark verifies the slots against a CRC
 * of the bytes `[from, to)` of each key.
 */
function hashing(keys: Uint8Array, from: number, to: number): () => void {
  let expected = 0;
  for (let at = 0; at < keys.length; at += KEY_BYTES) expected += plainCrc(keys.subarray(at + from, at + to)) % SLOTS;
  return () => {
    let sum = 0;
    for (let at = 0; at < keys.length; at += KEY_BYTES) sum += hashSlot(keys, at, at + KEY_BYTES);
    check(sum, expected, 'sum of the slots');
  };
}

/** Computes CRC16/XMODEM bit by bit, as an independent reference for the expected slots. */
function plainCrc(bytes: Uint8Array): number {
  let crc = 0;
  for (const byte of bytes) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) crc = (crc & 0x8000) === 0 ? crc << 1 : (crc << 1) ^ 0x1021;
    crc &= 0xffff;
  }
  return crc;
}

const REPLIES = 500;
const GOT_BYTES = FRAME_HEADER_BYTES + GOT_VALUE + VALUE_BYTES;
const DONE_BYTES = FRAME_HEADER_BYTES + 9;

/** Encodes the replies of one event-loop turn into one buffer, and flushes it to a channel without backpressure. */
function writerPaths(): HotPath[] {
  const value = new Uint8Array(VALUE_BYTES);
  writeValue(value, 0, 1);
  return [
    {
      name: 'write a reply with a value',
      operations: REPLIES,
      run: writing(GOT_BYTES, (queue, id) => writeGot(queue, id, value)),
    },
    { name: 'write a reply without a value', operations: REPLIES, run: writing(DONE_BYTES, writeDone) },
  ];
}

function writeGot({ frames }: WriterQueue, id: number, value: Uint8Array): void {
  frames.begin(GOTK, id);
  frames.u8(GotFlag.value);
  frames.u32(1);
  frames.u32(id);
  frames.u48(0);
  frames.bytes(value, 0, value.length);
  frames.end();
}

function writeDone({ frames }: WriterQueue, id: number): void {
  frames.begin(DONE, id);
  frames.u8(1);
  frames.u32(1);
  frames.u32(id);
  frames.end();
}

function writing(frameBytes: number, write: (queue: WriterQueue, id: number) => void): () => void {
  const sink = new Sink();
  const turn = new Turn(() => undefined);
  const queue = new WriterQueue(sink, turn);
  return () => {
    sink.bytes = 0;
    for (let id = 0; id < REPLIES; id++) write(queue, id);
    turn.end();
    check(sink.bytes, REPLIES * frameBytes, 'bytes written');
    check(readU32(sink.last, sink.bytes - frameBytes + 8), REPLIES - 1, 'last message id');
  };
}

class Sink implements Channel {
  readonly remoteAddress = '';
  bytes = 0;
  last: Uint8Array = new Uint8Array(0);

  write(bytes: Uint8Array): boolean {
    this.bytes += bytes.length;
    this.last = bytes;
    return true;
  }

  pause(): void {}
  resume(): void {}
  end(): void {}
  destroy(): void {}
}

/** A single get or put is too fast to time, so each timed call of the benchmark runs this many of them. */
const WINDOW = 1000;
const WINDOWS = 64;

/**
 * Measures gets and puts, including the slot and partition lookup. Keys are accessed in pseudo-random order, so that with
 * many keys most lookups miss the CPU caches, as they do in a real node.
 */
function keyspacePaths(name: string, keyspace: Keyspace, keys: number): HotPath[] {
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

function fill(keyspace: Keyspace, keys: number): void {
  const key = keyspace.bytes(KEY_BYTES);
  const value = keyspace.bytes(VALUE_BYTES);
  for (let index = 0; index < keys; index++) {
    writeKey(key, 0, index);
    writeValue(value, 0, index);
    keyspace.put(key, 0, value, 0);
  }
  check(keyspace.size, keys, 'keys stored');
}

/**
 * Keys and values that are generated before the measurement. Each timed call of the benchmark uses the next `WINDOW`
 * entries.
 */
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

function lockTablePaths(): HotPath[] {
  return [
    { name: 'acquire and release a free lock', operations: LOCKS, run: free() },
    { name: `wait for a lock with ${WAITERS} others and get it`, operations: ROUNDS * WAITERS, run: contended() },
  ];
}

/** Acquires and releases `LOCKS` uncontended locks, while the lock table contains another `LOCKS` held locks. */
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

const PARTITIONS = 256;

export type PathGroup = 'decoder' | 'writer' | 'hash-slot' | 'key-table' | 'lock-table' | 'map';

const makers: Readonly<Record<PathGroup, (keys: number) => HotPath[]>> = {
  decoder: decoderPaths,
  writer: writerPaths,
  'hash-slot': hashSlotPaths,
  'key-table': (keys) => keyspacePaths('', new TableKeyspace(PARTITIONS), keys),
  'lock-table': lockTablePaths,
  map: (keys) => keyspacePaths('Map: ', new MapKeyspace(), keys),
};

export const pathGroups: readonly PathGroup[] = Object.keys(makers) as PathGroup[];

/** Returns the microbenchmarks of a group. `keys` is the number of keys that the benchmarked hash tables hold. */
export function pathsOf(group: PathGroup, keys: number): HotPath[] {
  return makers[group](keys);
}
