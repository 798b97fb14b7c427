/** Converts keys to and from the text of an input field, and splits them for display. */
import { printable, RAW_BYTE_BASE } from '../../base/printable.ts';
import { bytesToText, percentEncode, textToBytes } from '../shared/bytes.ts';

export const DELIMITER = '/';
/** A node accepts 16 KiB of request line and headers. This leaves space for a cursor and the browser's headers. */
const ENCODED_LENGTH_MAX = 11_000;
const SHOWN_LENGTH_MAX = 200;
const NAMED: Readonly<Record<string, string>> = { '\\': '\\', n: '\n', r: '\r', t: '\t' };

/** Writes a key with escape sequences, so that an input field can hold any bytes. `parseKey` is the inverse. */
export function escapeKey(key: string): string {
  // `printable` writes the character U+0085 and the invalid byte 0x85 alike.
  return key
    .split(/([\u0080-\u009f])/)
    .map((part, index) => (index % 2 === 0 ? printable(part, 'exact') : `\\u00${part.charCodeAt(0).toString(16)}`))
    .join('');
}

/** Resolves the escape sequences `\\`, `\n`, `\r`, `\t`, `\xNN` and `\uNNNN`. Any other backslash is literal. */
export function parseKey(typed: string): string {
  const text = typed.replace(/\\([\\nrt]|x[\da-fA-F]{2}|u[\da-fA-F]{4})/g, (_, sequence: string) => {
    const code = Number.parseInt(sequence.slice(1), 16);
    return NAMED[sequence] ?? String.fromCharCode(sequence[0] === 'x' && code >= 0x80 ? RAW_BYTE_BASE + code : code);
  });
  return bytesToText(textToBytes(text));
}

export function fitsInUrl(key: string): boolean {
  return key.length <= ENCODED_LENGTH_MAX && percentEncode(key).length <= ENCODED_LENGTH_MAX;
}

/** Replaces the middle of a long key with an ellipsis, because keys often differ only at one end. */
export function shortenKey(key: string): string {
  if (key.length <= SHOWN_LENGTH_MAX) return key;
  const characters = [...key];
  if (characters.length <= SHOWN_LENGTH_MAX) return key;
  return `${characters.slice(0, SHOWN_LENGTH_MAX / 2).join('')}…${characters.slice(-SHOWN_LENGTH_MAX / 4).join('')}`;
}

/** @example folderOf('a/b/c') === 'a/b/' */
export function folderOf(key: string): string {
  return key.slice(0, key.lastIndexOf(DELIMITER) + 1);
}
