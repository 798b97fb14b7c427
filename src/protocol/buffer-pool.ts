/**
 * A pool of buffers for sending frames and for reassembling them. A connection borrows a send buffer only while it has
 * data to send, so busy connections reuse a few buffers that stay in the CPU cache. A new large buffer would also cost
 * a page fault for every 4 KiB. Buffer sizes are powers of two, and the pool retains a bounded number of each size.
 */
import { assert } from '../base/assert.ts';
import { viewOf } from '../base/bytes.ts';

/**
 * The sizes of the smallest and the largest pooled buffer. Every connection that gets a reply holds a buffer until the
 * turn ends, so the pool must retain thousands of the smallest.
 */
export const POOLED_BYTES_MIN = 512;
const POOLED_BYTES_MAX: number = 1024 * 1024;
/** The size of the buffer for the largest transaction. */
const REUSED_BYTES_MAX: number = 8 * 1024 * 1024;
/** The maximum total bytes of free buffers that the pool retains for each buffer size. */
const FREE_BYTES_MAX: number = 1024 * 1024;
/**
 * The number of free buffers of one size that the pool retains even beyond `FREE_BYTES_MAX`: one for a request, and one
 * for each backup's copy of it.
 */
const FREE_BUFFERS_MIN = 3;

const SMALLEST_SHIFT: number = Math.log2(POOLED_BYTES_MIN);
const freeBuffers: Uint8Array[][] = [];
for (let bytes = POOLED_BYTES_MIN; bytes <= POOLED_BYTES_MAX; bytes *= 2) freeBuffers.push([]);
/** The latest larger buffers. They are reused until the garbage collector frees them, so they reserve no memory. */
const largeBuffers: WeakRef<Uint8Array>[] = [];
const views: WeakMap<Uint8Array, DataView> = new WeakMap();

function sizeClass(bytes: number): number {
  return 31 - Math.clz32(bytes) - SMALLEST_SHIFT;
}

/** Returns a buffer of at least `bytes` bytes whose length is a power of two. The buffer may contain old data. */
export function takeBuffer(bytes: number): Uint8Array {
  let size = POOLED_BYTES_MIN;
  while (size < bytes) size *= 2;
  return (size > POOLED_BYTES_MAX ? takeLarge(size) : freeBuffers[sizeClass(size)]?.pop()) ?? new Uint8Array(size);
}

function takeLarge(size: number): Uint8Array | undefined {
  const index = largeBuffers.findIndex((buffer) => buffer.deref()?.length === size);
  return index < 0 ? undefined : largeBuffers.splice(index, 1)[0]?.deref();
}

function returnLarge(buffer: Uint8Array): void {
  if (buffer.length > REUSED_BYTES_MAX) return;
  if (largeBuffers.push(new WeakRef(buffer)) > FREE_BUFFERS_MIN) largeBuffers.shift();
}

/** Returns a view of a buffer from `takeBuffer`. The view of a pooled buffer is created only once. */
export function viewOfBuffer(buffer: Uint8Array): DataView {
  const known = views.get(buffer);
  if (known !== undefined) return known;
  const view = viewOf(buffer);
  if (buffer.length <= POOLED_BYTES_MAX) views.set(buffer, view);
  return view;
}

/** Returns a buffer from `takeBuffer` to the pool. The caller must not use the buffer afterwards. */
export function returnBuffer(buffer: Uint8Array): void {
  const { length } = buffer;
  assert(
    length >= POOLED_BYTES_MIN && (length & (length - 1)) === 0,
    'buffer pool: a returned buffer must come from takeBuffer',
  );
  if (length > POOLED_BYTES_MAX) return returnLarge(buffer);
  const same = freeBuffers[sizeClass(length)] as Uint8Array[];
  if (same.length < FREE_BUFFERS_MIN || same.length * length < FREE_BYTES_MAX) same.push(buffer);
}
