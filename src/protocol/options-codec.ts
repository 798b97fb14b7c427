/**
 * Encodes and decodes OPTS, with which a node announces to another node the options that they must agree on. The body
 * is a JSON object whose values are short ASCII strings. A receiver ignores the fields that it does not know.
 */
import type { FrameWriter } from './frame-writer.ts';

/** Maps the name of an option, without dashes in front, to its value or to a fingerprint of its value. */
export type AnnouncedOptions = Readonly<Record<string, string>>;

const BODY_BYTES_MAX = 4096;
const VALUE_FORM = /^[ -~]{1,64}$/;

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export function encodeOptions(writer: FrameWriter, options: AnnouncedOptions): void {
  const bytes = encoder.encode(JSON.stringify(options));
  writer.bytes(bytes, 0, bytes.length);
}

/** Decodes the body of an OPTS frame. Returns null if it is malformed. */
export function decodeOptions(body: Uint8Array): AnnouncedOptions | null {
  if (body.length > BODY_BYTES_MAX) return null;
  let options: unknown;
  try {
    options = JSON.parse(decoder.decode(body));
  } catch {
    return null;
  }
  if (typeof options !== 'object' || options === null || Array.isArray(options)) return null;
  const isValid = Object.values(options).every((value) => typeof value === 'string' && VALUE_FORM.test(value));
  return isValid ? (options as AnnouncedOptions) : null;
}
