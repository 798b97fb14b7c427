/**
 * Parses query strings and URL-encoded forms. Values are percent-decoded exactly once, to bytes, and not normalized.
 */
import { parseDurationMs } from '../base/quantities.ts';
import { formatKey } from '../client/input/key-in-errors.ts';
import { usage } from '../errors.ts';

const PERCENT = 0x25;
const BAD_ESCAPE = /%(?![0-9a-f]{2})/i;

/** Returns true if `text` is a value that enables a flag in a query string. */
export function isTrueFlag(text: string | null): boolean {
  return text === '' || text === 'true' || text === '1';
}

/**
 * Percent-decodes a latin1 string (one character per byte) and returns the bytes.
 * @throws KeyvalError KV_USAGE if an escape sequence is invalid.
 */
export function percentDecoded(text: string): Buffer {
  const bytes = Buffer.from(text, 'latin1');
  if (!text.includes('%')) return bytes;
  if (BAD_ESCAPE.test(text)) throw usage('% must be followed by two hexadecimal digits; encode a literal % as %25');
  let length = 0;
  for (let at = 0; at < bytes.length; length += 1) {
    const isEscape = bytes[at] === PERCENT;
    bytes[length] = isEscape ? Number.parseInt(text.slice(at + 1, at + 3), 16) : (bytes[at] as number);
    at += isEscape ? 3 : 1;
  }
  return bytes.subarray(0, length);
}

export function percentEncoded(bytes: Buffer): string {
  return bytes.toString('latin1').replaceAll(/[^\w.~-]/g, (sign) => `%${Buffer.from(sign, 'latin1').toString('hex')}`);
}

/** Parses a revision or fencing token. Returns null unless the text is a positive 64-bit decimal integer. */
export function parseRevision(text: string): bigint | null {
  return /^[1-9]\d{0,19}$/.test(text) && BigInt(text) < 2n ** 64n ? BigInt(text) : null;
}

/**
 * The parameters of a query string or form. Unknown, repeated or invalid parameters throw KV_USAGE; otherwise a
 * misspelled `ttlMs` would silently store a key that never expires.
 */
export class Parameters {
  readonly #values: Map<string, Buffer> = new Map();

  constructor(text: string, known: readonly string[]) {
    for (const [pair] of text.matchAll(/[^&]+/g)) {
      const [name = ''] = pair.split('=', 1);
      if (!known.includes(name))
        throw usage(`unknown parameter ${formatKey(name)}; this request accepts ${known.join(', ') || 'none'}`);
      if (this.#values.has(name)) throw usage(`the parameter ${name} is given twice`);
      this.#values.set(name, percentDecoded(pair.slice(name.length + 1).replaceAll('+', ' ')));
    }
  }

  bytes(name: string): Buffer | undefined {
    return this.#values.get(name);
  }

  text(name: string): string | undefined {
    return this.#values.get(name)?.toString();
  }

  flag(name: string): boolean {
    const text = this.text(name);
    if (text === undefined || text === 'false' || text === '0') return false;
    if (isTrueFlag(text)) return true;
    throw usage(`${name} must be true, false or have no value, got ${formatKey(text)}`);
  }

  integer(name: string, max: number, min: 0 | 1 = 1): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    if (/^(0|[1-9]\d*)$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text);
    throw usage(`${name} must be an integer from ${min} to ${max}, got ${formatKey(text) || 'an empty value'}`);
  }

  durationMs(name: string, min: number, max: number): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const ms = parseDurationMs(text);
    if (ms !== null && ms >= min && ms <= max) return ms;
    throw usage(
      `${name} must be ${min} to ${max} milliseconds, as a number or a duration such as 30s, got ${formatKey(text) || 'an empty value'}`,
    );
  }
}
