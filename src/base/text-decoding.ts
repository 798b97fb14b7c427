/**
 * Turns the files and documents that users write into text. The build inlines `getBOMEncoding`, because the client
 * reads its PEM files with this module, which therefore must not import other modules of keyval.
 */
import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js';

export interface Decoder {
  readonly encoding: string;
  decode(bytes?: Uint8Array, options?: { readonly stream?: boolean }): string;
}

type DecoderClass = new (encoding: string, options: { readonly fatal: boolean }) => Decoder;

/** Reports bytes that are not text. Its message is a predicate, such as "is not valid UTF-8", and names the fix. */
export class EncodingError extends Error {}

/**
 * Returns a strict decoder for the input that starts with `head`. A byte order mark takes precedence over `requested`.
 * Node.js decodes only UTF-8 and UTF-16 correctly, so other encodings need the `Class` of `@exodus/bytes/encoding.js`.
 */
export function createDecoder(head: Uint8Array, requested = 'utf-8', Class: DecoderClass = TextDecoder): Decoder {
  return new Class(getBOMEncoding(head) ?? requested, { fatal: true });
}

/**
 * Decodes a complete input and strips its byte order mark.
 * @throws EncodingError if the bytes are invalid in the decoder's encoding, or if the text contains a NUL character.
 */
export function decodeText(bytes: Uint8Array, decoder: Decoder = createDecoder(bytes)): string {
  let text: string;
  try {
    text = decoder.decode(bytes);
  } catch (cause) {
    throw new EncodingError(`is not valid ${decoder.encoding.toUpperCase()}; save it as UTF-8`, { cause });
  }
  if (!text.includes('\0')) return text;
  throw new EncodingError(
    'contains a NUL character, so it may be UTF-16 without a byte order mark, or UTF-32; save it as UTF-8',
  );
}
