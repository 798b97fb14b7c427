/**
 * Represents one JSON string in an NDJSON line by its byte offsets, and unescapes it. Instances are reused for every
 * line, so that parsing allocates no object per line.
 */

const BACKSLASH = 0x5c;
const LETTER_U = 0x75;

/**
 * Maps the character after a backslash to the byte that the JSON escape denotes, or to 0 if there is no such
 * one-character escape.
 */
export const UNESCAPED: Uint8Array = new Uint8Array(256);
for (const [letter, character] of ['""', '\\\\', '//', 'b\b', 'f\f', 'n\n', 'r\r', 't\t'] as const) {
  UNESCAPED[(letter as string).charCodeAt(0)] = (character as string).charCodeAt(0);
}

export class JsonString {
  /** True if the field has appeared in the current line. */
  isPresent = false;
  /** True if the string is base64-encoded (`key64` or `value64`). */
  base64 = false;
  escaped = false;
  source: Uint8Array = new Uint8Array(0);
  start = 0;
  end = 0;
  #scratch: Uint8Array = new Uint8Array(0);

  set(source: Uint8Array, start: number, end: number, escaped: boolean): void {
    this.source = source;
    this.start = start;
    this.end = end;
    this.escaped = escaped;
  }

  /**
   * Decodes the string's escape sequences to UTF-8. Returns false if it contains an unpaired surrogate, which UTF-8
   * cannot encode.
   */
  unescape(): boolean {
    if (!this.escaped) return true;
    const { source, end } = this;
    // The unescaped string is never longer than the escaped one.
    if (this.#scratch.length < end - this.start) this.#scratch = new Uint8Array((end - this.start) * 2);
    const target = this.#scratch;
    let to = 0;
    for (let at = this.start; at < end;) {
      const byte = source[at] as number;
      if (byte !== BACKSLASH) {
        target[to++] = byte;
        at += 1;
      } else if (source[at + 1] !== LETTER_U) {
        target[to++] = UNESCAPED[source[at + 1] as number] as number;
        at += 2;
      } else {
        const code = codePointAt(source, at, end);
        if (code < 0) return false;
        to = writeUtf8(code, target, to);
        at += code > 0xffff ? 12 : 6;
      }
    }
    this.set(target, 0, to, false);
    return true;
  }
}

/** Returns the code point of the `\uXXXX` escape or surrogate pair at offset `at`, or −1 for an unpaired surrogate. */
function codePointAt(source: Uint8Array, at: number, end: number): number {
  const unit = hexUnit(source, at + 2);
  if (unit < 0xd800 || unit > 0xdfff) return unit;
  if (unit > 0xdbff || at + 12 > end || source[at + 6] !== BACKSLASH || source[at + 7] !== LETTER_U) return -1;
  const low = hexUnit(source, at + 8);
  if (low < 0xdc00 || low > 0xdfff) return -1;
  return 0x10000 + ((unit - 0xd800) << 10) + (low - 0xdc00);
}

/** Parses four hexadecimal digits at offset `at`. Returns −1 if any of them is invalid. */
export function hexUnit(source: Uint8Array, at: number): number {
  let unit = 0;
  for (let index = at; index < at + 4; index += 1) {
    const digit = hexDigit(source[index] as number);
    if (digit < 0) return -1;
    unit = (unit << 4) | digit;
  }
  return unit;
}

function hexDigit(byte: number): number {
  if (byte >= 0x30 && byte <= 0x39) return byte - 0x30;
  const lower = byte | 0x20;
  return lower >= 0x61 && lower <= 0x66 ? lower - 0x61 + 10 : -1;
}

function writeUtf8(code: number, target: Uint8Array, at: number): number {
  if (code < 0x80) {
    target[at] = code;
    return at + 1;
  }
  if (code < 0x800) {
    target[at] = 0xc0 | (code >> 6);
    target[at + 1] = 0x80 | (code & 63);
    return at + 2;
  }
  if (code < 0x10000) {
    target[at] = 0xe0 | (code >> 12);
    target[at + 1] = 0x80 | ((code >> 6) & 63);
    target[at + 2] = 0x80 | (code & 63);
    return at + 3;
  }
  target[at] = 0xf0 | (code >> 18);
  target[at + 1] = 0x80 | ((code >> 12) & 63);
  target[at + 2] = 0x80 | ((code >> 6) & 63);
  target[at + 3] = 0x80 | (code & 63);
  return at + 4;
}
