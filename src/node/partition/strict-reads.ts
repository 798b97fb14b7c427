/**
 * Serves strict reads, which rely on no clock, and the reads of a primary that lacks its lease (R10). A partition's
 * waiting reads share one confirmation round that starts after they arrived. In the round, every other replica that
 * could be elected confirms that it has seen no newer epoch. Each round has a new number.
 */

import { origins } from '../../base/origins.ts';
import { CONF } from '../../protocol/opcode.ts';
import { beginNamed } from '../../protocol/peer-codec.ts';
import { type ReplyTarget, replyFail } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { Peer } from '../peers/peer.ts';
import {
  type HandleAgain,
  handleAsOwner,
  type ParkedRequest,
  rejectIfCongested,
  timeLeftOf,
  WAITING_BYTES,
  WAITING_BYTES_MAX,
} from './parked-requests.ts';
import type { PartitionPrimary } from './partition-primary.ts';

/** The maximum number of waiting strict reads. Further reads are rejected with KV_OVERLOADED. */
const READS_MAX = 100_000;
/** A request for a confirmation is repeated after its round trip plus this time, because it may have been lost. */
const RESEND_MS = 200;

/** Replies to a read from the primary's current state. */
export type ServeRead = (body: Uint8Array) => void;

type Read = Pick<ParkedRequest, 'to' | 'owner' | 'messageId' | 'opcode' | 'body' | 'untilMs'> & {
  readonly serve: ServeRead | null;
};

interface Round {
  readonly number: number;
  /** The value of `started` after the round had started. Unlike `number`, it never wraps around. */
  readonly ordinal: number;
  readonly epoch: number;
  sentMs: number;
  /** The slots of the members that have not confirmed yet. */
  readonly missing: Set<number>;
  reads: Read[];
}

export class StrictReads {
  /** The total number of confirmation rounds completed. */
  rounds = 0;
  /** The total number of confirmation rounds started. */
  started: number = origins.confirmationRound;
  /** The total number of reads that needed a confirmation only because the primary had no lease. */
  leaseWaits = 0;
  /** The estimated memory used by the waiting reads. */
  bytes = 0;
  readonly #context: NodeContext;
  readonly #handleAgain: HandleAgain;
  /** For each partition, the reads that are waiting for a confirmation round to start. */
  readonly #queued: Map<number, Read[]> = new Map();
  readonly #rounds: Map<number, Round> = new Map();
  /** The ordinal of the last round that confirmed each primary. */
  readonly #confirmed: WeakMap<PartitionPrimary, number> = new WeakMap();
  #size = 0;

  constructor(context: NodeContext, handleAgain: HandleAgain) {
    this.#context = context;
    this.#handleAgain = handleAgain;
  }

  /** Defers a read until its primary is confirmed. `serve` is null for gets and scans. */
  add(
    partition: number,
    to: ReplyTarget,
    messageId: number,
    opcode: number,
    body: Uint8Array,
    serve: ServeRead | null = null,
  ): void {
    if (this.#size >= READS_MAX || this.bytes > WAITING_BYTES_MAX)
      return replyFail(
        to,
        messageId,
        'KV_OVERLOADED',
        'too many reads are waiting for the other replicas; retry later',
      );
    this.#size += 1;
    this.bytes += body.length + WAITING_BYTES;
    const read: Read = {
      to,
      owner: to.owner,
      messageId,
      opcode,
      body,
      untilMs: this.#context.nowMs + timeLeftOf(body),
      serve,
    };
    const waiting = this.#queued.get(partition);
    if (waiting === undefined) this.#queued.set(partition, [read]);
    else waiting.push(read);
    this.#context.ports.turn.wake();
  }

  /**
   * Returns whether a round has confirmed the primary since the property `started` had the given value. If not, it
   * requests such a round, and the caller must ask again once `rounds` has changed.
   */
  confirmedSince(primary: PartitionPrimary, started: number): boolean {
    if (primary.lease.grantors.length === 0 || (this.#confirmed.get(primary) ?? 0) > started) return true;
    const isRequested = (this.#rounds.get(primary.id)?.ordinal ?? 0) > started || this.#queued.has(primary.id);
    if (isRequested) return false;
    this.#queued.set(primary.id, []);
    this.#context.ports.turn.wake();
    return false;
  }

  /** Starts a confirmation round for each partition that has waiting reads and no round in progress. */
  endOfTurn(): void {
    if (this.#queued.size === 0) return;
    for (const partition of [...this.#queued.keys()]) if (!this.#rounds.has(partition)) this.#begin(partition);
  }

  #begin(id: number): void {
    const reads = this.#queued.get(id) ?? [];
    this.#queued.delete(id);
    const partition = this.#context.primaries[id] ?? null;
    if (partition === null) return this.#redispatch(reads);
    this.started += 1;
    const ordinal = this.started;
    const { epoch, lease } = partition;
    const missing = new Set(lease.grantors);
    const round: Round = { number: ordinal >>> 0, ordinal, epoch, sentMs: this.#context.nowMs, missing, reads };
    this.#rounds.set(id, round);
    if (missing.size === 0) return this.#complete(id, round);
    for (const slot of missing) this.#requestConfirmation(slot, id, round);
  }

  #requestConfirmation(slot: number, partition: number, { number, epoch }: Round): void {
    const frames = this.#context.members.peerOf(slot)?.control?.frames;
    if (frames === undefined) return;
    beginNamed(frames, CONF, number, partition, epoch);
    frames.end();
  }

  /** Handles a peer's confirmation that it has seen no epoch newer than `epoch`. */
  confirmed(peer: Peer, partition: number, epoch: number, number: number): void {
    const round = this.#rounds.get(partition);
    if (round === undefined || round.number !== number || round.epoch !== epoch) return;
    round.missing.delete(peer.slot);
    if (round.missing.size === 0) this.#complete(partition, round);
  }

  #complete(id: number, round: Round): void {
    this.#rounds.delete(id);
    const partition = this.#context.primaries[id] ?? null;
    if (partition === null || partition.epoch !== round.epoch) return this.#redispatch(round.reads);
    this.rounds += 1;
    this.#confirmed.set(partition, round.ordinal);
    this.#untrack(round.reads);
    for (const { to, messageId, opcode, body, serve } of round.reads) {
      if (to.closed || rejectIfCongested(to, messageId)) continue;
      if (serve === null) partition.reads.serveConfirmed(to, messageId, opcode, body);
      else if (partition.serving) serve(body);
      else partition.rejectAsUnavailable(to, messageId);
    }
    this.#context.ports.turn.wake();
  }

  /** Passes reads back to the request handler, because the epoch in which they arrived has ended on this node. */
  #redispatch(reads: readonly Read[]): void {
    this.#untrack(reads);
    for (const read of reads) if (!read.to.closed) handleAsOwner(read, this.#handleAgain);
  }

  #untrack(reads: readonly Read[]): void {
    this.#size -= reads.length;
    for (const { body } of reads) this.bytes -= body.length + WAITING_BYTES;
  }

  /** Restarts a partition's confirmation round, because its replicas or primary have changed. */
  configured(partition: number): void {
    const round = this.#rounds.get(partition);
    if (round === undefined) return;
    this.#rounds.delete(partition);
    this.#queued.set(partition, [...round.reads, ...(this.#queued.get(partition) ?? [])]);
    this.#context.ports.turn.wake();
  }

  tick(): void {
    for (const [partition, round] of this.#rounds) {
      round.reads = this.#dropExpired(round.reads);
      this.#resendIfDue(partition, round);
    }
    for (const [partition, reads] of [...this.#queued]) this.#queued.set(partition, this.#dropExpired(reads));
  }

  /** Repeats the requests under the round's number, so that a reply counts however long it takes. */
  #resendIfDue(partition: number, round: Round): void {
    const { members, nowMs } = this.#context;
    if ([...round.missing].some((slot) => nowMs - round.sentMs <= RESEND_MS + members.roundTripMs(slot))) return;
    round.sentMs = nowMs;
    for (const slot of round.missing) this.#requestConfirmation(slot, partition, round);
  }

  #dropExpired(reads: readonly Read[]): Read[] {
    const { nowMs } = this.#context;
    return reads.filter((read) => {
      const { to, messageId, untilMs } = read;
      if (nowMs <= untilMs && !to.closed) return true;
      this.#untrack([read]);
      replyFail(
        to,
        messageId,
        'KV_DEADLINE',
        'the deadline passed before the other replicas had confirmed the primary',
      );
      return false;
    });
  }
}
