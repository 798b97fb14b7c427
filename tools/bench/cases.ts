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
/** A pair: acquire and its answer, release and its answer. */
const lock = [WRITE_KEY + KEY_BYTES, LOCKED_GOT + GOT_VALUE, WRITE_KEY + KEY_BYTES, DONE_PAYLOAD];
/** The value comes with the grant, and the next one goes with the release. */
const lockValue = lock.map((bytes, at) => (at === 1 || at === 2 ? bytes + VALUE_BYTES : bytes));

/** Bytes of the frames of an operation, without their headers. */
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
  /** Async loops on one client, each with one operation under way. */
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

/** Mean size of the frames of an operation, headers included: the size of the echo's frames. */
export function frameBytes(operation: Operation): number {
  const sizes = frames[operation];
  return Math.round(FRAME_HEADER_BYTES + sizes.reduce((sum, size) => sum + size, 0) / sizes.length);
}
