/**
 * The padding of a Raft log that has moved into a spare file (disk-reserve.ts). Appends overwrite the padding, which is
 * zeros and then a label. The last zeros always include a complete sector, so it also reads as a torn record.
 */

const END: Buffer = Buffer.concat([Buffer.alloc(1024), Buffer.from('keyval padding\n')]);
export const PADDING_BYTES_MIN: number = END.length;

/** Pads `contents`, which must not end with a zero, to at least `size` bytes. */
export function pad(contents: Uint8Array, size: number): Buffer {
  return Buffer.concat([contents, Buffer.alloc(Math.max(0, size - contents.length - END.length)), END]);
}

/** Returns the contents of a file without its padding, if it has any. */
export function unpad(file: Buffer): Buffer {
  if (!file.subarray(-END.length).equals(END)) return file;
  return file.subarray(0, file.subarray(0, -END.length).findLastIndex((byte) => byte !== 0) + 1);
}
