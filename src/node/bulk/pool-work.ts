/**
 * Implements `BulkWork` for exports and digests with a worker pool. Small inputs are processed inline and large ones in
 * a worker thread. Very large inputs are copied or hashed over several event-loop turns.
 */
import type { Timers } from '../../base/ports.ts';
import { runTask } from '../../bulk/tasks.ts';
import type { WorkerPool } from '../../bulk/worker-pool.ts';
import type { BulkWork } from './bulk-work.ts';
import { slicedCopy, slicedSha256 } from './slices.ts';

/** Inputs larger than this are copied or hashed over several event-loop turns rather than in one step. */
const SINGLE_STEP_BYTES_MAX: number = 1024 * 1024;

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
