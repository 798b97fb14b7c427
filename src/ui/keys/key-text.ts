/** Explains the escape sequences in a typed key, and shortens and splits keys for display. */
import { largestOf } from '../../base/arrays.ts';
import { ESCAPE, escapeDigits } from '../../base/raw-text.ts';
import { percentEncode } from '../shared/bytes.ts';

/** Each of these characters ends the name of a folder. */
export const DELIMITERS = '/:';
const AFTER_DELIMITER = new RegExp(`(?<=[${DELIMITERS}])`);
/** A node accepts 16 KiB of request line and headers. This leaves space for a cursor and the browser's headers. */
const ENCODED_LENGTH_MAX = 11_000;
const SHOWN_LENGTH_MAX = 200;
const MEANINGS: Readonly<Record<string, string>> = {
  '\\\\': 'one backslash',
  '\\n': 'a line feed',
  '\\r': 'a carriage return',
  '\\t': 'a tab',
};

/** Explains each distinct escape sequence that `resolveEscapes` resolves in `typed`. */
export function describeEscapes(typed: string): string[] {
  return [...new Set(typed.match(ESCAPE))].map((sequence) => {
    const digits = escapeDigits(sequence).toUpperCase();
    const numbered = sequence[1] === 'x' ? `the byte 0x${digits}` : `the character U+${digits.padStart(4, '0')}`;
    return `${sequence} stands for ${MEANINGS[sequence] ?? numbered}`;
  });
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

/** @example folderOf('a/b:c') === 'a/b:' */
export function folderOf(key: string): string {
  return key.slice(0, largestOf([...DELIMITERS].map((delimiter) => key.lastIndexOf(delimiter) + 1)));
}

/** Returns the names of the folders that contain a key, from the outermost, such as `a/` and `b:` for `a/b:c`. */
export function folderNamesOf(key: string): string[] {
  return folderOf(key).split(AFTER_DELIMITER).filter(Boolean);
}
