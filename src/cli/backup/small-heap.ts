/**
 * Works around a V8 slowdown when a restore runs with a low heap limit, such as `--max-old-space-size=96`. A restore
 * retains about 15 MiB regardless of the file size, but its many short-lived requests make the V8 of Node.js 24 grow
 * the young generation to 128 MiB. Once the old generation is too small to absorb the young one, V8 runs a full
 * collection instead of every scavenge, which quadruples the CPU time.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';

const AFFECTED_V8 = '13.6.';
/** The workaround applies if V8's total heap limit, for both generations together, is below this size. */
const SMALL_HEAP_BYTES: number = 512 * 1024 * 1024;

/**
 * Stops the young generation from growing if the heap limit is low. The affected V8 version rereads the flag each time,
 * so it can be set at run time.
 */
export function adaptToSmallHeap(): void {
  if (process.versions.v8.startsWith(AFFECTED_V8) && getHeapStatistics().heap_size_limit < SMALL_HEAP_BYTES)
    setFlagsFromString('--semi-space-growth-factor=1');
}
