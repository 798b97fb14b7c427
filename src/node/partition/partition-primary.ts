/**
 * A partition at its primary, for one epoch: takes requests, appends what changes something, and answers when it is
 * committed (R5, R7, R11, R22, R23). No object is made per request; what waits longer (a read of a key that is due, a
 * wait for a lock) is kept aside. When the cluster map names another primary it is closed, and waiting clients are told (R16).
 */

import { readI32 } from '../../base/bytes.ts';
import type { Code } from '../../errors.ts';
import * as codec from '../../protocol/client-codec.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOfEntry, WriteKind, writesKey } from '../../protocol/operations.ts';
import { tooEarlyText } from '../../protocol/too-early.ts';
import {
  converts,
  keyEndOf,
  WRITE_ATTACH_EPOCH,
  WRITE_KEY,
  WRITE_LOWEST_UNANSWERED,
  WRITE_SEQUENCE,
} from '../../protocol/write.ts';
import type { Attachment } from '../../replication/attachment.ts';
import { ATTACHMENTS_MAX } from '../../replication/attachments.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import { requestStart } from '../../replication/entry-layout.ts';
import type { Follower } from '../../replication/follower.ts';
import { isBeyondWindow } from '../../replication/outcomes.ts';
import { Primary } from '../../replication/primary.ts';
import type { ReplicationLog } from '../../replication/replication-log.ts';
import { type ReplyTarget, replyFail, replyMoved } from '../connection/reply.ts';
import { attachmentIn, refusedAsForeign } from '../connection/session-ownership.ts';
import { NO_COMMANDER_TEXT, NO_SESSION_TEXT, refusalText, sessionsText } from '../connection/texts.ts';
import type { NodeContext } from '../context.ts';
import type { DurablePartition } from '../durable/durable-partition.ts';
import { fetchesAt } from '../locks/grant-replies.ts';
import { PrimaryLocks } from '../locks/primary-locks.ts';
import { addsDeadline, bytesKept, isBackedUp, waitsTooMuch } from './admission.ts';
import { EpochLease } from './epoch-lease.ts';
import { refusedAtOnce } from './instant-refusal.ts';
import { KeyExpiry } from './key-expiry.ts';
import { dropAcknowledged } from './log-trimming.ts';
import { replyOutcome } from './outcome.ts';
import { PartitionReads } from './partition-reads.ts';
import type { PartitionReplica } from './partition-replica.ts';
import { PartitionSessions } from './partition-sessions.ts';
import { ApplyStatus, type PartitionState } from './partition-state.ts';
import type { PrimaryHost } from './primary-host.ts';
import { Retries } from './retries.ts';
import { SessionEnds } from './session-ends.ts';

export interface PrimaryEpoch {
  readonly epoch: number;
  /** Wall clock, for a partition that has no entry yet. */
  readonly unixMs: number;
  /** Largest operation number; for tests. */
  readonly operationsMax?: number;
}

export class PartitionPrimary {
  readonly id: number;
  readonly kept: PartitionReplica;
  readonly primary: Primary;
  readonly lease: EpochLease;
  readonly reads: PartitionReads;
  readonly locks: PrimaryLocks;
  readonly sessionEnds: SessionEnds;
  /** Listed for the end of this turn. */
  dirty = false;
  /** Commit point that the followers have been told. */
  commitTold = 0;
  /** Of the cluster map's entry that it was configured by. */
  version = 0;
  /** The epoch is over. */
  ended = false;
  /** Why no writes are taken although they could be: it is being handed over. */
  closedFor: string | null = null;
  /** This node has heard no commander for too long: nothing is served (R9). */
  lacksCommander = false;
  /** No lock is granted before this moment, monotonic: holders of a former incarnation may believe in theirs (R9). */
  locksFromMs = 0;
  /** By position of an entry that names a large value: members that have the value. */
  readonly holders: Map<number, Set<number>> = new Map();
  /** It waits for its share of what is cleared away in a turn. */
  clearing = false;
  readonly #context: NodeContext;
  readonly #host: PrimaryHost;
  #epochStartMs = 0; // monotonic
  #epochStartLogMs = 0;
  #applying = false;
  #expiriesApplied = false;
  /** Log time up to which keys are cleared away that are due; each tick moves it on. */
  #clearedUntilMs = 0;
  readonly #retries: Retries;
  readonly #expiry: KeyExpiry;
  readonly #sessions: PartitionSessions;

  /** Begins the epoch; `configure` names the followers. */
  constructor(kept: PartitionReplica, primaryEpoch: PrimaryEpoch, context: NodeContext, host: PrimaryHost) {
    this.id = kept.id;
    this.kept = kept;
    this.#context = context;
    this.#host = host;
    const { replica, state } = kept;
    this.#beginTime(primaryEpoch.unixMs);
    kept.keepTaken(true);
    for (let position = kept.log.first; position < kept.log.next; position += 1) {
      if (kept.uploadAt(position) < 0) continue;
      if (position >= kept.applied) this.holders.set(position, new Set());
      else replica.dropBefore(position + 1); // its value went with the former epoch: it cannot be sent any more
    }
    this.primary = new Primary(replica, primaryEpoch.epoch, this.#epochStartLogMs, primaryEpoch.operationsMax);
    this.lease = new EpochLease(context);
    this.reads = new PartitionReads(this, context, host, this.lease);
    this.sessionEnds = new SessionEnds(state.attachments, state.locks, this.primary, this);
    this.#sessions = new PartitionSessions(state.attachments, this.primary, this);
    this.#expiry = new KeyExpiry(state.keys, this.primary);
    this.locks = new PrimaryLocks(this, host.losses);
    this.#retries = new Retries(this, this.locks.waits, this.locks.grants);
    state.attachments.forgetEpoch();
  }

  get state(): PartitionState {
    return this.kept.state;
  }

  get log(): ReplicationLog {
    return this.kept.replica.log;
  }

  /** Every entry before this position is applied. */
  get applied(): number {
    return this.kept.applied;
  }

  get isBackedUp(): boolean {
    return isBackedUp(this.log, this.applied);
  }

  get nowMs(): number {
    return this.#context.nowMs;
  }

  // ---- epoch and time

  /**
   * R23: log time goes on where the last entry left it, with the monotonic time that has passed since that was taken in:
   * no wall clock is trusted, except by a partition that has no entry yet.
   */
  #beginTime(unixMs: number): void {
    const { replica } = this.kept;
    this.#epochStartMs = this.#context.nowMs;
    this.#epochStartLogMs = replica.lastTimeMs === 0 ? Math.floor(unixMs) : replica.logTimeAt(this.#epochStartMs);
  }

  /** Log time: the epoch's start plus the primary's monotonic time since; never before the last entry (R23). */
  logTimeMs(): number {
    const now = Math.floor(this.#epochStartLogMs + this.#context.nowMs - this.#epochStartMs);
    const { lastTimeMs } = this.kept.replica;
    return now > lastTimeMs ? now : lastTimeMs;
  }

  /** Something was appended: it leaves at the end of the turn; without followers to wait for it is committed already. */
  changed(): void {
    if (this.primary.followers.length === 0) this.advance();
    else this.#host.replicator.replicate(this);
  }

  /** Looks whether more is committed, and applies it. */
  advance(): void {
    if (this.primary.advance()) this.applyCommitted();
  }

  // ---- what stands in the way

  /** R7, R11: the barrier is committed, and the in-sync set is large enough. */
  get serving(): boolean {
    return this.primary.serving && !this.primary.frozen && !this.ended && !this.lacksCommander;
  }

  /** L3: sessions are renewed here, as long as the lease is held (R12). Below min, too. */
  get hearsSessions(): boolean {
    return this.primary.serving && !this.ended && !this.lacksCommander;
  }

  /** True when writes are taken. */
  get writable(): boolean {
    return this.serving && this.closedFor === null && !this.primary.exhausted;
  }

  /** It does not serve, but is about to: requests may wait. */
  get starting(): boolean {
    return (
      !this.ended && !this.lacksCommander && !this.primary.frozen && (!this.primary.serving || this.closedFor !== null)
    );
  }

  /** Why nothing can be written now, for people. */
  obstacle(): string {
    if (this.lacksCommander) return `partition ${this.id}: ${NO_COMMANDER_TEXT}`;
    if (this.closedFor !== null) return `partition ${this.id}: ${this.closedFor}`;
    if (this.primary.exhausted) return `partition ${this.id}: a new epoch is being opened`;
    const reasons = this.primary.followers
      .map((follower) => this.#host.followers.obstacle(follower))
      .filter((reason) => reason !== null);
    const what = this.primary.frozen ? 'too few replicas are in sync' : 'its first entry is not yet on every replica';
    return `partition ${this.id}: ${[what, ...reasons].join('; ')}`;
  }

  /** Certainly not done: nothing was appended (R7). */
  refuseNow(to: ReplyTarget, messageId: number): false {
    if (this.ended) replyMoved(to, messageId, this.id, this.#context.primaryOf(this.id));
    else replyFail(to, messageId, 'KV_NO_QUORUM', this.obstacle());
    return false;
  }

  get epoch(): number {
    return this.primary.epoch;
  }

  get commitOperation(): number {
    return this.primary.commitOperation;
  }

  /** Of the entries not yet applied, those that no client has asked for. */
  get expiring(): number {
    return this.#expiry.underWay;
  }

  /** Appends the expiry of a slot, unless one is on its way; gives its position, −1 when nothing can be appended. */
  expire(slot: number): number {
    if (!this.writable) return -1;
    const pending = this.#expiry.pending(slot);
    return pending < 0 ? this.#expiry.append(slot, this.logTimeMs()) : pending;
  }

  // ---- writes

  /**
   * A write of a client: `bytes[start, end)` is its body. Kinds as in EntryKind. True when an entry was appended; false
   * when the request was answered without one.
   */
  write(kind: number, to: ReplyTarget, messageId: number, bytes: Uint8Array, start: number, end: number): boolean {
    if (!this.writable) return this.refuseNow(to, messageId);
    const { attachments } = this.state;
    const attachment = attachmentIn(attachments, bytes, start);
    if (refusedAsForeign(attachments, attachment, to, messageId)) return false;
    if (attachment < 0 || attachments.renewals.isEnding(attachment))
      return refuse(to, messageId, 'KV_NO_SESSION', NO_SESSION_TEXT);
    const sequence = readI32(bytes, start + WRITE_SEQUENCE);
    const gate = this.#gateFor(kind, bytes, start);
    const retryAt = to.frames.length;
    if (this.#retries.answeredBefore(kind, attachment, sequence, to, messageId, bytes, start)) {
      gate?.holdWrite(to, retryAt, bytes, start);
      return false;
    }
    if (gate?.refuses(to, messageId)) return false;
    const lowestUnanswered = readI32(bytes, start + WRITE_LOWEST_UNANSWERED);
    const refusal = this.#refusal(kind, attachment, sequence, lowestUnanswered, bytes, start, end);
    if (refusal !== null) return refuse(to, messageId, refusal, this.#refusalText(refusal));
    this.#settleDue(bytes, start);
    if (kind === WriteKind.acquire) this.sessionEnds.asked(bytes, start);
    const isApplied = this.applied === this.log.next && this.#context.settings.reads === 'lease';
    if (isApplied && !gate?.isUnsettled && refusedAtOnce(this, kind, to, messageId, bytes, start, end)) return false;
    const position = this.primary.append(kind, this.logTimeMs(), bytes, start + WRITE_ATTACH_EPOCH, end);
    this.log.own(position, to, messageId);
    // Beyond the window of what is applied, a retry cannot join; applied twice it has no second effect.
    attachments.outcomes.pend(attachment, sequence, position);
    this.changed();
    return true;
  }

  /** S11: what holds back the answer to such a write; null: nothing. */
  #gateFor(kind: number, bytes: Uint8Array, start: number): DurablePartition | null {
    const { gate } = this.kept;
    return gate !== null && writesKey(operationOfEntry(kind), bytes, start) ? gate : null;
  }

  #refusalText(code: Code): string {
    return code === 'KV_NO_QUORUM' ? tooEarlyText(this.locksFromMs - this.#context.nowMs) : refusalText(code);
  }

  #refusal(
    kind: number,
    attachment: number,
    sequence: number,
    lowestUnanswered: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): Code | null {
    if (isBeyondWindow(sequence, lowestUnanswered)) return 'KV_OVERLOADED';
    if (this.isBackedUp) return 'KV_OVERLOADED';
    if (!this.hasRoomForRecord(attachment, sequence, lowestUnanswered)) return 'KV_OUT_OF_MEMORY';
    if (kind === WriteKind.acquire && converts(bytes, start)) return null; // of a lock that is there
    if (kind === WriteKind.acquire && this.#context.nowMs < this.locksFromMs) return 'KV_NO_QUORUM';
    if (kind === WriteKind.acquire && waitsTooMuch(this.state.locks, attachment)) return 'KV_OVERLOADED';
    return this.#hasRoom(operationOfEntry(kind) as OperationRow, bytes, start, end) ? null : 'KV_OUT_OF_MEMORY';
  }

  /** Returns whether there is memory for a write. Locks and new TTLs may use a reserve above the limit for keys (H9). */
  #hasRoom(row: OperationRow, bytes: Uint8Array, start: number, end: number): boolean {
    const { followers } = this.#host;
    const needed = bytesKept(row, bytes, start, end);
    if (row.memory === 'lock') return followers.hasRoomForLock(needed, this);
    if (row.memory !== 'deadline') return needed === 0 || followers.hasRoom(needed, this);
    const { memory } = this.#context;
    return memory.chargedBytes <= memory.limits.deadlines || !addsDeadline(this.state.keys, bytes, start);
  }

  /** R22: whether there is memory for the records of an attachment when there is one of `sequence`. */
  hasRoomForRecord(attachment: number, sequence: number, lowestUnanswered: number): boolean {
    const needed = this.state.attachments.outcomes.bytesNeeded(attachment, sequence, lowestUnanswered);
    return needed === 0 || this.#host.followers.hasRoom(needed, this) || this.#host.followers.hasRoomForSession(this);
  }

  /** A write to a key that is due comes after its expiry. */
  #settleDue(bytes: Uint8Array, start: number): void {
    const { keys } = this.state;
    if (keys.earliestDeadlineMs() > this.logTimeMs()) return;
    const slot = keys.find(bytes, start + WRITE_KEY, keyEndOf(bytes, start));
    if (slot < 0 || keys.deadlineMs(slot) === 0 || keys.deadlineMs(slot) > this.logTimeMs()) return;
    this.expire(slot);
  }

  // ---- commit

  /** A follower has acknowledged: applies and answers what that commits. */
  acknowledged(follower: Follower, epoch: number, operation: number): void {
    if (this.primary.acknowledged(follower, epoch, operation)) this.applyCommitted();
  }

  /** Applies and answers everything committed. Expiries that commit make room for the next ones. */
  applyCommitted(): void {
    if (this.#applying) return;
    this.#applying = true;
    this.#applyAll();
    this.#applying = false;
    if (this.#expiriesApplied || this.sessionEnds.isReady) this.#clearMore();
    dropAcknowledged(this, this.#host);
  }

  #applyAll(): void {
    const { primary, log, state, kept } = this;
    this.#expiriesApplied = false;
    while (kept.applied < primary.commit) {
      const position = kept.applied;
      kept.applied += 1;
      const kind = log.kind(position);
      state.apply(log, position);
      this.#answer(kind, position);
      if (kind === EntryKind.expireKey) this.#expiryApplied(position);
    }
  }

  #expiryApplied(position: number): void {
    this.#expiry.applied(position);
    this.#expiriesApplied = true;
    this.#context.ports.turn.wake();
  }

  #clearMore(): void {
    if (this.sessionEnds.isReady || this.#expiry.hasMore(this.#clearedUntilMs)) this.clearSoon();
  }

  clearSoon(): void {
    this.#host.clearance.wait(this);
  }

  /** Gives up about `most` keys that are due and locks of sessions that have ended; gives how many. */
  clearDue(most: number): number {
    if (!this.writable) return 0;
    let cleared = this.sessionEnds.clear(most);
    if (cleared < most) cleared += this.#expiry.appendDue(this.#clearedUntilMs, this.logTimeMs(), most - cleared);
    if (cleared > 0) this.changed();
    return cleared;
  }

  #answer(kind: number, position: number): void {
    const { state, log } = this;
    const to = log.owner(position) as ReplyTarget | null;
    const messageId = log.tag(position);
    if (state.status === ApplyStatus.queued) this.locks.queued(state.queuedRequest, to, messageId, position);
    if (state.status === ApplyStatus.attached) this.#sessions.attached(state.epoch, state.operation, to?.id ?? 0);
    if (to !== null) {
      log.own(position, null, 0);
      const { status, epoch, operation, payloadHigh, payloadLow } = state;
      const at = to.frames.length;
      if (status === ApplyStatus.granted && fetchesAt(log, position))
        this.locks.grants.grantedAt(position, to, messageId);
      else replyOutcome(kind, status, to, messageId, epoch, operation, payloadHigh, payloadLow);
      const request = requestStart(log, position);
      this.#gateFor(kind, log.data, request)?.holdWrite(to, at, log.data, request);
    }
    this.locks.tellNews(kind);
  }

  // ---- sessions

  /** ATCH: `bytes[start, end)` is its body. */
  attach(to: ReplyTarget, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    if (!this.writable) return void this.refuseNow(to, messageId);
    const { size } = this.state.attachments;
    if (size >= ATTACHMENTS_MAX || this.isBackedUp) {
      return replyFail(to, messageId, 'KV_OVERLOADED', sessionsText(this.id, size));
    }
    if (!this.#host.followers.hasRoomForSession(this)) {
      return replyFail(to, messageId, 'KV_OUT_OF_MEMORY', sessionsText(this.id, size));
    }
    // L3: an attached client counts its lease from when it has sent this, and may not be ended before this is applied.
    const session = bytes.subarray(start + codec.ATTACH_SESSION, start + codec.ATTACH_SESSION + codec.SESSION_BYTES);
    this.renew(session);
    this.#sessions.attaching(session);
    const position = this.primary.append(
      EntryKind.attach,
      this.logTimeMs(),
      bytes,
      start + codec.ATTACH_PARTITION,
      end,
    );
    this.log.own(position, to, messageId);
    this.changed();
  }

  /** Its lease has run out, and its end is about to be appended. */
  ranOut(attachment: Attachment): void {
    this.locks.ranOut(attachment);
  }

  connectionOf(id: number): ReplyTarget | null {
    return this.#host.connections.of(id);
  }

  heardAnew(attachment: Attachment): void {
    this.locks.breaks.heardAnew(attachment);
  }

  /**
   * L3: renews the session's lease here, which was heard over the connection of that number; false: it is not attached, or its
   * end is already appended.
   */
  renew(session: Uint8Array, via = 0): boolean {
    return this.#sessions.renew(session, via);
  }

  /** The session says good-bye. True when nothing of it will remain once what is appended has committed. */
  leave(session: Uint8Array): boolean {
    return this.#sessions.leave(session);
  }

  /** R16: the cluster map names another primary. Who waits for an entry is told that its outcome is not known here. */
  end(): void {
    this.ended = true;
    this.kept.keepTaken(false);
    const { log, kept } = this;
    // R23: who is primary here next goes on from what the clock of this epoch shows: its entries were taken in from nobody.
    kept.replica.lastTakenAtMs = this.#context.nowMs - (this.logTimeMs() - kept.replica.lastTimeMs);
    const primary = this.#context.primaryOf(this.id);
    for (let position = kept.applied; position < log.next; position += 1) {
      const to = log.owner(position) as ReplyTarget | null;
      if (to !== null) replyMoved(to, log.tag(position), this.id, primary, codec.MovedFlag.unknown);
      log.own(position, null, 0);
    }
    this.locks.waits.moved(this.id, primary);
    this.locks.breaks.end();
    this.state.attachments.forgetEpoch();
  }

  /** For how long nothing was heard of a session although it could have been renewed. */
  silentMs(attachment: Attachment): number {
    return this.#sessions.silentMs(attachment);
  }

  /** Everything that time does: keys, sessions and waits that are due. Called every tick. */
  tick(): void {
    if (this.log.first < this.applied) dropAcknowledged(this, this.#host);
    this.#sessions.tick();
    if (!this.serving || !this.lease.holds) return;
    this.#clearedUntilMs = this.logTimeMs();
    this.#clearMore();
    this.locks.tick();
  }
}

/** Answers with an error; nothing was appended. */
function refuse(to: ReplyTarget, messageId: number, code: Code, text: string): false {
  replyFail(to, messageId, code, text);
  return false;
}
