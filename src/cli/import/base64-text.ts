/** Decodes base64 fields, and recognises values that were probably meant to be decoded. */
import { isUtf8 } from 'node:buffer';
import { InputError } from './input-error.ts';

/** The minimum length at which unpadded text is taken for base64. Shorter ordinary words are too often valid base64. */
const UNPADDED_LENGTH_MIN = 12;

function parseBase64(text: string): Buffer | null {
  const bytes = Buffer.from(text, 'base64');
  return bytes.toString('base64') === text ? bytes : null;
}

/**
 * Decodes a base64 field. `subject` names the field in the error message.
 * @throws InputError unless `text` is canonical base64.
 */
export function decodeBase64(text: unknown, subject: string, line: number): Buffer {
  const bytes = typeof text === 'string' ? parseBase64(text) : null;
  if (bytes !== null) return bytes;
  throw new InputError(line, `${subject} is not valid base64 (A-Z a-z 0-9 + /, padded with =)`);
}

/** Collects the values of an input to find out whether all of them are base64 of readable text. */
export class Base64Evidence {
  #isRefuted = false;
  #isPadded = false;
  #length = 0;

  add(value: string): void {
    if (this.#isRefuted) return;
    const bytes = parseBase64(value);
    this.#isRefuted = bytes === null || !isUtf8(bytes) || /[^\P{Cc}\t\r\n]/u.test(bytes.toString());
    this.#isPadded ||= value.endsWith('=');
    this.#length += value.length;
  }

  get isConvincing(): boolean {
    return !this.#isRefuted && (this.#isPadded || this.#length >= UNPADDED_LENGTH_MIN);
  }
}
