/**
 * Lets operands such as `-5`, `-0.5` and `-1e3` pass through yargs, which would take them for options. No option starts
 * with a digit, so they are masked before parsing and restored afterwards.
 */
import type { RawValues } from './values.ts';

/** The operating system cannot pass NUL in an argument, so the mask never collides with real input. */
const MASK = '\0';
const NEGATIVE_NUMBER = /^-\.?\d/;

export function maskNegativeNumbers(args: readonly string[]): string[] {
  return args.map((arg) => (NEGATIVE_NUMBER.test(arg) ? `${MASK}${arg}` : arg));
}

/** Removes the mask that `maskNegativeNumbers` added from all operands and option values. */
export function unmaskNegativeNumbers(raw: RawValues): RawValues {
  return Object.fromEntries(Object.entries(raw).map(([name, value]) => [name, unmask(value)])) as RawValues;
}

function unmask(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(unmask);
  return typeof value === 'string' && value.startsWith(MASK) ? value.slice(MASK.length) : value;
}
