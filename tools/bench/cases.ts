/**
 * Defines the cases of the cluster benchmark: an operation and a number of concurrent loops. Each case is compared with
 * a raw echo that transfers the same number of frames and bytes. Echo frames have the same size in both directions, so
 * they use the mean size of the operation's requests and replies.
 */

import { DONE_PAYLOAD, GOT_VALUE, LOCKED_GOT, READ_KEY } from '../../src/protocol/client-codec.ts';
import { FRAME_HEADER_BYTES } from '../../src/protocol/limits.ts';
import { WRITE_KEY } from '../../src/protocol/write.ts';

export const KEY_BYTES = 16;
export const VALUE_BYTES = 64;

export type Operation =
  | 'get'
  | 'put'
  | 'mix'
  | 'lock'
  | 'lock-confirmed'
  | 'lock-value'
  | 'lock-16-keys'
  | 'lock-one-key';

const get = [READ_KEY + KEY_BYTES, GOT_VALUE + VALUE_BYTES];
const put = [WRITE_KEY + KEY_BYTES + VALUE_BYTES, DONE_PAYLOAD];
/** A lock operation has four frames: the acquire request and its reply, and the release request and its reply. */
const lock = [WRITE_KEY + KEY_BYTES, LOCKED_GOT + GOT_VALUE, WRITE_KEY + KEY_BYTES, DONE_PAYLOAD];
/** The grant carries the current value, and the release request carries the new one. */
const lockValue = lock.map((bytes, at) => (at === 1 || at === 2 ? bytes + VALUE_BYTES : bytes));

/** The sizes of each operation's frames in bytes, excluding their headers. */
const frames: Readonly<Record<Operation, readonly number[]>> = {
  get,
  put,
  mix: [...get, ...put],
  lock,
  'lock-confirmed': lock,
  'lock-value': lockValue,
  'lock-16-keys': lock,
  'lock-one-key': lock,
};

export interface Case {
  readonly name: string;
  readonly operation: Operation;
  /** The number of concurrent loops on one client. Each has one operation in flight. */
  readonly loops: number;
}

const loopsOf: readonly (readonly [Operation, ...number[]])[] = [
  ['get', 1, 64, 512],
  ['put', 1, 64, 512],
  ['mix', 64, 512],
  ['lock', 1, 64],
  ['lock-confirmed', 64],
  ['lock-value', 64],
  ['lock-16-keys', 64],
  ['lock-one-key', 64],
];

export const cases: readonly Case[] = loopsOf.flatMap(([operation, ...all]) =>
  all.map((loops) => ({ name: `${operation}-${loops}`, operation, loops })),
);

/** Returns the mean size of an operation's frames, including headers. The echo uses frames of this size. */
export function frameBytes(operation: Operation): number {
  const sizes = frames[operation];
  return Math.round(FRAME_HEADER_BYTES + sizes.reduce((sum, size) => sum + size, 0) / sizes.length);
}
