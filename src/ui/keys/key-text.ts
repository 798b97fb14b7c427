/** Converts keys to and from the text of an input field, and splits them for display. */
import { RAW_BYTE_BASE } from '../../base/printable.ts';
import { bytesToText, percentEncode, textToBytes } from '../shared/bytes.ts';
import { escapeText } from '../shared/escape.ts';

export const DELIMITER = '/';
/** A node accepts 16 KiB of request line and headers. This leaves space for a cursor and the browser's headers. */
const ENCODED_LENGTH_MAX = 11_000;
const SHOWN_LENGTH_MAX = 200;
const NAMED: Readonly<Record<string, { readonly text: string; readonly meaning: string }>> = {
  '\\\\': { text: '\\', meaning: 'one backslash' },
  '\\n': { text: '\n', meaning: 'a line feed' },
  '\\r': { text: '\r', meaning: 'a carriage return' },
  '\\t': { text: '\t', meaning: 'a tab' },
};
const ESCAPE = /\\(?:[\\nrt]|x[\da-fA-F]{2}|u[\da-fA-F]{4}|u\{(?:10|[\da-fA-F])?[\da-fA-F]{1,4}\})/g;

/** Writes a key with escape sequences, so that an input field can hold any bytes. `parseKey` is the inverse. */
export function escapeKey(key: string): string {
  return escapeText(key);
}

/** Resolves the escape sequences `\\`, `\n`, `\r`, `\t`, `\xNN`, `\uNNNN` and `\u{NNNNN}`. Any other backslash is literal. */
export function parseKey(typed: string): string {
  const text = typed.replace(ESCAPE, (sequence) => {
    const code = Number.parseInt(digitsOf(sequence), 16);
    const isRawByte = sequence[1] === 'x' && code >= 0x80;
    return NAMED[sequence]?.text ?? String.fromCodePoint(isRawByte ? RAW_BYTE_BASE + code : code);
  });
  return bytesToText(textToBytes(text));
}

/** Explains each distinct escape sequence that `parseKey` resolves in `typed`. */
export function describeEscapes(typed: string): string[] {
  return [...new Set(typed.match(ESCAPE))].map((sequence) => {
    const digits = digitsOf(sequence).toUpperCase();
    const numbered = sequence[1] === 'x' ? `the byte 0x${digits}` : `the character U+${digits.padStart(4, '0')}`;
    return `${sequence} stands for ${NAMED[sequence]?.meaning ?? numbered}`;
  });
}

function digitsOf(sequence: string): string {
  return sequence.slice(2).replace(/[{}]/g, '');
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
