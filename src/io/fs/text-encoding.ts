/** Text files are in UTF-8, or in UTF-16 as Windows saves them (`>` in PowerShell, "Unicode" in editors). */

export type TextEncodingName = 'utf-8' | 'utf-16le' | 'utf-16be';

/**
 * By the byte order mark, which decoders leave out. Without one by where the first zero stands, for JSON begins with a
 * character of ASCII (RFC 4627 §3).
 */
export function encodingOfJson([first, second]: Uint8Array): TextEncodingName {
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return 'utf-16le';
  return (first === 0xfe && second === 0xff) || (first === 0 && second !== 0) ? 'utf-16be' : 'utf-8';
}
