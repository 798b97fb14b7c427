/**
 * Converts between bytes and the strings in which the dashboard holds keys. A byte that is not part of valid UTF-8
 * becomes a lone surrogate, as on the command line, so every key has exactly one string and `printable` can show it.
 */
import { bytesToText, textToBytes } from '../../base/raw-text.ts';

export { bytesToText, textToBytes };

const strict = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const encoder = new TextEncoder();
const UNRESERVED = /[\w./:~-]/;

/** Returns the text that `bytes` encode, or null if they are not valid UTF-8. */
export function decodeUtf8(bytes: Uint8Array): string | null {
  try {
    return strict.decode(bytes);
  } catch {
    return null;
  }
}

/** Returns the key of a JSON document, which has either `key` or, if the key is not valid UTF-8, `key64`. */
export function keyOf({ key, key64 = '' }: { readonly key?: string; readonly key64?: string }): string {
  return key ?? bytesToText(decodeBase64(key64));
}

export function decodeBase64(base64: string): Uint8Array {
  return latin1ToBytes(atob(base64));
}

/** Encodes the value of a query parameter. Unlike `encodeURIComponent`, it accepts bytes that are not valid UTF-8. */
export function percentEncode(text: string): string {
  return Array.from(textToBytes(text), (byte) => {
    const character = String.fromCharCode(byte);
    return UNRESERVED.test(character) ? character : `%${byte.toString(16).toUpperCase().padStart(2, '0')}`;
  }).join('');
}

/** Decodes the value of a query parameter. A percent sign that starts no escape sequence is kept. */
export function percentDecode(encoded: string): string {
  const latin1 = Array.from(encoder.encode(encoded), (byte) => String.fromCharCode(byte)).join('');
  const decoded = latin1.replace(/%([0-9a-f]{2})/gi, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)));
  return bytesToText(latin1ToBytes(decoded));
}

function latin1ToBytes(latin1: string): Uint8Array {
  return Uint8Array.from(latin1, (character) => character.charCodeAt(0));
}
