/**
 * Generates the load generator's values. Each value is unique within a run, so a read identifies the write that it
 * observed. Values are padded to the requested size.
 *
 *     1a.3f~~~~~~~~~~~      writer in base 36, a dot, a counter in base 36, padded with ~
 */
import { createHash } from 'node:crypto';

const BASE = 36;
const FILL = '~';
/**
 * Generated values are guaranteed to be unique only if they have at least this many bytes, because each must hold the
 * ID of the request loop that wrote it and a sequence number.
 */
export const UNIQUE_VALUE_BYTES = 16;

const IDENTITY = /^[0-9a-z]+\.[0-9a-z]+$/;
const INTEGER = /^-?[0-9]{1,20}$/;

export class Values {
  readonly #prefix: string;
  readonly #bytes: number;
  readonly #filling: string;
  #count = 0;

  /**
   * `writer` is an ID that goes into every generated value, and must be unique in the run. If `bytes` is below
   * `UNIQUE_VALUE_BYTES`, values are truncated and may repeat.
   */
  constructor(writer: number, bytes: number) {
    this.#prefix = `${writer.toString(BASE)}.`;
    this.#bytes = bytes;
    this.#filling = FILL.repeat(bytes);
  }

  next(): string {
    this.#count += 1;
    const identity = this.#prefix + this.#count.toString(BASE);
    if (identity.length >= this.#bytes) return identity.slice(0, this.#bytes);
    return identity + this.#filling.slice(identity.length);
  }
}

/**
 * Shortens a value for the history file, to a form that needs no JSON escaping. A value from this generator is cut to
 * its unique prefix, an integer stays unchanged, and anything else, such as a corrupted value, is hashed.
 */
export function inHistory(value: string, bytes: number): string {
  if (value.length === bytes) {
    const end = value.indexOf(FILL);
    const identity = end < 0 ? value : value.slice(0, end);
    if (IDENTITY.test(identity) && value.endsWith(FILL.repeat(bytes - identity.length))) return identity;
  }
  if (INTEGER.test(value)) return value;
  return `sha256:${createHash('sha256').update(value).digest('hex')}`;
}
