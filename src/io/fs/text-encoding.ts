/** Detects whether a text file is UTF-8 or UTF-16, which PowerShell's `>` and some Windows editors produce. */

export type TextEncodingName = 'utf-8' | 'utf-16le' | 'utf-16be';

/**
 * Detects the encoding from the byte order mark. Without one, uses the position of the first zero byte, because JSON
 * starts with an ASCII character (RFC 4627 §3).
 */
export function encodingOfJson([first, second]: Uint8Array): TextEncodingName {
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return 'utf-16le';
  return (first === 0xfe && second === 0xff) || (first === 0 && second !== 0) ? 'utf-16be' : 'utf-8';
}
