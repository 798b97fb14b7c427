/**
 * The CRC-32 checksum used by zlib, gzip and PNG (ISO-HDLC, reflected polynomial 0x04C11DB7). It is implemented here
 * because its callers must not depend on Node.js modules. A simple byte-wise table is fast enough for the kilobytes of
 * control-plane data that it checks.
 */

const POLYNOMIAL_REFLECTED = 0xedb88320;

const table: Uint32Array = new Uint32Array(256);
for (let byte = 0; byte < 256; byte += 1) {
  let rest = byte;
  for (let bit = 0; bit < 8; bit += 1) rest = rest & 1 ? (rest >>> 1) ^ POLYNOMIAL_REFLECTED : rest >>> 1;
  table[byte] = rest;
}

/** Returns the CRC-32 of `bytes[start, end)`. To continue a checksum, pass that of the preceding bytes as `before`. */
export function crc32(bytes: Uint8Array, start = 0, end: number = bytes.length, before = 0): number {
  let rest = ~before;
  for (let at = start; at < end; at += 1) {
    rest = (rest >>> 8) ^ (table[(rest ^ (bytes[at] as number)) & 0xff] as number);
  }
  return ~rest >>> 0;
}
