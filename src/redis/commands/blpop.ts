/** BLPOP as it runs in a script or block, where it never waits. On its own, it is served by `ListWaits` (Y12). */

import type { Overlay } from '../execution/overlay.ts';
import { NULL_ARRAY, type Reply, ReplyError } from '../reply.ts';
import { popCommand } from './collections.ts';
import type { Args, DataCommand } from './command.ts';
import { pop } from './elements.ts';
import { FLOAT_TEXT_BYTES_MAX } from './long-double.ts';

/**
 * Returns the timeout in milliseconds, where 0 means none.
 * @throws ReplyError if it is invalid.
 */
export function timeoutOf(args: Args, unixMs: number): number {
  const text = args.at(-1) as string;
  const isInvalid = text.length >= FLOAT_TEXT_BYTES_MAX || /^$|\s|^0[bo]/i.test(text);
  const ms = isInvalid ? Number.NaN : Math.ceil(1000 * Number(text.replace(/inf(?:inity)?$/i, 'Infinity')));
  if (Number.isNaN(ms)) throw new ReplyError('ERR timeout is not a float or out of range');
  if (ms < 0) throw new ReplyError('ERR timeout is negative');
  if (unixMs + ms >= 2 ** 63) throw new ReplyError('ERR timeout is out of range');
  return ms;
}

/** Pops from the first list that has more elements than are reserved for other clients. */
export function popFirst(
  overlay: Overlay,
  keys: readonly string[],
  prefix: string,
  reservedOf: (key: string) => number,
): Reply {
  const key = keys.find((candidate) => overlay.open(candidate, 'list').length > reservedOf(candidate));
  if (key === undefined) return NULL_ARRAY;
  return [key.slice(prefix.length), ...pop(overlay, key, 'list', false, 1).map(({ member }) => member)];
}

export const blpop: DataCommand = {
  ...popCommand('blpop', -3, (overlay, args, { keys, prefix }) => {
    timeoutOf(args, overlay.unixMs);
    return popFirst(overlay, keys, prefix, () => 0);
  }),
  keyIndexes: (args) => args.slice(2).map((_, at) => 1 + at),
};
