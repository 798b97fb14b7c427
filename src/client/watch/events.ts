/** Decodes the batches of a poll's reply (PLLD) into events. */
import { readBigU64, readU16, readU32 } from '../../base/bytes.ts';
import { KeyvalError } from '../../errors.ts';
import * as wire from '../../protocol/poll-codec.ts';
import { type Codec, decodeError, TextReader } from '../input/codecs.ts';
import { keyText } from '../input/key-buffer.ts';
import { withKeyInMessage } from '../input/key-in-errors.ts';
import { withoutValue } from '../requests/scan-entries.ts';
import type { EventCause, WatchEvent } from './updates.ts';

const CAUSES: Readonly<Record<number, EventCause>> = {
  [wire.EventCause.written]: 'write',
  [wire.EventCause.removed]: 'delete',
  [wire.EventCause.expired]: 'expire',
  [wire.EventCause.evicted]: 'evict',
  [wire.EventCause.released]: 'release',
  [wire.EventCause.largeMessage]: 'write',
};

const text = new TextReader();

/** Leaves the values in their reply, so that a watch decodes only those that it delivers. */
export const undecoded: Codec<Uint8Array> = {
  encode: (bytes) => bytes,
  decode: (bytes, start, end) => bytes.subarray(start, end),
};

/**
 * Appends the events of the batch at `body[start]` to `events`, and returns the end of the batch. `codec` is null if
 * the poll requested no values.
 * @throws KeyvalError KV_BAD_FRAME if the batch does not end by `limit`.
 */
export function readBatch<V>(
  body: Uint8Array,
  start: number,
  limit: number,
  codec: Codec<V> | null,
  events: WatchEvent<V>[],
  wantsSizes: boolean = codec !== null,
): number {
  if (start + wire.BATCH_EVENTS > limit) throw malformedPoll();
  const end = start + wire.BATCH_EVENTS + readU32(body, start + wire.BATCH_LENGTH);
  if (end > limit) throw malformedPoll();
  const revision = readBigU64(body, start);
  for (let at = start + wire.BATCH_EVENTS; at < end;) {
    const cause = CAUSES[body[at] as number];
    if (cause === undefined || at + wire.EVENT_KEY > end) throw malformedPoll();
    const keyStart = at + wire.EVENT_KEY;
    const keyEnd = keyStart + readU16(body, at + wire.EVENT_KEY_LENGTH);
    const size = cause === 'write' && wantsSizes ? readU32(body, at + wire.EVENT_VALUE_LENGTH) : null;
    at = codec === null ? keyEnd : keyEnd + wire.includedBytes(body[at] as number, size ?? 0);
    if (at > end) throw malformedPoll();
    const [key, keyBytes] = [text.read(body, keyStart, keyEnd), body.slice(keyStart, keyEnd)];
    const type = cause === 'write' ? 'put' : 'delete';
    const event = { type, key, keyBytes, value: null as V | null, size, revision, cause } satisfies WatchEvent<V>;
    events.push(codec !== null && size === at - keyEnd ? withDecoded(event, codec, body, keyEnd, at) : event);
  }
  return end;
}

/** Sets the event's value to the one in `bytes[start, end)`, or to a getter that throws if it cannot be decoded. */
export function withDecoded<V>(
  event: WatchEvent<unknown>,
  codec: Codec<V>,
  bytes: Uint8Array,
  start: number,
  end: number,
): WatchEvent<V> {
  try {
    (event as { value: unknown }).value = codec.decode(bytes, start, end);
  } catch (error) {
    withoutValue(event, withKeyInMessage(decodeError(error), event.keyBytes));
  }
  return event as WatchEvent<V>;
}

/**
 * Retains only the last event per key in the batch that starts at `events[first]`. An import can write a key twice in
 * one log entry. No read can see the earlier value, so no watch does (R26).
 */
export function dropOverwritten<V>(events: WatchEvent<V>[], first: number): void {
  const batch = events.splice(first);
  const latest = new Map(batch.map((event) => [keyText(event.keyBytes), event]));
  for (const event of latest.values()) events.push(event);
}

export function malformedPoll(): KeyvalError {
  return new KeyvalError('KV_BAD_FRAME', 'malformed reply to a watch: it is truncated or does not match the request');
}
