/**
 * Polls the primaries for one watch, and tracks how far it has received each partition (C12). It sends a poll only when
 * the previous reply for those partitions has been consumed, so a slow reader holds at most two replies per node.
 *
 * A partition is *confirmed* once a primary has reported its head, which is the revision of the range's latest change.
 * The watch is up to date when it has received everything up to the heads of all partitions.
 */

import { copyBytes, readU16, readU32, writeU16, writeU32 } from '../../base/bytes.ts';
import { hashSlot, partitionOfSlot } from '../../base/hash-slot.ts';
import { NO_USER } from '../../base/shares.ts';
import { KeyvalError } from '../../errors.ts';
import { POLL, UNPL } from '../../protocol/opcode.ts';
import * as wire from '../../protocol/poll-codec.ts';
import { PollFlag, PollStatus } from '../../protocol/poll-codec.ts';
import { Backoff } from '../../waiting.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { Shape } from '../connection/reply-decoders.ts';
import type { Codec } from '../input/codecs.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { partitionOfPrefix } from '../requests/key-span.ts';
import { Operation } from '../requests/operation.ts';
import { Cursor, type WatchRange } from './cursor.ts';
import { dropOverwritten, malformedPoll, readBatch } from './events.ts';
import type { Route, WatchRoutes } from './routes.ts';
import type { ResetReason, WatchEvent } from './updates.ts';

/** A poll waits a random time in this range, so that many watches do not all repeat their polls together. */
const WAIT_MS = { least: 30_000, most: 55_000 } as const;
const CONFIRM_WAIT_MS = 5000;
/** The time for a reply to arrive after the node's wait has ended. */
const REPLY_MS = 5000;
/** A watch whose reader is busy polls this often, so that the nodes can tell it from a closed one (C7). */
const KEEP_ALIVE_MS = 1000;
const RETRY_BACKOFF = { baseMs: 50, capMs: 1000 } as const;
const CANCELLED = new KeyvalError('KV_ABORTED', 'the poll was cancelled');

export interface PollerParts<V> {
  readonly dispatcher: Dispatcher;
  readonly routes: WatchRoutes;
  readonly range: WatchRange;
  /** The codec for values, or null if the watch does not want them. */
  readonly codec: Codec<V> | null;
  /** True if the events have the sizes of their values even without a codec. */
  readonly wantsSizes?: boolean;
  /** The bits of `ReadsFlag`. */
  readonly readFlags: number;
  /** The user for whom a node's internal client watches, or `NO_USER` (C32). */
  readonly owner: number;
}

/** The reason why a poller cannot continue from its cursor. */
export type Interruption = Exclude<ResetReason, 'start'>;

/** A poll waits for a change, requests the heads, or only retains the feeds. */
type Purpose = 'wait' | 'confirm' | 'keep-alive';

interface Poll {
  readonly route: Route;
  /** The partitions of the route that the poll covers. No partition is in two polls. */
  readonly partitions: readonly number[];
  readonly operation: Operation;
  readonly isConfirm: boolean;
  /** The reply or error, or null while the poll is in flight. */
  result: Uint8Array | KeyvalError | null;
}

export class Poller<V> {
  readonly cursor: Cursor;
  /** The number of partitions in the cluster when the poller was created. */
  readonly partitions: number;
  /** The reason why a partition was last found to be unavailable, or null if all have been confirmed since. */
  failure: KeyvalError | null = null;
  /** The monotonic time since which `failure` has been set. */
  failingSinceMs = 0;
  /** True while the poller only registers its feeds and notes their heads as its positions (C14). */
  isStarting: boolean;
  readonly #parts: PollerParts<V>;
  readonly #onResult: () => void;
  /** The only partition that can hold the range, or -1 if the watch covers all partitions. */
  readonly #only: number;
  readonly #isConfirmed: Uint8Array;
  /** The heads that the watch has yet to reach, or null if there are none. */
  #heads: Uint8Array | null = null;
  #polls: Poll[] = [];
  /** The polls in flight that only retain the feeds. */
  #keepAlives: Poll[] = [];
  /** When the poller last sent a poll or consumed a reply. */
  #activeAtMs = 0;
  #retryAtMs = 0;
  readonly #backoff: Backoff;

  /** The poller starts at the current state if `cursor` is null. `onResult` is called when a poll has ended. */
  constructor(parts: PollerParts<V>, cursor: Cursor | null, onResult: () => void) {
    const { isPrefix, bytes } = parts.range;
    const { partitions } = parts.routes;
    this.#parts = parts;
    this.#backoff = new Backoff(RETRY_BACKOFF, parts.dispatcher.ports.random);
    this.#onResult = onResult;
    this.partitions = partitions;
    this.#only = isPrefix
      ? partitionOfPrefix(bytes, partitions)
      : partitionOfSlot(hashSlot(bytes, 0, bytes.length), partitions);
    this.#isConfirmed = new Uint8Array(this.#only < 0 ? partitions : 1);
    this.cursor = cursor ?? Cursor.empty(parts.range, this.#isConfirmed.length);
    this.isStarting = cursor === null;
  }

  /** False if the cursor or the poller was made for a cluster with another number of partitions. */
  get fitsCluster(): boolean {
    return this.cursor.count === this.#isConfirmed.length && this.partitions === this.#parts.routes.partitions;
  }

  /** Returns whether every partition is confirmed and has been received up to its head. */
  checkUpToDate(): boolean {
    const heads = this.#heads;
    if (this.#isConfirmed.includes(0)) return false;
    if (heads === null) return true;
    for (let index = 0; index < this.cursor.count; index += 1)
      if (this.cursor.isBefore(index, heads, 8 * index)) return false;
    this.#heads = null;
    return true;
  }

  /** Returns the position in the cursor of the partition of a key or channel. */
  indexFor(key: Uint8Array): number {
    return this.#only < 0 ? partitionOfSlot(hashSlot(key, 0, key.length), this.partitions) : 0;
  }

  #indexOf(partition: number): number {
    return this.#only < 0 ? partition : 0;
  }

  /** Discards the polls and confirmations, so that the watch is up to date only with all changes committed by now. */
  confirmAgain(): void {
    this.cancelAll();
    this.#isConfirmed.fill(0);
  }

  cancelAll(): void {
    for (const poll of [...this.#polls.splice(0), ...this.#keepAlives.splice(0)]) this.#cancel(poll);
  }

  #cancel({ route, operation, result }: Poll): void {
    if (result !== null) return;
    const link = route.link as NodeLink;
    if (link.up && link.pending.get(operation.messageId) === operation) {
      link.frames.begin(UNPL, operation.messageId);
      link.frames.end();
    }
    this.#parts.dispatcher.giveUp(operation, CANCELLED);
  }

  /** Ends the pause after a failed poll, because the partitions may have a new primary. */
  retryNow(): void {
    this.#retryAtMs = 0;
  }

  // ---- sending

  /** Cancels the polls on outdated routes, and sends those that are missing. */
  send(): void {
    const routes = this.#parts.routes.of(this.#only);
    const outdated = this.#polls.filter(({ route }) => !routes.includes(route));
    if (outdated.length > 0) this.#polls = this.#polls.filter((poll) => !outdated.includes(poll));
    for (const poll of outdated) this.#cancel(poll);
    for (const route of routes) this.#sendOn(route);
  }

  /** Keeps the nodes from dropping the feeds while `send` is not called. The polls start at revision 0 and get no batches. */
  keepAlive(): void {
    if (this.#nowMs - this.#activeAtMs < KEEP_ALIVE_MS || !this.fitsCluster) return;
    this.#keepAlives = this.#keepAlives.filter(({ result }) => result === null);
    const inFlight = [...this.#polls.filter(({ result }) => result === null), ...this.#keepAlives];
    for (const route of this.#parts.routes.of(this.#only)) {
      const isCovered = inFlight.some(
        (poll) => poll.route === route && poll.partitions.length === route.partitions.length,
      );
      if (route.link !== null && !isCovered) this.#keepAlives.push(this.#submit(route, route.partitions, 'keep-alive'));
    }
  }

  /** Polls unconfirmed partitions separately, so that an unavailable one does not delay the changes of the others. */
  #sendOn(route: Route): void {
    const { partitions } = route;
    const isConfirmed = (partition: number): boolean => this.#isConfirmed[this.#indexOf(partition)] === 1;
    const confirmed = partitions.every(isConfirmed) ? partitions : partitions.filter(isConfirmed);
    if (this.isStarting && confirmed === partitions) return;
    if (route.link === null) return this.#onUnavailable(partitions, null);
    if (confirmed !== partitions && this.#nowMs >= this.#retryAtMs && this.#pollOn(route, true) === undefined) {
      const unconfirmed = partitions.filter((partition) => !isConfirmed(partition));
      this.#polls.push(this.#submit(route, unconfirmed, 'confirm'));
    }
    if (this.isStarting || confirmed.length === 0) return;
    const waiting = this.#pollOn(route, false);
    if (waiting !== undefined) {
      if (waiting.result !== null || waiting.partitions.length === confirmed.length) return;
      // More partitions have been confirmed since that poll was sent, and one poll is cheaper than two.
      this.#polls.splice(this.#polls.indexOf(waiting), 1);
      this.#cancel(waiting);
    }
    this.#polls.push(this.#submit(route, confirmed, 'wait'));
  }

  #pollOn(route: Route, isConfirm: boolean): Poll | undefined {
    return this.#polls.find((poll) => poll.route === route && poll.isConfirm === isConfirm);
  }

  get #nowMs(): number {
    return this.#parts.dispatcher.ports.clock.monotonicMs();
  }

  #submit(route: Route, partitions: readonly number[], purpose: Purpose): Poll {
    const isConfirm = purpose !== 'wait';
    const { random } = this.#parts.dispatcher.ports;
    const waitMs = isConfirm
      ? CONFIRM_WAIT_MS
      : WAIT_MS.least + Math.floor((random.u32() / 2 ** 32) * (WAIT_MS.most - WAIT_MS.least));
    const onEnd = (result: unknown): void => {
      poll.result = result as Uint8Array | KeyvalError;
      if (result !== CANCELLED && purpose !== 'keep-alive') this.#onResult();
    };
    const operation = new Operation(POLL, '', null, this.#nowMs + waitMs + REPLY_MS, onEnd, onEnd);
    operation.link = route.link;
    operation.shape = Shape.raw;
    operation.body = this.#encode(partitions, waitMs, purpose);
    const poll: Poll = { route, partitions, operation, isConfirm, result: null };
    this.#activeAtMs = this.#nowMs;
    this.#parts.dispatcher.submit(operation);
    return poll;
  }

  #encode(partitions: readonly number[], waitMs: number, purpose: Purpose): Uint8Array {
    const isConfirm = purpose !== 'wait';
    const { range, codec, readFlags, owner } = this.#parts;
    const ownerFlag = owner === NO_USER ? 0 : PollFlag.owner;
    const kind = (codec === null ? 0 : PollFlag.values) | (range.isPrefix ? PollFlag.prefix : 0);
    const flags = readFlags | kind | (range.isChannel ? PollFlag.channel : 0) | (isConfirm ? PollFlag.confirm : 0);
    const body = wire.encodePoll(waitMs, flags | ownerFlag, this.cursor.cluster, range.bytes, partitions.length);
    let at = wire.positionsAt(body, 0);
    for (const partition of partitions) {
      writeU16(body, at, partition);
      if (!this.isStarting && purpose !== 'keep-alive')
        this.cursor.copyRevision(this.#indexOf(partition), body, at + 2);
      at += wire.POSITION_BYTES;
    }
    if (ownerFlag !== 0) writeU32(body, at, owner);
    return body;
  }

  // ---- receiving

  /**
   * Consumes the result of one poll. Returns its events, the reason if the watch must reset, or null if no poll has
   * ended.
   * @throws KeyvalError if the watch cannot continue, for example with KV_FORBIDDEN.
   */
  receive(): WatchEvent<V>[] | Interruption | null {
    const index = this.#polls.findIndex(({ result }) => result !== null);
    if (index < 0) return null;
    const [poll] = this.#polls.splice(index, 1) as [Poll];
    const { result, partitions } = poll;
    this.#activeAtMs = this.#nowMs;
    if (!(result instanceof KeyvalError)) return this.#read(result as Uint8Array, poll);
    if (!result.retryable) throw result;
    this.#onUnavailable(partitions, result);
    this.#backOff();
    return [];
  }

  #read(body: Uint8Array, { partitions, isConfirm }: Poll): WatchEvent<V>[] | Interruption {
    const events: WatchEvent<V>[] = [];
    const unavailable: number[] = [];
    let sections = 0;
    for (let at = wire.POLLED_SECTIONS, end = at; at < body.length; at = end) {
      end = at + wire.SECTION_BATCHES;
      if (end <= body.length) end += readU32(body, at + wire.SECTION_LENGTH);
      const partition = readU16(body, at);
      const status = body[at + wire.SECTION_STATUS];
      if (end > body.length || !partitions.includes(partition)) throw malformedPoll();
      sections += 1;
      if (status === PollStatus.lagged) return 'lagged';
      if (status === PollStatus.dataLoss || (status === PollStatus.ok && !this.#isOwnCluster(body))) return 'data-loss';
      if (status === PollStatus.ok) this.#readSection(body, at, end, this.#indexOf(partition), isConfirm, events);
      else unavailable.push(partition);
    }
    // A watch would otherwise repeat its confirming poll forever, without a pause.
    if (isConfirm && sections !== partitions.length) throw malformedPoll();
    if (unavailable.length > 0) {
      this.#onUnavailable(unavailable, null);
      this.#backOff();
    } else if (isConfirm && !this.#isConfirmed.includes(0)) {
      this.failure = null;
      this.#backoff.reset();
    }
    return events;
  }

  #isOwnCluster(body: Uint8Array): boolean {
    this.cursor.cluster ||= readU32(body, 0);
    return this.cursor.cluster === readU32(body, 0);
  }

  #readSection(
    body: Uint8Array,
    at: number,
    end: number,
    index: number,
    isConfirm: boolean,
    events: WatchEvent<V>[],
  ): void {
    const head = at + wire.SECTION_HEAD;
    if (this.isStarting) this.cursor.advance(index, body, head);
    for (let batch = at + wire.SECTION_BATCHES, next = batch; batch < end; batch = next) {
      const first = events.length;
      next = readBatch(body, batch, end, this.#parts.codec, events, this.#parts.wantsSizes);
      if (events.length - first > 1 && !this.#parts.range.isChannel) dropOverwritten(events, first);
      if (!this.cursor.isBefore(index, body, batch)) throw malformedPoll();
      this.cursor.advance(index, body, batch);
    }
    // A partition that was confirmed before keeps its head. Otherwise constant writes could postpone it forever.
    if (!isConfirm || this.#isConfirmed[index] === 1) return;
    this.#isConfirmed[index] = 1;
    if (this.#heads === null && !this.cursor.isBefore(index, body, head)) return;
    this.#heads ??= new Uint8Array(8 * this.cursor.count);
    copyBytes(body, head, head + 8, this.#heads, 8 * index);
  }

  #onUnavailable(partitions: readonly number[], error: KeyvalError | null): void {
    for (const partition of partitions) this.#isConfirmed[this.#indexOf(partition)] = 0;
    if (this.failure === null) this.failingSinceMs = this.#nowMs;
    this.failure = error ?? UNAVAILABLE;
  }

  #backOff(): void {
    this.#retryAtMs = this.#nowMs + this.#backoff.next();
  }
}

/** The reason for a partition without a usable primary. It is shared, because creating an error is expensive. */
export const UNAVAILABLE: KeyvalError = new KeyvalError(
  'KV_NO_QUORUM',
  "a partition's primary is unreachable or cannot serve reads; check 'keyval cluster status'",
);
