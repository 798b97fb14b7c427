/**
 * A restore under a low heap limit, such as `--max-old-space-size=96`. The restore retains about 15 MiB whatever the size of the
 * file, but its many short-lived requests make the V8 of Node.js 24 grow the young generation to 128 MiB. Once the old generation
 * could not absorb the young one, V8 runs a full collection in place of every scavenge, which quadruples the CPU time.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';

const AFFECTED_V8 = '13.6.';
/** Compared with V8's limit for both generations together. */
const SMALL_HEAP_BYTES: number = 512 * 1024 * 1024;

/** Stops the young generation from growing if the heap limit is low. This V8 reads the flag each time, so it can change at run time. */
export function adaptToSmallHeap(): void {
  if (process.versions.v8.startsWith(AFFECTED_V8) && getHeapStatistics().heap_size_limit < SMALL_HEAP_BYTES)
    setFlagsFromString('--semi-space-growth-factor=1');
}
