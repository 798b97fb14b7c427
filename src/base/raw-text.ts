/** Converts between bytes that may not be valid UTF-8, strings that `printable` can show exactly, and typed escapes. */
import { RAW_BYTE_BASE } from './printable.ts';

const decoder = new TextDecoder('utf-8', { ignoreBOM: true });
const encoder = new TextEncoder();
const RAW_BYTE = /([\udc80-\udcff])/u;
const NAMED: Readonly<Record<string, string>> = { '\\\\': '\\', '\\n': '\n', '\\r': '\r', '\\t': '\t' };

/** Matches the escape sequences `\\`, `\n`, `\r`, `\t`, `\xNN`, `\uNNNN` and `\u{NNNNN}`. */
export const ESCAPE: RegExp = /\\(?:[\\nrt]|x[\da-fA-F]{2}|u[\da-fA-F]{4}|u\{(?:10|[\da-fA-F])?[\da-fA-F]{1,4}\})/g;

/** Decodes any bytes without loss. A byte that is not part of valid UTF-8 becomes a lone surrogate. */
export function bytesToText(bytes: Uint8Array): string {
  let text = '';
  let start = 0;
  for (let at = 0; at < bytes.length;) {
    const length = sequenceLength(bytes, at);
    if (length > 0) {
      at += length;
      continue;
    }
    if (at > start) text += decoder.decode(bytes.subarray(start, at));
    text += String.fromCharCode(RAW_BYTE_BASE + (bytes[at] as number));
    at += 1;
    start = at;
  }
  return text + decoder.decode(bytes.subarray(start));
}

/** The inverse of `bytesToText`. */
export function textToBytes(text: string): Uint8Array<ArrayBuffer> {
  const parts = text.split(RAW_BYTE);
  if (parts.length === 1) return encoder.encode(text);
  return Uint8Array.from(
    parts.flatMap((part, index) => (index % 2 === 0 ? [...encoder.encode(part)] : part.charCodeAt(0) - RAW_BYTE_BASE)),
  );
}

/**
 * Resolves the escape sequences in text that a user has typed, where `\xNN` is one byte. Any other backslash is literal.
 * @example resolveEscapes(String.raw`\xc3\xa9\n`) === 'é\n'
 */
export function resolveEscapes(typed: string): string {
  const text = typed.replace(ESCAPE, (sequence) => {
    const code = Number.parseInt(escapeDigits(sequence), 16);
    const isRawByte = sequence[1] === 'x' && code >= 0x80;
    return NAMED[sequence] ?? String.fromCodePoint(isRawByte ? RAW_BYTE_BASE + code : code);
  });
  return bytesToText(textToBytes(text));
}

/** Returns the hex digits of an escape sequence, or an empty string if it has none. */
export function escapeDigits(sequence: string): string {
  return sequence.slice(2).replace(/[{}]/g, '');
}

/**
 * Returns the length of the UTF-8 sequence at `at`, or 0 if it is invalid. A strict decoder would throw for every invalid
 * byte, which is too slow for a primary that searches binary keys.
 */
function sequenceLength(bytes: Uint8Array, at: number): number {
  const first = bytes[at] as number;
  if (first < 0x80) return 1;
  if (first < 0xc2 || first > 0xf4) return 0;
  // These limits exclude overlong forms, surrogates and code points above U+10FFFF.
  const second = bytes[at + 1] ?? 0;
  if (second < (first === 0xe0 ? 0xa0 : first === 0xf0 ? 0x90 : 0x80)) return 0;
  if (second > (first === 0xed ? 0x9f : first === 0xf4 ? 0x8f : 0xbf)) return 0;
  const length = first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
  for (let next = 2; next < length; next += 1) if (((bytes[at + next] ?? 0) & 0xc0) !== 0x80) return 0;
  return length;
}
