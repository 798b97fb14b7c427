/**
 * Makes untrusted text safe to print to a terminal. It escapes control characters (C0, DEL and C1), line and paragraph
 * separators, direction marks and lone surrogates. Otherwise a key or a name could add lines to a table, send commands
 * to the terminal, or reverse the text that follows it.
 */

/**
 * - `line`: for a message or a table cell. Applying it twice changes nothing.
 * - `lines`: for output that is already laid out. Line feeds and tabs remain. The output of `JSON.stringify` remains valid JSON
 *   with the same value, because every character that it leaves unescaped becomes `\uXXXX`.
 * - `exact`: for keys and values. Backslashes are doubled, so that different texts never look the same.
 */
export type Layout = 'line' | 'lines' | 'exact';

const UNSAFE = String.raw`\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}\p{Cs}`;
const PATTERNS: Readonly<Record<Layout, RegExp>> = {
  line: new RegExp(`[${UNSAFE}]`, 'gu'),
  lines: new RegExp(String.raw`[[${UNSAFE}]--[\n\t]]`, 'gv'),
  exact: new RegExp(String.raw`[${UNSAFE}\\]`, 'gu'),
};
const NAMED: Readonly<Record<string, string>> = { '\\': '\\\\', '\n': '\\n', '\r': '\\r', '\t': '\\t' };

/**
 * In a string, the lone surrogate `RAW_BYTE_BASE + n` represents the byte n (0x80 to 0xff) of input that is not valid
 * UTF-8.
 */
export const RAW_BYTE_BASE = 0xdc00;

/**
 * Returns `text` with every unsafe character written as `\n`, `\x1b` or `\u202e`.
 * @example printable('a\n\u001b[2J') === 'a\\n\\x1b[2J'
 */
export function printable(text: string, layout: Layout = 'line'): string {
  const hexMax = layout === 'exact' ? 0xff : 0x1f;
  return text.replace(PATTERNS[layout], (character) => {
    const code = character.charCodeAt(0);
    const isRawByte = code >= RAW_BYTE_BASE + 0x80 && code <= RAW_BYTE_BASE + 0xff;
    return NAMED[character] ?? (code <= hexMax || isRawByte ? `\\x${hex(code & 0xff, 2)}` : `\\u${hex(code, 4)}`);
  });
}

function hex(code: number, digits: number): string {
  return code.toString(16).padStart(digits, '0');
}
