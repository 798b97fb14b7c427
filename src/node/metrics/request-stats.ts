/**
 * Counts and times the requests of clients, from the moment that their bytes are read until the reply is handed to the socket.
 * Replies are recognised in the buffer that leaves, so no part that answers has to know of this. Requests under way stand in a
 * table of fixed size; one whose place is taken by a later one is counted and not timed.
 */

import { readI32, readU16, readU32 } from '../../base/bytes.ts';
import type { Clock } from '../../base/ports.ts';
import { FRAME_HEADER_BYTES } from '../../protocol/limits.ts';
import * as op from '../../protocol/opcode.ts';
import { METRIC_KINDS, type OperationRow } from '../../protocol/operation-row.ts';
import type { Connection } from '../connection/connection.ts';

/** The first so many kinds are timed. */
export const TIMED_KINDS = 3;
/** Upper bounds; one more bucket takes the rest. */
export const BUCKETS_MS: readonly number[] = [0.25, 1, 2.5, 5, 10, 25, 100, 250, 1000, 5000];

/** Statuses of HTTP that tell of trouble. */
const HTTP_ERRORS = [400, 401, 403, 413, 429, 503, 504];

const PLACES = 8192;
/** Odd, so that the requests of different connections lie apart. */
const SPREAD = 5063;
const WIRE_CODES = 64;

export class RequestStats {
  /** By kind. */
  readonly requests: Float64Array = new Float64Array(METRIC_KINDS.length);
  readonly sumsMs: Float64Array = new Float64Array(TIMED_KINDS);
  readonly buckets: readonly Float64Array[] = Array.from(
    { length: TIMED_KINDS },
    () => new Float64Array(BUCKETS_MS.length + 1),
  );
  /** By the number of the error on the wire. */
  readonly errors: Float64Array = new Float64Array(WIRE_CODES);
  /** By status. */
  readonly httpErrors: Map<number, number> = new Map(HTTP_ERRORS.map((status) => [status, 0]));
  readonly #clock: Clock;
  /** Four numbers a place: connection (0: free), message id, kind, when it came. */
  readonly #open: Float64Array = new Float64Array(4 * PLACES);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  began(from: Connection, row: OperationRow | null, messageId: number): void {
    if (from.frames.onFlush === null) this.#watch(from);
    const kind = kindOf(row?.metric ?? 'other');
    count(this.requests, kind);
    if (kind >= TIMED_KINDS) return;
    const at = placeOf(from.id, messageId);
    this.#open[at] = from.id;
    this.#open[at + 1] = messageId | 0;
    this.#open[at + 2] = kind;
    this.#open[at + 3] = from.heardAtMs;
  }

  /** A read inside the node that took no frames, and no time to speak of. */
  readAtOnce(): void {
    const kind = kindOf('read');
    count(this.requests, kind);
    count(this.buckets[kind] as Float64Array, 0);
  }

  httpFailed(status: number): void {
    const before = this.httpErrors.get(status);
    if (before !== undefined) this.httpErrors.set(status, before + 1);
  }

  #watch({ id, frames }: Connection): void {
    frames.onFlush = (bytes, length): void => this.#leave(id, bytes, length);
  }

  #leave(connection: number, bytes: Uint8Array, length: number): void {
    const nowMs = this.#clock.monotonicMs();
    const open = this.#open;
    for (let frame = 0; frame < length; frame += 4 + readU32(bytes, frame)) {
      const opcode = readI32(bytes, frame + 4);
      if (opcode === op.FAIL) count(this.errors, readU16(bytes, frame + FRAME_HEADER_BYTES));
      const messageId = readI32(bytes, frame + 8);
      const at = placeOf(connection, messageId);
      if (open[at] !== connection || open[at + 1] !== messageId || isPushed(opcode)) continue;
      open[at] = 0;
      const kind = (open[at + 2] as number) | 0;
      const ms = nowMs - (open[at + 3] as number);
      let bucket = 0;
      while (bucket < BUCKETS_MS.length && ms > (BUCKETS_MS[bucket] as number)) bucket += 1;
      count(this.buckets[kind] as Float64Array, bucket);
      this.sumsMs[kind] = (this.sumsMs[kind] as number) + ms;
    }
  }
}

function placeOf(connection: number, messageId: number): number {
  return 4 * ((Math.imul(connection, SPREAD) + messageId) & (PLACES - 1));
}

function count(counts: Float64Array, at: number): void {
  counts[at] = (counts[at] as number) + 1;
}

/** It answers no request, whatever its message id. */
function isPushed(opcode: number): boolean {
  return opcode === op.TABL || opcode === op.LOST || opcode === op.WNTD;
}

/** Returns the index in `METRIC_KINDS`. */
function kindOf(metric: OperationRow['metric']): number {
  let kind = 0;
  while (METRIC_KINDS[kind] !== metric) kind += 1;
  return kind;
}
