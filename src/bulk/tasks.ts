/**
 * Defines the CPU-heavy tasks that can be offloaded to a worker thread. Each takes one byte array and gives the same
 * result on any thread.
 */
import { createHash } from 'node:crypto';
import { type ParsedRows, parseRows } from './ndjson-rows.ts';
import { encodeRows } from './row-text.ts';

export interface TaskOutputs {
  /** The result of parsing NDJSON into packed rows. */
  parseRows: ParsedRows;
  /** The result of encoding packed rows as NDJSON. */
  encodeRows: Uint8Array<ArrayBuffer>;
  sha256: Uint8Array<ArrayBuffer>;
  rowsDigest: Uint8Array<ArrayBuffer>;
}

export type TaskKind = keyof TaskOutputs;

/**
 * The minimum input size at which each task is offloaded to a worker thread. It is the smallest size at which
 * offloading at least halves the main thread's busy time, measured with `npm run bench -- crossover` on Node.js 24 and
 * two x64 cores. Offloading costs the main thread 20 to 30 µs at any size. Inline, parsing 16 KiB takes 95 µs, encoding
 * 16 KiB 70 µs, and hashing 64 KiB 52 µs.
 *
 * Large buffers are transferred, because copying costs more from 1 MiB, and shared memory would have to be reserved
 * for the outputs. Batches of requests are not offloaded: their frames must be handled one by one anyway, and hashing
 * the keys of the largest batch takes about as long as offloading it.
 */
export const WORKER_BYTES_MIN: Readonly<Record<TaskKind, number>> = {
  parseRows: 16 * 1024,
  encodeRows: 16 * 1024,
  sha256: 64 * 1024,
  rowsDigest: 64 * 1024,
};

const tasks: { readonly [K in TaskKind]: (input: Uint8Array) => TaskOutputs[K] } = {
  parseRows: (input) => parseRows(input),
  encodeRows,
  sha256,
  rowsDigest,
};

export function runTask<K extends TaskKind>(kind: K, input: Uint8Array): TaskOutputs[K] {
  return tasks[kind](input);
}

/** Returns the ArrayBuffer of a task's output, which the worker thread transfers instead of copying. */
export function bufferOf(output: TaskOutputs[TaskKind]): ArrayBuffer {
  return output instanceof Uint8Array ? output.buffer : output.rows.buffer;
}

export function sha256(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  return new Uint8Array(createHash('sha256').update(bytes).digest());
}

/**
 * Returns the SHA-256 of packed rows. Digests are equal only for the same rows, in the same order and with the same
 * line numbers.
 */
export function rowsDigest(rows: Uint8Array): Uint8Array<ArrayBuffer> {
  return sha256(rows);
}
