/**
 * Counts client requests and measures their latency, from when a request is read until its reply is written to the
 * socket. Replies are detected by scanning the outgoing buffer, so request handlers need no instrumentation. In-flight
 * requests are tracked in a fixed-size hash table. A request that is evicted by a collision is counted but not timed.
 */

import { rangeStartsWith, readI32, readU16, readU32 } from '../../base/bytes.ts';
import type { Clock } from '../../base/ports.ts';
import { QUOTA_TEXT_START } from '../../protocol/error-texts.ts';
import { FRAME_HEADER_BYTES } from '../../protocol/limits.ts';
import * as op from '../../protocol/opcode.ts';
import { METRIC_KINDS, type OperationRow } from '../../protocol/operation-row.ts';
import { isGatewayName, SUPERUSER } from '../access/access.ts';
import type { User } from '../access/user.ts';
import type { Connection } from './connection.ts';
import { TrafficSampler } from './traffic-sampler.ts';
import { UserStats } from './user-stats.ts';

/** The number of leading entries of `METRIC_KINDS` (read, write and lock) whose latency is measured. */
export const TIMED_KINDS = 3;
/** The upper bounds of the latency histogram's buckets. One more bucket counts everything above the last bound. */
export const BUCKETS_MS: readonly number[] = [0.25, 1, 2.5, 5, 10, 25, 100, 250, 1000, 5000];

/** The HTTP status codes that are counted as errors. */
const HTTP_ERRORS = [400, 401, 403, 413, 429, 503, 504];

const SLOTS = 8192;
/** An odd hash multiplier that spreads the requests of different connections across the table. */
const SPREAD = 5063;
const WIRE_CODES = 64;
const QUOTA_TEXT_BYTES: Uint8Array = new TextEncoder().encode(QUOTA_TEXT_START);

/** The first words of the Redis error replies that are counted separately. */
const REDIS_ERRORS = ['AMBIGUOUS', 'CLUSTERDOWN', 'CROSSSLOT', 'TOOLARGE', 'FENCED', 'NOPERM', 'OOM', 'other'];

/** The number of delayed Redis commands in a minute from which the status suggests another order. */
const DELAYED_PER_MINUTE_MIN = 500;

/** The counters of the Redis gateway. */
export class RedisStats {
  connections = 0;
  rejectedConnections = 0;
  commands = 0;
  receivedBytes = 0;
  sentBytes = 0;
  /** The number of commands that were rejected because their keys span hash tags or they exceed a limit. */
  rejections = 0;
  /** The time of the latest warning about a collection above half of its size limit (Y9). */
  largeCollectionAtMs: number = Number.NEGATIVE_INFINITY;
  /** The number of commands that have waited long for earlier ones with other hash tags (X27). */
  delayedCommands = 0;
  /** The start of the current minute of counting, the count before it, and the last time that a minute had many. */
  readonly #delays = { sinceMs: Number.NEGATIVE_INFINITY, before: 0, manyAtMs: Number.NEGATIVE_INFINITY };
  readonly errors: Map<string, number> = new Map(REDIS_ERRORS.map((code) => [code, 0]));

  /** Returns true for an hour after a warning about a large collection. */
  hasLargeCollection(nowMs: number): boolean {
    return nowMs < this.largeCollectionAtMs + 3_600_000;
  }

  countDelayed(nowMs: number): void {
    if (nowMs > this.#delays.sinceMs + 60_000)
      Object.assign(this.#delays, { sinceMs: nowMs, before: this.delayedCommands });
    this.delayedCommands += 1;
    if (this.delayedCommands - this.#delays.before >= DELAYED_PER_MINUTE_MIN) this.#delays.manyAtMs = nowMs;
  }

  /** Returns true for an hour after a minute with many delayed commands. */
  isSlowedByOrder(nowMs: number): boolean {
    return nowMs < this.#delays.manyAtMs + 3_600_000;
  }

  countError(reply: string): void {
    const code = REDIS_ERRORS.find((word) => reply.startsWith(word)) ?? 'other';
    this.errors.set(code, (this.errors.get(code) as number) + 1);
  }
}

export class RequestStats {
  readonly redis: RedisStats = new RedisStats();
  readonly users: UserStats = new UserStats();
  readonly sampler: TrafficSampler = new TrafficSampler();
  /** The number of requests of each kind, indexed like `METRIC_KINDS`. */
  readonly requests: Float64Array = new Float64Array(METRIC_KINDS.length);
  readonly sumsMs: Float64Array = new Float64Array(TIMED_KINDS);
  readonly buckets: readonly Float64Array[] = Array.from(
    { length: TIMED_KINDS },
    () => new Float64Array(BUCKETS_MS.length + 1),
  );
  /** The number of error replies, indexed by numeric error code. Quotas count their rejections themselves. */
  readonly errors: Float64Array = new Float64Array(WIRE_CODES);
  /** The number of HTTP error responses for each status code. */
  readonly httpErrors: Map<number, number> = new Map(HTTP_ERRORS.map((status) => [status, 0]));
  readonly #clock: Clock;
  /**
   * The hash table of in-flight requests. Each slot has four numbers: connection id (0 if free), message id, kind and
   * arrival time.
   */
  readonly #inFlight: Float64Array = new Float64Array(4 * SLOTS);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  began(from: Connection, row: OperationRow | null, messageId: number): void {
    if (from.frames.onFlush === null) this.#watch(from);
    if (row?.opcode === op.WAVE) return; // Its steps are counted instead.
    if (from.userCounts !== null && row?.opcode !== op.BTCH) {
      from.userCounts.requests += 1;
      this.sampler.current?.countFrame(from, row);
    }
    const kind = kindOf(row?.metric ?? 'other');
    count(this.requests, kind);
    if (kind >= TIMED_KINDS) return;
    const at = slotOffset(from.id, messageId);
    this.#inFlight[at] = from.id;
    this.#inFlight[at + 1] = messageId | 0;
    this.#inFlight[at + 2] = kind;
    this.#inFlight[at + 3] = from.heardAtMs;
  }

  /** Counts a read that was served synchronously inside the node, and records it in the lowest latency bucket. */
  countSyncRead(): void {
    const kind = kindOf('read');
    count(this.requests, kind);
    count(this.buckets[kind] as Float64Array, 0);
  }

  httpFailed(status: number, caller: User | null): void {
    const before = this.httpErrors.get(status);
    if (before === undefined) return;
    this.httpErrors.set(status, before + 1);
    if (caller !== null) this.users.of(caller).errors += 1;
  }

  #watch(from: Connection): void {
    const { frames, user, name } = from;
    if (user !== null || !isGatewayName(name)) from.userCounts = this.users.of(user ?? SUPERUSER);
    frames.onFlush = (bytes, length): void => this.#recordReplies(from, bytes, length);
  }

  #recordReplies({ id: connection, userCounts }: Connection, bytes: Uint8Array, length: number): void {
    const nowMs = this.#clock.monotonicMs();
    const open = this.#inFlight;
    for (let frame = 0; frame < length; frame += 4 + readU32(bytes, frame)) {
      const opcode = readI32(bytes, frame + 4);
      if (opcode === op.FAIL) {
        if (!isQuotaFailure(bytes, frame)) count(this.errors, readU16(bytes, frame + FRAME_HEADER_BYTES));
        if (userCounts !== null) userCounts.errors += 1;
      }
      const messageId = readI32(bytes, frame + 8);
      const at = slotOffset(connection, messageId);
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

/** Returns whether the FAIL frame at `bytes[frame]` reports a quota, which says nothing about the node's health. */
function isQuotaFailure(bytes: Uint8Array, frame: number): boolean {
  const text = frame + FRAME_HEADER_BYTES + 2;
  return rangeStartsWith(bytes, text, frame + 4 + readU32(bytes, frame), QUOTA_TEXT_BYTES);
}

function slotOffset(connection: number, messageId: number): number {
  return 4 * ((Math.imul(connection, SPREAD) + messageId) & (SLOTS - 1));
}

function count(counts: Float64Array, at: number): void {
  counts[at] = (counts[at] as number) + 1;
}

/** Returns whether an opcode is a server push, which is never the reply to a request regardless of its message id. */
function isPushed(opcode: number): boolean {
  return opcode === op.TABL || opcode === op.LOST || opcode === op.WNTD || opcode === op.LMTS;
}

/** Returns the index in `METRIC_KINDS`. */
function kindOf(metric: OperationRow['metric']): number {
  let kind = 0;
  while (METRIC_KINDS[kind] !== metric) kind += 1;
  return kind;
}
