/**
 * A DataView of the bytes that a node is decoding. A view reads a number with one load instead of one for each byte,
 * but is costly to create. The chunks from all sockets start at the same address, so one view serves nearly all of
 * them.
 */

let lastBytes: Uint8Array = new Uint8Array(0);
let lastBuffer: ArrayBufferLike = lastBytes.buffer;
let lastOffset = 0;
let view: DataView = new DataView(lastBuffer);

/**
 * Returns a view that starts where `bytes` starts. It may extend beyond their end, so the caller checks its offsets.
 */
export function sharedViewOf(bytes: Uint8Array): DataView {
  return bytes === lastBytes ? view : replaceView(bytes);
}

function replaceView(bytes: Uint8Array): DataView {
  const { buffer, byteOffset } = bytes;
  if (buffer !== lastBuffer || byteOffset !== lastOffset) view = new DataView(buffer, byteOffset);
  lastBytes = bytes;
  lastBuffer = buffer;
  lastOffset = byteOffset;
  return view;
}
