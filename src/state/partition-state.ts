/**
 * The replicated state machine of one partition: its keys, locks, attached sessions and feeds. Only committed log entries
 * change it (R16). `apply` is deterministic, so replicas that have applied the same entries have the same state.
 *
 * Conditions such as compare-and-set and lock grants are evaluated when an entry is applied. The primary therefore
 * needs no view of uncommitted state, and a deposed primary has nothing to undo. The outcome of the last applied entry
 * is left in public fields, from which the primary builds its reply.
 */

import type { Arena } from '../base/arena.ts';
import { readI32, readU16, readU32 } from '../base/bytes.ts';
import { KeyTable } from '../keyspace/key-table.ts';
import { LockTable } from '../lock/lock-table.ts';
import { Losses } from '../lock/losses.ts';
import {
  ATTACH_LEASE,
  ATTACH_NAME,
  ATTACH_NAME_LENGTH,
  ATTACH_SESSION,
  attachUserOf,
} from '../protocol/client-codec.ts';
import { operationOfEntry, WriteKind } from '../protocol/operations.ts';
import { fenceEpoch, fenceLength, fenceLocksIn, fenceOperation, uploadIn, WriteFlag } from '../protocol/write.ts';
import { type Attachment, Attachments, sessionBytes } from '../replication/attachments.ts';
import { EntryKind } from '../replication/entry-kind.ts';
import * as layout from '../replication/entry-layout.ts';
import { isBeyondWindow, type Outcomes, RECORDS_MAX, RecordStatus } from '../replication/outcomes.ts';
import type { ReplicationLog } from '../replication/replication-log.ts';
import { EndedSessions } from './ended-sessions.ts';
import { EntryView } from './entry-view.ts';
import { FeedBudget } from './feeds/feed-budget.ts';
import { FeedTable } from './feeds/feed-table.ts';
import { rejectIfEphemeral, removeEphemeral } from './operations/ephemeral.ts';
import { applyEviction } from './operations/evict.ts';
import { applyWrite } from './operations/index.ts';
import { KeyChange, KeyListeners } from './operations/key-listeners.ts';
import { LockEntries } from './operations/lock-entries.ts';
import { applySaveVersion } from './operations/save-version.ts';
import type { StoredDifference } from './snapshot/base-copy.ts';

/**
 * The possible outcomes of applying a log entry. Those that are recorded for retries have the same numbers in
 * `RecordStatus`.
 */
export const ApplyStatus = {
  applied: 2,
  refused: 3,
  notInteger: 4,
  granted: 5,
  queued: 6,
  busy: 7,
  notHeld: 8,
  /** The write had no effect, because its session was no longer attached when it was applied (R22). */
  noSession: 9,
  /** The entry is internal, so no client receives a reply. */
  internal: 10,
  attached: 11,
  fenced: 12,
  deadlock: 13,
  /**
   * The write is a late duplicate of a request whose reply the client has already received. It had no effect, and the
   * original outcome is no longer recorded (R22).
   */
  forgotten: 14,
  notHolder: 15,
  isEphemeral: 16,
  otherLimit: 17,
  /** The internal entry has evicted its key. */
  evicted: 18,
  read: 19,
  declined: 20,
} as const;

const NONE = -1;

export class PartitionState {
  keys: KeyTable;
  readonly locks: LockTable;
  readonly attachments: Attachments;
  readonly endedSessions: EndedSessions = new EndedSessions();
  /** The recent history of locks that their holders lost, for operators to inspect (L14). */
  readonly losses: Losses;
  /** The entry that is being applied, or that was applied last. */
  readonly entry: EntryView = new EntryView();
  readonly lockEntries: LockEntries;
  readonly keyListeners: KeyListeners = new KeyListeners();
  readonly feeds: FeedTable;
  /** The first `fenceCount` elements are the slots of the locks that fence the current entry. */
  readonly fenceLocks: number[] = [];
  fenceCount = 0;
  /** Set after a differential snapshot, until the local store has been brought up to date (S36). */
  storedDifference: StoredDifference | null = null;

  // These fields hold the outcome of the last applied entry.
  status: number = ApplyStatus.internal;
  epoch = 0;
  operation = 0;
  payloadHigh = 0;
  payloadLow = 0;
  /**
   * The slot of the lock request that was queued, if `status` is `queued`. `locks` reports the effects on other
   * requests.
   */
  queuedRequest: number = NONE;
  /** Called after each entry is applied. It is set only while a caller is waiting for a particular entry. */
  onApplied: (() => void) | null = null;

  readonly #takeUpload: (upload: number) => Uint8Array;

  /**
   * `takeUpload` returns an uploaded large value by number. The value always exists, because an entry that refers to it
   * is appended only after all replicas have received it.
   */
  constructor(arena: Arena, takeUpload: (upload: number) => Uint8Array, feedBudget: FeedBudget = new FeedBudget()) {
    this.keys = new KeyTable(arena);
    this.locks = new LockTable(arena);
    this.attachments = new Attachments(arena);
    this.#takeUpload = takeUpload;
    this.lockEntries = new LockEntries(this.locks, this.entry, this);
    this.losses = new Losses(arena);
    this.feeds = new FeedTable(arena, feedBudget, this);
    this.locks.onExclusiveEnd = (slot): void => {
      if (this.keys.ephemeralCount > 0) removeEphemeral(this, slot);
    };
  }

  /** Replaces the empty key table of a state that is being restored with one that is already filled. */
  adoptKeys(keys: KeyTable): void {
    this.keys = keys;
  }

  /** Frees the state's memory after another state has replaced it. */
  discard(): void {
    this.keys.clear();
    this.locks.discard();
    this.attachments.discard();
    this.feeds.discard();
  }

  /** The approximate memory usage of the partition's state. */
  get bytes(): number {
    const difference = this.storedDifference;
    const differenceBytes = difference?.removals.reduce((sum, { length }) => sum + length, difference.slots.byteLength);
    const controlBytes = this.locks.bytes + this.attachments.bytes + this.losses.bytes + this.feeds.bytes;
    return this.keys.bytes + controlBytes + (differenceBytes ?? 0);
  }

  /** Applies the log entry at `position`, and leaves its outcome in `status` and the related fields. */
  apply(log: ReplicationLog, position: number): void {
    this.entry.read(log, position);
    if (this.keys.notes !== null) this.keys.notes.position = position + 1;
    this.locks.clearChanges();
    if (this.losses.sinceMs === 0) this.losses.sinceMs = this.entry.timeMs;
    this.status = ApplyStatus.internal;
    this.#dispatch(this.entry.kind);
    if (this.onApplied !== null) this.onApplied();
  }

  /** The epoch of the last applied entry, or 0 if none has been applied. */
  get appliedEpoch(): number {
    return this.entry.epoch;
  }

  get appliedOperation(): number {
    return this.entry.operation;
  }

  get appliedRevision(): bigint {
    return (BigInt(this.entry.epoch) << 32n) | BigInt(this.entry.operation >>> 0);
  }

  /** The timestamp of the last applied entry, on the log's clock. */
  get appliedTimeMs(): number {
    return this.entry.timeMs;
  }

  /** Sets the revision and timestamp of the last applied entry after the state was restored from a snapshot (R21). */
  restoredAt(epoch: number, operation: number, timeMs: number): void {
    this.entry.epoch = epoch;
    this.entry.operation = operation;
    this.entry.timeMs = timeMs;
    this.endedSessions.forgetUntil(timeMs);
  }

  #dispatch(kind: number): void {
    switch (kind) {
      case EntryKind.attach:
        return this.#attach();
      case EntryKind.detach:
        return this.#detach();
      case EntryKind.expireKey:
        return this.#expireKey();
      case EntryKind.evictKey:
        if (applyEviction(this)) this.status = ApplyStatus.evicted;
        return;
      case EntryKind.saveVersion:
        return applySaveVersion(this);
      case EntryKind.cancel:
        return this.#cancel();
      case EntryKind.endDelay:
        return this.lockEntries.endDelay();
      case EntryKind.feed:
        return this.feeds.apply();
      case EntryKind.barrier:
        return;
      default:
        return this.#clientWrite(kind);
    }
  }

  #clientWrite(kind: number): void {
    const { attachments } = this;
    const attachment = attachments.find(this.entry.attachEpoch, this.entry.attachOperation);
    if (attachment < 0) {
      this.status = ApplyStatus.noSession;
      this.#dropUpload(kind);
      return;
    }
    const { sequence } = this.entry;
    if (this.#restoreIfDuplicate(kind, attachment, sequence)) {
      this.#dropUpload(kind);
      return;
    }
    this.setOutcome(RecordStatus.refused, 0, 0);
    if (!this.#fenceHolds()) {
      this.#dropUpload(kind);
      this.setOutcome(RecordStatus.fenced, 0, 0);
    } else if (this.keys.ephemeralCount > 0 && rejectIfEphemeral(this, kind)) this.#dropUpload(kind);
    else applyWrite(kind, this, attachment, sequence);
    if (this.status === ApplyStatus.read) return; // A read records its own outcome, with the reply.
    const { lowestUnanswered } = this.entry;
    const { status, epoch, operation, payloadHigh, payloadLow } = this;
    attachments.outcomes.record(
      attachment,
      sequence,
      lowestUnanswered,
      status,
      epoch,
      operation,
      payloadHigh,
      payloadLow,
    );
  }

  /**
   * Returns true if the session's write with this sequence number was already applied. In that case it restores the
   * recorded outcome, so that the duplicate has no effect (R22).
   */
  #restoreIfDuplicate(kind: number, attachment: number, sequence: number): boolean {
    const { outcomes } = this.attachments;
    if (outcomes.isAnswered(attachment, sequence)) {
      this.setOutcome(ApplyStatus.forgotten, 0, 0);
      if (kind === WriteKind.acquire) this.lockEntries.reportWaitState(attachment, sequence);
      return true;
    }
    const status = outcomes.status(attachment, sequence);
    if (status <= RecordStatus.pending) return false;
    this.setOutcome(status, outcomes.epoch(attachment, sequence), outcomes.operation(attachment, sequence));
    if (status === RecordStatus.queued) this.lockEntries.reportWaitState(attachment, sequence);
    this.payloadHigh = outcomes.payloadHigh(attachment, sequence);
    this.payloadLow = outcomes.payloadLow(attachment, sequence);
    return true;
  }

  /** Sets the outcome of the current entry to success, with the entry's own revision. */
  applied(): void {
    this.status = RecordStatus.applied;
    this.epoch = this.entry.epoch;
    this.operation = this.entry.operation;
  }

  /**
   * Sets the outcome of the current entry to an explicit status and revision, typically because the write was rejected.
   */
  setOutcome(status: number, epoch: number, operation: number): void {
    this.status = status;
    this.epoch = epoch;
    this.operation = operation;
    this.payloadHigh = 0;
    this.payloadLow = 0;
  }

  /**
   * Returns the uploaded value that the current entry refers to, or null if its value is inline. Call it once per
   * entry.
   */
  takeUpload(): Uint8Array | null {
    const { entry } = this;
    return entry.hasFlag(WriteFlag.uploaded) ? this.#takeUpload(uploadIn(entry.data, entry.request)) : null;
  }

  /** Discards the uploaded value of a write that has no effect. */
  #dropUpload(kind: number): void {
    if (((operationOfEntry(kind)?.flags ?? 0) & WriteFlag.uploaded) !== 0) this.takeUpload();
  }

  /**
   * Returns whether the current entry is unfenced or each of its locks is held with exactly the given token (L9).
   * It also removes the fence from the end of the entry view.
   */
  #fenceHolds(): boolean {
    const entry = this.entry;
    this.fenceCount = 0;
    if (!entry.hasFlag(WriteFlag.fenced)) return true;
    const { data, request, end, keyEnd } = entry;
    entry.end = end - fenceLength(data, keyEnd, end);
    for (const lock = fenceLocksIn(data, request, end); lock.next();) {
      const slot = this.locks.find(data, lock.keyStart, lock.keyEnd);
      if (slot < 0 || !this.locks.isHeldUnder(slot, fenceEpoch(data, lock.end), fenceOperation(data, lock.end)))
        return false;
      this.fenceLocks[this.fenceCount++] = slot;
    }
    return true;
  }

  #cancel(): void {
    const { data, body, end } = this.entry;
    const attachment = this.#referencedAttachment();
    if (attachment === null) return;
    const sequence = readI32(data, body + layout.CANCEL_SEQUENCE);
    const release = data[body + layout.CANCEL_RELEASE];
    const takesBack = release !== layout.ReleaseGrant.no;
    const isBroken = end > body + layout.CANCEL_BROKEN && data[body + layout.CANCEL_BROKEN] === 1;
    if (isBroken) this.lockEntries.break(attachment, sequence);
    else this.lockEntries.cancel(attachment, sequence, takesBack);
    if (release === layout.ReleaseGrant.yes) recordCancellation(this.attachments.outcomes, attachment.slot, sequence);
  }

  /**
   * Returns the attached session that the current entry refers to in its first 8 bytes, or null if it is no longer
   * attached.
   */
  #referencedAttachment(): Attachment | null {
    const { data, body } = this.entry;
    return this.attachments.atSlot(this.attachments.find(readU32(data, body), readI32(data, body + 4)));
  }

  #attach(): void {
    const { data, request, epoch, operation } = this.entry;
    const { attachments } = this;
    const session = data.subarray(request + ATTACH_SESSION, request + ATTACH_LEASE);
    const nameLength = data[request + ATTACH_NAME_LENGTH] as number;
    const nameStart = request + ATTACH_NAME;
    const leaseMs = readU32(data, request + ATTACH_LEASE);
    let slot = attachments.findSession(session, 0);
    if (slot < 0) {
      const name = wellFormed(data.subarray(nameStart, nameStart + nameLength));
      slot = attachments.add({ epoch, operation, session, leaseMs, name });
      attachments.setUser(slot, attachUserOf(data, request, this.entry.end));
    }
    if (leaseMs > attachments.leaseMs(slot)) attachments.setLease(slot, leaseMs);
    this.status = ApplyStatus.attached;
    this.epoch = attachments.epoch(slot);
    this.operation = attachments.operation(slot);
  }

  #detach(): void {
    const attachment = this.#referencedAttachment();
    if (attachment === null) return;
    this.endedSessions.add(sessionBytes(attachment.session), this.appliedTimeMs);
    this.lockEntries.detach(attachment);
    this.attachments.remove(attachment.slot);
  }

  /**
   * Removes an expired key, unless it was rewritten or its TTL was extended after the expiry entry was appended (R23).
   */
  #expireKey(): void {
    const data = this.entry.data;
    const keyStart = this.entry.body + layout.EXPIRE_KEY;
    const keyEnd = keyStart + readU16(data, this.entry.body + layout.EXPIRE_KEY_LENGTH);
    const slot = this.keys.find(data, keyStart, keyEnd);
    if (slot < 0) return;
    if (this.keys.epoch(slot) !== readU32(data, this.entry.body)) return;
    if (this.keys.operation(slot) !== readI32(data, this.entry.body + 4)) return;
    const deadlineMs = this.keys.deadlineMs(slot);
    if (deadlineMs === 0 || deadlineMs > this.entry.timeMs) return;
    this.keys.remove(slot);
    this.keyListeners.notify(KeyChange.expired, data, keyStart, keyEnd);
  }
}

/**
 * Records a cancelled lock request as rejected, so that it is not granted if it arrives late on a broken connection
 * (L5).
 *
 * If the sequence number is beyond the window of recorded outcomes, the window is moved forward. The client must have
 * received the replies to those earlier requests, but requests that were rejected without a log entry did not advance
 * the window here.
 */
function recordCancellation(outcomes: Outcomes, attachment: number, sequence: number): void {
  if (outcomes.isAnswered(attachment, sequence)) return;
  const current = outcomes.lowestUnanswered(attachment);
  const lowestUnanswered = isBeyondWindow(sequence, current) ? (sequence - RECORDS_MAX + 1) | 0 : current;
  outcomes.record(attachment, sequence, lowestUnanswered, RecordStatus.busy, 0, 0, 0, 0);
}

const decoder = new TextDecoder();
const encoder = new TextEncoder();

/** Returns a client name as valid UTF-8, with invalid sequences replaced. */
function wellFormed(name: Uint8Array): Uint8Array {
  return encoder.encode(decoder.decode(name));
}
