/**
 * Reads and validates the fields of one JSON line of a history. Any invalid field throws, because skipping unrecognized
 * input could hide a violation.
 */

import { toDecimal } from './decimal.ts';
import type { Value } from './operation.ts';

export type Fields = Readonly<Record<string, unknown>>;

/** A format error in one line of a history. The history reader adds the file name and line number. */
export class LineError extends Error {
  override readonly name = 'LineError';
}

export function asFields(json: unknown, what: string): Fields {
  if (typeof json === 'object' && json !== null && !Array.isArray(json)) return json as Fields;
  throw new LineError(`${what} must be an object`);
}

export function textField(fields: Fields, name: string): string {
  const field = fields[name];
  if (typeof field === 'string') return field;
  throw invalidField(fields, name, 'a string');
}

/** Reads a field that is a string, or null for a key that does not exist. */
export function valueField(fields: Fields, name: string): Value {
  const field = fields[name];
  if (typeof field === 'string' || field === null) return field;
  throw invalidField(fields, name, 'a string or null');
}

export function flagField(fields: Fields, name: string): boolean {
  const field = fields[name];
  if (typeof field === 'boolean') return field;
  throw invalidField(fields, name, 'true or false');
}

/** Reads a field that is a safe integer. */
export function integerField(fields: Fields, name: string): number {
  const field = fields[name];
  if (Number.isSafeInteger(field)) return field as number;
  throw invalidField(fields, name, 'an integer below 2^53');
}

/** Reads a field that is a non-negative duration in nanoseconds. */
export function durationField(fields: Fields, name: string): number {
  const field = fields[name];
  if (typeof field === 'number' && Number.isFinite(field) && field >= 0) return field;
  throw invalidField(fields, name, 'a non-negative number of nanoseconds');
}

/**
 * Reads a version or fencing token, given as a non-negative integer or a string of digits, and returns it as a decimal
 * string.
 */
export function decimalField(fields: Fields, name: string): string {
  const digits = toDecimal(fields[name]);
  if (digits !== undefined) return digits;
  throw invalidField(fields, name, 'an integer below 2^53, or a string of decimal digits');
}

/** Reads a signed integer, given as a JSON number or a string, and returns it as a canonical decimal string. */
export function signedField(fields: Fields, name: string): string {
  const field = fields[name];
  const text = typeof field === 'number' && Number.isSafeInteger(field) ? String(field) : field;
  if (typeof text === 'string' && /^-?[0-9]{1,20}$/.test(text)) return String(BigInt(text));
  throw invalidField(fields, name, 'an integer or a string of decimal digits');
}

export function listField(fields: Fields, name: string): readonly string[] {
  const field = fields[name];
  if (Array.isArray(field) && field.every((element) => typeof element === 'string')) return field as string[];
  throw invalidField(fields, name, 'a list of strings');
}

/** Reads an optional field with `read`. Returns undefined if the field is missing. */
export function optional<T>(read: (fields: Fields, name: string) => T, fields: Fields, name: string): T | undefined {
  return fields[name] === undefined ? undefined : read(fields, name);
}

function invalidField(fields: Fields, name: string, expected: string): LineError {
  const field = fields[name];
  if (field === undefined) return new LineError(`"${name}" is missing; it must be ${expected}`);
  return new LineError(`"${name}" is ${JSON.stringify(field)}; it must be ${expected}`);
}
