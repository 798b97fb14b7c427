/**
 * The primary role for one partition during one epoch. It accepts requests, appends writes to the log and replies when
 * they are committed (R5, R7, R11, R22, R23).
 *
 * Ordinary requests allocate no objects. Requests that wait longer, such as lock waits and reads of an expiring key,
 * are tracked separately. When the cluster map assigns another primary, this role ends and waiting clients are
 * redirected (R16).
 *
 * Each epoch has its own instance, so pending requests and timers cannot leak into the next epoch.
 */

import { readI32 } from '../../base/bytes.ts';
import { origins } from '../../base/origins.ts';
import type { Code } from '../../errors.ts';
import { patchedBytesIn } from '../../protocol/atomic-codec.ts';
import * as codec from '../../protocol/client-codec.ts';
import { tooEarlyText } from '../../protocol/error-texts.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOfEntry, WriteKind, writesKey } from '../../protocol/operations.ts';
import {
  converts,
  hasFlag,
  isDeferrableRelease,
  keyEndOf,
  skipsGrace,
  WRITE_ATTACH_EPOCH,
  WRITE_KEY,
  WRITE_LOWEST_UNANSWERED,
  WRITE_SEQUENCE,
  WriteFlag,
} from '../../protocol/write.ts';
import { ATTACHMENT_BYTES, ATTACHMENTS_MAX } from '../../replication/attachments.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import { type Follower, FollowerState } from '../../replication/follower.ts';
import { isBeyondWindow, isVeryOld } from '../../replication/outcomes.ts';
import { Primary } from '../../replication/primary.ts';
import type { ReplicationLog } from '../../replication/replication-log.ts';
import { ApplyStatus, type PartitionState } from '../../state/partition-state.ts';
import { isGatewayName } from '../access/access.ts';
import type { Connection } from '../connection/connection.ts';
import { unitsOfBulk } from '../connection/fair-share.ts';
import { type ReplyTarget, replyEarly, replyFail, replyMoved } from '../connection/reply.ts';
import { attachmentIn, rejectIfForeignAttachment } from '../connection/session-ownership.ts';
import { memoryText, NO_COMMANDER_TEXT, NO_SESSION_TEXT, rejectionText, sessionsText } from '../connection/texts.ts';
import type { NodeContext } from '../context.ts';
import type { DurablePartition } from '../durable/durable-partition.ts';
import { PrimaryLocks } from '../locks/primary-locks.ts';
import type { QuotaLedger } from '../policies/quota-ledger.ts';
import type { WritePace } from '../replication/write-pace.ts';
import { Absences } from './absences.ts';
import {
  addsDeadline,
  bytesAddedBy,
  exceedsBatchBacklog,
  hasDelay,
  isBackedUp,
  isPaced,
  isSignalWrite,
  LOCK_REQUESTS_MAX,
  mayWait,
  reserveOf,
  UNCHECKED_WAITS_MAX,
} from './admission.ts';
import { EpochLease } from './epoch-lease.ts';
import { rejectWithoutEntry } from './fast-rejection.ts';
import { KeyExpiry } from './key-expiry.ts';
import { LoggedReads } from './logged-reads.ts';
import { replyOutcome, replyReport } from './outcome.ts';
import { PacedWrites } from './paced-writes.ts';
import { PartitionReads } from './partition-reads.ts';
import type { PartitionReplica } from './partition-replica.ts';
import { PartitionSessions } from './partition-sessions.ts';
import type { PrimaryHost } from './primary-host.ts';
import { Retries } from './retries.ts';
import { SessionEnds } from './session-ends.ts';
import { WaveSpans } from './wave-spans.ts';

export interface PrimaryEpoch {
  readonly epoch: number;
  /** The current Unix time. It initializes the log's clock if the partition has no entries yet. */
  readonly unixMs: number;
  /** Overrides the maximum number of operations in an epoch, for tests. */
  readonly operationsMax?: number;
}

export class PartitionPrimary {
  readonly id: number;
  readonly replica: PartitionReplica;
  readonly primary: Primary;
  readonly lease: EpochLease;
  readonly reads: PartitionReads;
  readonly locks: PrimaryLocks;
  readonly sessions: PartitionSessions;
  readonly sessionEnds: SessionEnds;
  readonly expiry: KeyExpiry;
  readonly waves: WaveSpans;
  readonly absences: Absences;
  /** True if the partition is scheduled for replication at the end of this event-loop turn. */
  dirty = false;
  /** The commit point that was last sent to the followers. */
  commitSent = 0;
  /** The version of the partition's entry in the cluster map that this primary was last configured with. */
  version = 0;
  /** True once this primary's epoch has ended. */
  ended = false;
  /** The reason why writes are suspended during a hand-over to another primary, or null if they are not suspended. */
  closedFor: string | null = null;
  /** True if this node has been without a commander for so long that it must stop serving requests (R9). */
  lacksCommander = false;
  /**
   * The monotonic time before which no lock is granted, because clients may still hold leases from before a restart or
   * data loss (R9).
   */
  locksFromMs = 0;
  /** Maps the log position of each entry with a large value to the members that have received that value. */
  readonly holders: Map<number, Set<number>> = new Map();
  /** The limits on key writes, one for each follower that is catching up from a snapshot (H7). */
  readonly paces: WritePace[] = [];
  /** True while the partition is queued for the background cleanup of expired keys and ended sessions. */
  clearing = false;
  /** The entries in flight that change the use of a quota, or null if this epoch has had none. */
  ledger: QuotaLedger | null = null;
  readonly #context: NodeContext;
  readonly #host: PrimaryHost;
  #epochStartMs = 0; // This is a monotonic time.
  #epochStartLogMs = 0;
  #applying = false;
  #expiriesApplied = false;
  /** The log time up to which expired keys are being removed. Each tick advances it. */
  #clearedUntilMs = 0;
  readonly #retries: Retries;
  readonly #paced: PacedWrites;
  readonly #loggedReads: LoggedReads;

  /** Starts a new epoch as primary. The caller then adds the followers. */
  constructor(replica: PartitionReplica, primaryEpoch: PrimaryEpoch, context: NodeContext, host: PrimaryHost) {
    this.id = replica.id;
    this.replica = replica;
    this.#context = context;
    this.#host = host;
    const { core, state } = replica;
    this.#initLogTime(primaryEpoch.unixMs);
    replica.setRetainsApplied(true);
    for (let position = replica.log.first; position < replica.log.next; position += 1) {
      if (replica.uploadAt(position) < 0) continue;
      if (position >= replica.applied) this.holders.set(position, new Set());
      else core.dropBefore(position + 1); // The large value was released earlier, so this entry cannot be resent.
    }
    this.primary = new Primary(core, primaryEpoch.epoch, this.#epochStartLogMs, primaryEpoch.operationsMax);
    this.lease = new EpochLease(context);
    this.waves = new WaveSpans(host.waveProgress);
    this.absences = new Absences(this, host.absenceTokens, context.ports.random);
    this.reads = new PartitionReads(this, context, host);
    this.sessionEnds = new SessionEnds(this);
    this.sessions = new PartitionSessions(this);
    this.expiry = new KeyExpiry(state.keys, this.primary, replica.log);
    this.locks = new PrimaryLocks(this, host.losses, this.#context.lockWaits);
    this.#retries = new Retries(this);
    this.#paced = new PacedWrites(context);
    this.#loggedReads = new LoggedReads(this, host, this.#retries);
    state.attachments.forgetEpoch();
  }

  get state(): PartitionState {
    return this.replica.state;
  }

  get log(): ReplicationLog {
    return this.replica.core.log;
  }

  /** The log position of the first entry that has not been applied yet. */
  get applied(): number {
    return this.replica.applied;
  }

  get isBackedUp(): boolean {
    return isBackedUp(this.log, this.applied);
  }

  get nowMs(): number {
    return this.#context.nowMs;
  }

  // ---- epoch and time

  /**
   * Initializes the log's clock for this epoch. It continues from the last entry's timestamp plus the monotonic time
   * since that entry was received. The wall clock is used only if the partition has no entries yet (R23).
   */
  #initLogTime(unixMs: number): void {
    const { core } = this.replica;
    this.#epochStartMs = this.#context.nowMs;
    this.#epochStartLogMs = core.lastTimeMs === 0 ? Math.floor(unixMs) : core.logTimeAt(this.#epochStartMs);
  }

  /**
   * Returns the current time on the log's clock: its value at the start of the epoch plus the monotonic time since. The
   * result is never earlier than the last entry's timestamp (R23).
   */
  logTimeMs(): number {
    const now = Math.floor(this.#epochStartLogMs + this.#context.nowMs - this.#epochStartMs);
    return Math.max(now, this.replica.core.lastTimeMs);
  }

  /**
   * Schedules replication of newly appended entries for the end of the event-loop turn. Without followers, it commits
   * them immediately.
   */
  changed(): void {
    if (this.primary.followers.length === 0) this.advance();
    else this.#host.replicator.replicate(this);
  }

  /** Advances the commit point if possible, and applies the newly committed entries. */
  advance(): void {
    if (this.primary.advance()) this.applyCommitted();
  }

  // ---- availability

  /**
   * True if the primary can serve requests: the first entry of its epoch is committed, and enough replicas are in sync
   * (R7, R11).
   */
  get serving(): boolean {
    return this.primary.serving && !this.primary.frozen && !this.ended && !this.lacksCommander;
  }

  /**
   * True if the primary renews sessions, under its lease or after a confirmation (L3). Renewals continue even when
   * too few replicas are in sync for writes.
   */
  get acceptsRenewals(): boolean {
    return this.primary.serving && !this.ended && !this.lacksCommander;
  }

  /** True if the primary currently accepts writes. */
  get writable(): boolean {
    return this.serving && this.closedFor === null && !this.primary.exhausted;
  }

  /**
   * True if the primary is starting up or being handed over, so that requests should wait briefly instead of failing.
   */
  get starting(): boolean {
    return (
      !this.ended && !this.lacksCommander && !this.primary.frozen && (!this.primary.serving || this.closedFor !== null)
    );
  }

  /** Returns an error message that explains why the partition cannot accept writes now. */
  blockingReason(): string {
    if (this.lacksCommander) return `partition ${this.id}: ${NO_COMMANDER_TEXT}`;
    if (this.closedFor !== null) return `partition ${this.id}: ${this.closedFor}`;
    if (this.primary.exhausted) return `partition ${this.id}: the primary is starting a new epoch`;
    const reasons = this.primary.followers
      .map((follower) => this.#host.followers.blockingReason(follower))
      .filter((reason) => reason !== null);
    const what = this.primary.frozen
      ? 'too few replicas are in sync'
      : "the new primary's first log entry has not reached every replica yet";
    return `partition ${this.id}: ${[what, ...reasons].join('; ')}`;
  }

  /**
   * Replies with a redirect or KV_NO_QUORUM because the partition is unavailable. Nothing was appended, so the request
   * certainly had no effect (R7).
   */
  rejectAsUnavailable(to: ReplyTarget, messageId: number): false {
    if (this.ended) replyMoved(to, messageId, this.id, this.#context.primaryOf(this.id));
    else replyFail(to, messageId, 'KV_NO_QUORUM', this.blockingReason());
    return false;
  }

  get epoch(): number {
    return this.primary.epoch;
  }

  get commitOperation(): number {
    return this.primary.commitOperation;
  }

  /** The number of unapplied log entries that expire keys. */
  get expiring(): number {
    return this.expiry.inFlight;
  }

  /**
   * Appends an expiry entry for the key in `slot`, unless one is already in flight. Returns the entry's log position,
   * or −1 if the partition is not writable.
   */
  expire(slot: number): number {
    if (!this.writable) return -1;
    const pending = this.expiry.pending(slot);
    return pending < 0 ? this.expiry.append(slot, this.logTimeMs()) : pending;
  }

  // ---- writes

  /**
   * Handles the client write in `bytes[start, end)`, whose `kind` is an `EntryKind`. Returns true if it appended a log
   * entry, and false if the request was rejected or was a retry.
   */
  write(kind: number, to: ReplyTarget, messageId: number, bytes: Uint8Array, start: number, end: number): boolean {
    if (!this.writable) return this.rejectAsUnavailable(to, messageId);
    const { attachments } = this.state;
    const attachment = attachmentIn(attachments, bytes, start);
    if (rejectIfForeignAttachment(attachments, attachment, to, messageId)) return false;
    if (attachment < 0 || attachments.renewals.isEnding(attachment))
      return reject(to, messageId, 'KV_NO_SESSION', NO_SESSION_TEXT);
    if (kind === WriteKind.read || kind === WriteKind.multiRead)
      return this.#loggedReads.handle(kind, attachment, to, messageId, bytes, start, end);
    const sequence = readI32(bytes, start + WRITE_SEQUENCE);
    const paced = this.#paced.bySession.size > 0 ? this.#paced.bySession.get(attachment) : undefined;
    paced?.delete(sequence);
    const gate = this.#gateFor(kind, bytes, start, end);
    const retryAt = to.frames.length;
    if (this.#retries.handleIfRetry(kind, attachment, sequence, to, messageId, bytes, start)) {
      gate?.holdWrite(to, retryAt, kind, bytes, start, end);
      return false;
    }
    if (gate?.rejectIfStalled(to, messageId)) return false;
    const isEarly = this.#retries.isEarly(kind, attachment, bytes, start);
    const lowestUnanswered = readI32(bytes, start + WRITE_LOWEST_UNANSWERED);
    const built = kind === WriteKind.atomic ? patchedBytesIn(bytes, keyEndOf(bytes, start), end) : 0;
    const rejection = this.#checkAdmission(kind, attachment, sequence, lowestUnanswered, built, bytes, start, end);
    if (rejection !== null && kind === WriteKind.acquire && isVeryOld(sequence, lowestUnanswered)) {
      // The request has waited while its session made 2^31 other writes, so its retry only seems to be ahead.
      this.#retries.joinWait(kind, attachment, sequence, to, messageId, bytes, start);
      return false;
    }
    if (rejection === 'KV_OUT_OF_MEMORY') return this.#rejectForMemory(kind, to, messageId, bytes, start, end);
    if (paced !== undefined && isEarly && rejection === null) this.#paced.add(kind, attachment, bytes, start);
    if (rejection !== null) return reject(to, messageId, rejection, this.#rejectionText(rejection, kind));
    if (isEarly) return replyEarly(to, messageId);
    const { policies } = this.#host;
    const violation = policies.isOn ? policies.check(this, kind, bytes, start, end) : null;
    // A gateway orders each user's commands itself, and one user's quota must not delay the messages of the others.
    if (violation?.code === 'KV_OVERLOADED' && !isGatewayName(to.name ?? ''))
      this.#paced.add(kind, attachment, bytes, start);
    if (violation !== null) return reject(to, messageId, violation.code, violation.text);
    if (!this.expireDueKeys(kind, bytes, start, end)) return this.rejectAsUnavailable(to, messageId);
    if (kind === WriteKind.acquire) this.sessionEnds.onLockRequested(bytes, start);
    const isApplied = this.applied === this.log.next && this.#context.settings.reads === 'lease';
    if (isApplied && rejectWithoutEntry(this, kind, attachment, to, messageId, bytes, start, end)) return false;
    if (policies.isOn) to.units += policies.onAdmitted(this, kind, bytes, start, end);
    if (kind === WriteKind.atomic) this.absences.resolve(bytes, keyEndOf(bytes, start), end, true);
    const position = this.primary.append(kind, this.logTimeMs(), bytes, start + WRITE_ATTACH_EPOCH, end);
    this.log.setOwner(position, to, messageId);
    if (built > 0) {
      this.log.addBuiltBytes(built);
      to.units += unitsOfBulk(built);
    }
    // A retry cannot be matched to this entry if its sequence number is outside the window of recorded outcomes. That
    // is safe, because a duplicate entry has no effect when it is applied.
    attachments.outcomes.markPending(attachment, sequence, position);
    if (kind === WriteKind.release && this.#mayDefer(position, bytes, start)) this.#host.replicator.defer(this);
    else this.changed();
    return true;
  }

  /**
   * Appends a session's first write after its unapplied attach entry (R31). Returns false, without replying, if the
   * write is near a limit, because only `write` can apply the session's shares and reserves.
   */
  writeFirst(
    row: OperationRow,
    to: ReplyTarget,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    const kind = row.entryKind;
    if (kind === null || !row.mutates || !this.writable || this.isBackedUp || this.paces.length > 0) return false;
    const mustWait =
      kind === WriteKind.acquire
        ? this.state.locks.waiting >= UNCHECKED_WAITS_MAX ||
          this.state.locks.requests.size >= LOCK_REQUESTS_MAX ||
          this.#mustWaitForGrace(bytes, start, end)
        : hasFlag(bytes, start, WriteFlag.follows) || exceedsBatchBacklog(kind, end - start, this.log, this.applied);
    if (
      mustWait ||
      readI32(bytes, start + WRITE_SEQUENCE) !== origins.sequence ||
      readI32(bytes, start + WRITE_LOWEST_UNANSWERED) !== origins.sequence
    )
      return false;
    if (kind === WriteKind.atomic && patchedBytesIn(bytes, keyEndOf(bytes, start), end) > 0) return false;
    const needed = ATTACHMENT_BYTES + bytesAddedBy(row, this.state.keys, bytes, start, end);
    if (!this.#host.followers.hasMemory(needed, this)) return false;
    const { policies } = this.#host;
    if (policies.isOn && !policies.passes(this, kind, bytes, start, end)) return false;
    if (this.#gateFor(kind, bytes, start, end)?.rejectIfStalled(to, messageId)) return true;
    if (!this.expireDueKeys(kind, bytes, start, end)) return false;
    if (kind === WriteKind.acquire) this.sessionEnds.onLockRequested(bytes, start);
    if (policies.isOn) to.units += policies.onAdmitted(this, kind, bytes, start, end);
    if (kind === WriteKind.atomic) this.absences.resolve(bytes, keyEndOf(bytes, start), end, true);
    const position = this.primary.append(kind, this.logTimeMs(), bytes, start + WRITE_ATTACH_EPOCH, end);
    this.log.setOwner(position, to, messageId);
    this.changed();
    return true;
  }

  /** Returns true if no client waits for the release at `position`. An entry that is in flight may be a waiter (L6). */
  #mayDefer(position: number, bytes: Uint8Array, start: number): boolean {
    if (this.primary.followers.length === 0 || !isDeferrableRelease(bytes, start)) return false;
    return (this.dirty || this.applied === position) && this.state.locks.waiting === 0;
  }

  /**
   * Returns the gate that delays this write's reply until the durable store has the change, or null if the reply need
   * not wait (S11).
   */
  #gateFor(kind: number, bytes: Uint8Array, start: number, end: number): DurablePartition | null {
    const { gate } = this.replica;
    if (gate === null || !writesKey(operationOfEntry(kind), bytes, start)) return null;
    return gate.needsStore(kind, bytes, start, end) ? gate : null;
  }

  /** Rejects a write for which there is no memory, with an error that clients retry if eviction can free it (C35). */
  #rejectForMemory(kind: number, to: ReplyTarget, id: number, bytes: Uint8Array, start: number, end: number): false {
    const { evictor } = this.#host;
    const row = operationOfEntry(kind) as OperationRow;
    const code = evictor.onRejected(bytesAddedBy(row, this.state.keys, bytes, start, end), this);
    const cause = this.#host.followers.causeOfRejection(this);
    return reject(to, id, code, memoryText(code, evictor.isOn, reserveOf(row, bytes, start, end), cause));
  }

  #rejectionText(code: Code, kind: number): string {
    if (code === 'KV_OVERLOADED' && kind === WriteKind.acquire && this.state.locks.requests.size >= LOCK_REQUESTS_MAX)
      return `partition ${this.id} has reached its limit of ${LOCK_REQUESTS_MAX} held and awaited locks; release some, or spread the locks over more partitions`;
    return code === 'KV_NO_QUORUM' ? tooEarlyText(this.locksFromMs - this.#context.nowMs) : rejectionText(code);
  }

  #checkAdmission(
    kind: number,
    attachment: number,
    sequence: number,
    lowestUnanswered: number,
    builtBytes: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): Code | null {
    if (isBeyondWindow(sequence, lowestUnanswered)) return 'KV_OVERLOADED';
    if (this.isBackedUp) return 'KV_OVERLOADED';
    if (
      (this.paces.length > 0 && isPaced(this, kind, bytes, start, end)) ||
      (this.#paced.bySession.size > 0 && this.#paced.blocks(kind, attachment, bytes, start, end)) ||
      exceedsBatchBacklog(kind, end - start + builtBytes, this.log, this.applied)
    ) {
      this.#paced.add(kind, attachment, bytes, start);
      return 'KV_OVERLOADED';
    }
    if (!this.hasMemoryForRecord(attachment, sequence, lowestUnanswered)) return 'KV_OUT_OF_MEMORY';
    // A conversion changes a lock that is already held.
    if (kind === WriteKind.acquire && converts(bytes, start)) return null;
    if (kind === WriteKind.acquire && this.#mustWaitForGrace(bytes, start, end)) return 'KV_NO_QUORUM';
    if (kind === WriteKind.acquire && this.state.locks.requests.size >= LOCK_REQUESTS_MAX) return 'KV_OVERLOADED';
    if (kind === WriteKind.acquire && !mayWait(this, attachment, this.#context.shares)) return 'KV_OVERLOADED';
    return this.#hasMemory(operationOfEntry(kind) as OperationRow, attachment, bytes, start, end)
      ? null
      : 'KV_OUT_OF_MEMORY';
  }

  /** Returns whether a lock request must wait because locks from before a restart may still be held (R9, C22). */
  #mustWaitForGrace(bytes: Uint8Array, start: number, end: number): boolean {
    return this.#context.nowMs < this.locksFromMs && !skipsGrace(bytes, keyEndOf(bytes, start), end);
  }

  /**
   * Returns whether there is memory for a write. Locks, ephemeral keys, signals, new TTLs and the pause of a schedule
   * may use a reserve above the limit for keys (H9).
   */
  #hasMemory(row: OperationRow, attachment: number, bytes: Uint8Array, start: number, end: number): boolean {
    const { followers } = this.#host;
    // An uploaded value was admitted before it was sent to the backups, and is already in their memory.
    if (this.#host.evictor.isOn && hasFlag(bytes, start, WriteFlag.uploaded)) return true;
    const needed = bytesAddedBy(row, this.state.keys, bytes, start, end);
    const { memory, shares } = this.#context;
    if (memory.chargedBytes > memory.limits.deadlines && addsDeadline(row, this.state.keys, bytes, start, end))
      return false;
    if (needed === 0 || followers.hasMemory(needed, this)) return true;
    if (memory.isArenaExhausted) return false;
    const user = this.state.attachments.user(attachment);
    if (row.memory === 'lock') return shares.admitLockBytes(user, needed, hasDelay(bytes, start, end));
    if (isSignalWrite(row, this.state.keys, bytes, start, end)) return memory.admitSignals(needed, this.#context.nowMs);
    return reserveOf(row, bytes, start, end) !== null && shares.admitEphemeralBytes(user, needed);
  }

  /** Returns whether there is enough memory to record the outcome of write `sequence` for a session's retries (R22). */
  hasMemoryForRecord(attachment: number, sequence: number, lowestUnanswered: number): boolean {
    const needed = this.state.attachments.outcomes.bytesNeeded(attachment, sequence, lowestUnanswered);
    if (needed === 0 || this.#host.followers.hasMemory(needed, this)) return true;
    return this.#host.followers.hasMemoryForSession(needed, this, this.state.attachments.user(attachment));
  }

  /**
   * Appends the expiry of each key of a write whose TTL has ended, so that the write is ordered after it. Returns false
   * if that has used up the epoch's operation numbers.
   */
  expireDueKeys(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    if (this.state.keys.earliestDeadlineMs() > this.logTimeMs()) return true;
    const keyEnd = keyEndOf(bytes, start);
    const { keys } = operationOfEntry(kind) as OperationRow;
    if (keys === null || keys.checksExpiry) this.#expireIfDue(bytes, start + WRITE_KEY, keyEnd);
    else
      for (const key = keys.keysIn(bytes, keyEnd, end); key.next();) this.#expireIfDue(bytes, key.keyStart, key.keyEnd);
    if (this.writable) return true;
    // No write follows that would replicate these entries, and the next epoch starts only after they are committed.
    this.changed();
    return false;
  }

  #expireIfDue(bytes: Uint8Array, keyStart: number, keyEnd: number): void {
    const { keys } = this.state;
    const slot = keys.find(bytes, keyStart, keyEnd);
    if (slot < 0 || keys.deadlineMs(slot) === 0 || keys.deadlineMs(slot) > this.logTimeMs()) return;
    this.expire(slot);
  }

  // ---- commit

  /** Handles a follower's acknowledgement, and applies and replies to the entries that it commits. */
  acknowledged(follower: Follower, epoch: number, operation: number): void {
    if (this.primary.onAcknowledged(follower, epoch, operation)) this.applyCommitted();
    if (this.holders.size > 0) this.#host.largeWrites.onAcknowledged();
  }

  /**
   * Applies all committed entries and replies to their clients. It then schedules further expiries and trims the log.
   */
  applyCommitted(): void {
    if (!this.waves.isEmpty) this.waves.onCommitted(this.primary.commit);
    if (this.#applying) return;
    this.#applying = true;
    this.#applyAll();
    this.#applying = false;
    this.ledger?.settleBefore(this.applied);
    if (this.#expiriesApplied || this.sessionEnds.isReady) this.#clearMore();
    dropAcknowledged(this, this.#host);
  }

  #applyAll(): void {
    const { primary, log, state, replica } = this;
    this.#expiriesApplied = false;
    while (replica.applied < primary.commit) {
      const position = replica.applied;
      replica.applied += 1;
      state.apply(log, position);
      const { kind } = state.entry;
      if (kind === WriteKind.atomic) this.absences.onTransactionApplied();
      if (kind === WriteKind.read || kind === WriteKind.multiRead) this.#loggedReads.onApplied(kind, position);
      else this.#reply(kind, position);
      if (kind === EntryKind.evictKey) this.#onEvictionApplied(position, state.status === ApplyStatus.evicted);
      if (kind === EntryKind.expireKey || kind === EntryKind.evictKey) this.#expiryApplied(position);
      else if (kind === WriteKind.atomic) this.#context.transactions.record(state);
    }
  }

  #onEvictionApplied(position: number, isEvicted: boolean): void {
    this.#host.evictor.onApplied(this, isEvicted);
    this.ledger?.onEvictionApplied(position, isEvicted);
  }

  #expiryApplied(position: number): void {
    this.expiry.applied(position);
    this.#expiriesApplied = true;
    this.#context.ports.turn.wake();
  }

  #clearMore(): void {
    if (this.sessionEnds.isReady || this.expiry.hasMore(this.#clearedUntilMs)) this.clearSoon();
  }

  clearSoon(): void {
    this.#host.clearance.wait(this);
  }

  /** Removes up to about `most` expired keys and locks of ended sessions. Returns the number removed. */
  clearDue(limit: number): number {
    if (!this.writable) return 0;
    let cleared = this.sessionEnds.clear(limit);
    if (cleared < limit) cleared += this.expiry.appendDue(this.#clearedUntilMs, this.logTimeMs(), limit - cleared);
    if (this.locks.permits.hasWork) cleared += this.locks.permits.appendDue(this.logTimeMs());
    if (cleared > 0) this.changed();
    return cleared;
  }

  #reply(kind: number, position: number): void {
    const { state, log } = this;
    const to = log.owner(position) as ReplyTarget | null;
    const messageId = log.tag(position);
    if (state.status === ApplyStatus.queued) this.locks.queued(state.queuedRequest, to, messageId, position);
    if (state.status === ApplyStatus.attached) this.sessions.attached(state.epoch, state.operation, to?.id ?? 0);
    if (to !== null) {
      log.setOwner(position, null, 0);
      const { status, epoch, operation, payloadHigh, payloadLow } = state;
      if (kind === WriteKind.acquire && state.locks.permits.bytes > 0) this.locks.reportOtherLimit(to, messageId);
      const at = to.frames.length;
      if (status === ApplyStatus.granted) this.locks.grants.replyToEntry(to, messageId);
      else if (status === ApplyStatus.read && kind === WriteKind.atomic && state.entry.hasFlag(WriteFlag.reportsKeys)) {
        const { attachments, entry } = state;
        const attachment = attachments.find(entry.attachEpoch, entry.attachOperation);
        replyReport(attachments.outcomes, attachment, entry.sequence, to, messageId);
      } else replyOutcome(kind, status, to, messageId, epoch, operation, payloadHigh, payloadLow);
      const { data, request, end } = state.entry;
      this.#gateFor(kind, data, request, end)?.holdWrite(to, at, kind, data, request, end);
    }
    this.locks.onApplied(kind);
  }

  // ---- sessions

  /**
   * Handles the request in `bytes[start, end)` to attach a session to this partition (ATCH). `firstWriter` is the
   * connection on which the session's first write follows (R31).
   */
  attach(
    to: ReplyTarget,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    firstWriter?: Connection,
  ): void {
    if (!this.writable) return void this.rejectAsUnavailable(to, messageId);
    const { size } = this.state.attachments;
    const user = codec.attachUserOf(bytes, start, end);
    const isWithinShare = this.#context.shares.admitSession(user, this.state, this.log.next - this.applied);
    if (size >= ATTACHMENTS_MAX || this.isBackedUp || !isWithinShare)
      return replyFail(to, messageId, 'KV_OVERLOADED', sessionsText(this.id, size));
    if (!this.#host.followers.hasMemoryForSession(ATTACHMENT_BYTES + end - start, this, user))
      return replyFail(to, messageId, this.#host.evictor.onRejected(0, this), sessionsText(this.id, size));
    // An already attached client counts its lease from when it sent this request, so the session must not expire before
    // the entry is applied (L3).
    const session = bytes.subarray(start + codec.ATTACH_SESSION, start + codec.ATTACH_SESSION + codec.SESSION_BYTES);
    this.sessions.renew(session);
    this.sessions.attaching(session, firstWriter !== undefined);
    const body = start + codec.ATTACH_PARTITION;
    const position = this.primary.append(EntryKind.attach, this.logTimeMs(), bytes, body, end);
    if (firstWriter !== undefined) {
      const operation = this.log.operation(position);
      firstWriter.pendingAttachment = { partition: this.id, position, epoch: this.epoch, operation };
    }
    this.log.setOwner(position, to, messageId);
    this.changed();
  }

  connectionOf(id: number): ReplyTarget | null {
    return this.#host.connections.of(id);
  }

  /**
   * Steps down as primary. Clients with uncommitted writes are redirected and informed that the outcome is unknown
   * (R16).
   */
  end(): void {
    this.ended = true;
    this.absences.end();
    this.waves.onCommitted(this.log.next);
    this.ledger?.settleBefore(this.log.next);
    this.replica.setRetainsApplied(false);
    const { log, replica } = this;
    // Save the log's clock, so that it continues from here if this node becomes primary again. A primary has no receive
    // time for its own entries (R23).
    replica.core.lastTakenAtMs = this.#context.nowMs - (this.logTimeMs() - replica.core.lastTimeMs);
    const primary = this.#context.primaryOf(this.id);
    for (let position = replica.applied; position < log.next; position += 1) {
      const to = log.owner(position) as ReplyTarget | null;
      if (to !== null) replyMoved(to, log.tag(position), this.id, primary, codec.MovedFlag.unknown);
      log.setOwner(position, null, 0);
    }
    this.locks.waits.moved(this.id, primary);
    this.locks.breaks.end();
    this.state.attachments.forgetEpoch();
  }

  /** Expires keys, sessions and lock waits, and trims the log. Called on every timer tick. */
  tick(): void {
    if (this.log.first < this.applied) dropAcknowledged(this, this.#host);
    this.sessions.tick();
    if (this.#paced.bySession.size > 0) this.#paced.forgetAbandoned();
    if (!this.serving || !this.lease.isInContact) return;
    this.#clearedUntilMs = this.logTimeMs();
    this.#clearMore();
    this.locks.tick();
  }
}

/** Replies with an error and returns false, to indicate that no log entry was appended. */
function reject(to: ReplyTarget, messageId: number, code: Code, text: string): false {
  replyFail(to, messageId, code, text);
  return false;
}

/**
 * Drops the log entries that are applied locally and that no follower still needs to catch up from the log, together
 * with the large values that they refer to.
 */
function dropAcknowledged(partition: PartitionPrimary, host: PrimaryHost): void {
  const { replica, log } = partition;
  if (partition.holders.size > 0) dropLarge(partition, host);
  const position = Math.min(replica.applied, firstNeeded(partition, host));
  if (position > log.first) replica.core.dropBefore(position);
}

/**
 * Releases applied large values that are not retained for any follower. The log is trimmed past their entries, which
 * can no longer be resent.
 */
function dropLarge(partition: PartitionPrimary, host: PrimaryHost): void {
  const { replica } = partition;
  const from = firstNeeded(partition, host);
  for (const [position, holders] of partition.holders) {
    if (position >= replica.applied || position >= from) continue;
    const upload = position >= replica.log.first ? replica.uploadAt(position) : -1;
    partition.holders.delete(position);
    host.largeWrites.discardUpload(upload, holders);
    replica.releaseValue(upload);
    if (position >= replica.log.first) replica.core.dropBefore(position + 1);
  }
}

/** Returns the first log position that is still needed by a follower that the primary waits for. */
function firstNeeded(partition: PartitionPrimary, host: PrimaryHost): number {
  const { followers } = partition.primary;
  let from = partition.log.next;
  for (let index = 0; index < followers.length; index += 1) {
    const follower = followers[index] as Follower;
    const mayNeedHistory = follower.state === FollowerState.unknown && partition.replica.historyBytes > 0;
    const neededFrom = mayNeedHistory ? partition.log.first : follower.neededFrom;
    if (neededFrom < from && (follower.mustHold || host.followers.shouldRetainLogFor(follower, partition))) {
      from = neededFrom;
    }
  }
  return from;
}
