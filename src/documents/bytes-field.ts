/** Encodes keys and values, which may be any bytes, as JSON. */
import { isUtf8 } from 'node:buffer';

/**
 * Encodes bytes as a JSON field in the format of `keyval export`: text under `name` if they are valid UTF-8, otherwise
 * base64 under `name` with the suffix `64`.
 */
export function bytesField(name: string, bytes: Uint8Array): Record<string, string> {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  return isUtf8(buffer) ? { [name]: buffer.toString() } : { [`${name}64`]: buffer.toString('base64') };
}
