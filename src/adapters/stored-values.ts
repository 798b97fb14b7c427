/**
 * Converts a library's values to the text that an adapter stores. An ordinary string is stored unchanged, as every
 * release expects. An envelope holds what a UTF-8 string cannot: lone surrogates, other types, and a long name.
 */
import { deserialize, serialize } from 'node:v8';
import { KeyvalError } from '../errors.ts';

const ENVELOPE_MARK = '\0keyval:';

interface Envelope {
  readonly name: string | null;
  readonly text?: string;
  /** A value that is not a string, in the format of `v8.serialize` and Base64. */
  readonly clone?: string;
}

/**
 * Returns the text to store. `name` is the library's key if the stored key does not contain all of it.
 * @throws KeyvalError KV_USAGE if the value cannot be cloned, for example because it contains a function.
 */
export function encodeValue(value: unknown, name: string | null): string {
  const isText = typeof value === 'string';
  if (isText && name === null && value.isWellFormed() && !value.startsWith(ENVELOPE_MARK)) return value;
  const envelope: Envelope = isText ? { name, text: value } : { name, clone: cloneOf(value) };
  return ENVELOPE_MARK + JSON.stringify(envelope);
}

function cloneOf(value: unknown): string {
  try {
    return serialize(value).toString('base64');
  } catch (cause) {
    const text = `cannot store the value (${(cause as Error).message}); convert it to a string, or use a serializer`;
    throw new KeyvalError('KV_USAGE', text, { cause });
  }
}

/** Reverses `encodeValue`. Text that is not a valid envelope is returned unchanged. */
export function decodeValue(stored: string): { readonly name: string | null; readonly value: unknown } {
  if (!stored.startsWith(ENVELOPE_MARK)) return { name: null, value: stored };
  try {
    const { name, text, clone } = JSON.parse(stored.slice(ENVELOPE_MARK.length)) as Envelope;
    const value = text ?? deserialize(Buffer.from(clone ?? '', 'base64'));
    return { name: typeof name === 'string' ? name : null, value };
  } catch {
    return { name: null, value: stored };
  }
}
