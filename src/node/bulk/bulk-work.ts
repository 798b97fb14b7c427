/**
 * CPU-heavy operations on large buffers, for exports and digests. An implementation returns the result directly for a
 * small input, and a promise if it offloads the work.
 */
import { createHash } from 'node:crypto';
import type { Timers } from '../../base/ports.ts';
import { runTask } from '../../bulk/tasks.ts';
import type { WorkerPool } from '../../bulk/worker-pool.ts';

/** Inputs larger than this are copied or hashed over several event-loop turns rather than in one step. */
const SINGLE_STEP_BYTES_MAX: number = 1024 * 1024;
/** The number of bytes processed per event-loop turn. Hashing them takes about a millisecond, and copying them less. */
const SLICE_BYTES: number = 512 * 1024;

export interface BulkWork {
  /** Encodes packed rows as NDJSON. Takes ownership of `rows`. */
  encodeRows(rows: Uint8Array<ArrayBuffer>): Uint8Array | Promise<Uint8Array>;
  /** Returns the SHA-256 of `bytes`. The caller must not modify them until the result is available. */
  sha256(bytes: Uint8Array): Uint8Array | Promise<Uint8Array>;
}

/**
 * Implements `BulkWork` for exports and digests with a worker pool. Small inputs are processed inline and large ones in
 * a worker thread. Very large inputs are copied or hashed over several event-loop turns.
 */
export function poolWork(workers: WorkerPool, timers: Timers): BulkWork {
  return {
    encodeRows(rows) {
      if (workers.shouldOffload('encodeRows', rows.length)) return workers.run('encodeRows', rows);
      workers.countInline();
      return runTask('encodeRows', rows);
    },
    sha256(bytes) {
      // A worker thread is given a copy, because the caller still needs its buffer. Hashing in slices is a series of
      // short tasks, which the pool leaves to this thread when it is short of memory.
      const isOffloaded = workers.shouldOffload('sha256', Math.min(bytes.length, SINGLE_STEP_BYTES_MAX));
      if (!isOffloaded) workers.countInline();
      if (bytes.length > SINGLE_STEP_BYTES_MAX) {
        if (!isOffloaded) return slicedSha256(bytes, timers);
        return slicedCopy(bytes, timers).then((copy) => workers.run('sha256', copy));
      }
      return isOffloaded ? workers.run('sha256', new Uint8Array(bytes)) : runTask('sha256', bytes);
    },
  };
}

/**
 * Hashes or copies a very large buffer in slices, one per event-loop turn, so that other requests are not blocked. The
 * buffer must not change until the work is done.
 */
async function slicedSha256(bytes: Uint8Array, timers: Timers): Promise<Uint8Array> {
  const hash = createHash('sha256');
  await inSlices(bytes, timers, (slice) => hash.update(slice));
  return new Uint8Array(hash.digest());
}

async function slicedCopy(bytes: Uint8Array, timers: Timers): Promise<Uint8Array<ArrayBuffer>> {
  const copy = new Uint8Array(bytes.length);
  await inSlices(bytes, timers, (slice, at) => copy.set(slice, at));
  return copy;
}

/** Calls `work` with each slice of `bytes` and its offset, one slice per event-loop turn. */
function inSlices(bytes: Uint8Array, timers: Timers, work: (slice: Uint8Array, at: number) => void): Promise<void> {
  let at = 0;
  return new Promise((resolve) => {
    const next = (): void => {
      work(bytes.subarray(at, at + SLICE_BYTES), at);
      at += SLICE_BYTES;
      if (at < bytes.length) timers.atTurnEnd(next);
      else resolve();
    };
    next();
  });
}
