/**
 * What one partition knows: its keys, its locks and the sessions attached to it, driven by committed entries alone
 * (R16). `apply` is deterministic: every replica that applied the same entries holds the same. Conditions (compare and
 * set, who gets a lock) are decided here, when an entry is applied, so the primary needs no picture of what is still
 * uncommitted, and a deposed one has nothing to undo.
 *
 * The outcome of the entry applied last stands in the fields below; the primary turns it into a reply.
 */

import type { Arena } from '../../base/arena.ts';
import { readI32, readU16, readU32 } from '../../base/bytes.ts';
import { KeyTable } from '../../keyspace/key-table.ts';
import { LockTable } from '../../lock/lock-table.ts';
import { Losses } from '../../lock/losses.ts';
import { ATTACH_LEASE, ATTACH_NAME, ATTACH_NAME_LENGTH, ATTACH_SESSION } from '../../protocol/client-codec.ts';
import { operationOfEntry, WriteKind } from '../../protocol/operations.ts';
import { fenceEpoch, fenceLength, fenceOperation, lockKeyEnd, uploadIn, WriteFlag } from '../../protocol/write.ts';
import type { Attachment } from '../../replication/attachment.ts';
import { Attachments } from '../../replication/attachments.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import * as layout from '../../replication/entry-layout.ts';
import { isBeyondWindow, type Outcomes, RECORDS_MAX, RecordStatus } from '../../replication/outcomes.ts';
import type { ReplicationLog } from '../../replication/replication-log.ts';
import { LockEntries } from '../locks/lock-entries.ts';
import { applyWrite } from '../operations/index.ts';
import { KeyChange, KeyListeners } from '../operations/key-listeners.ts';
import { EntryView } from './entry-view.ts';

/** Outcomes: those kept in records (RecordStatus, same numbers) and those that are not. */
export const ApplyStatus = {
  applied: 2,
  refused: 3,
  notInteger: 4,
  granted: 5,
  queued: 6,
  busy: 7,
  notHeld: 8,
  /** The session was no longer attached when the entry was applied: it had no effect (R22). */
  noSession: 9,
  /** An entry that answers nobody. */
  internal: 10,
  attached: 11,
  fenced: 12,
  deadlock: 13,
  /** It came when its answer had been received: it had no effect, and nothing is known of it any more (R22). */
  forgotten: 14,
} as const;

const NONE = -1;

export class PartitionState {
  readonly keys: KeyTable;
  readonly locks: LockTable;
  readonly attachments: Attachments;
  /** Locks that were lost (L14). */
  readonly losses: Losses = new Losses();
  /** The entry that is being applied, or that was applied last. */
  readonly entry: EntryView = new EntryView();
  readonly lockEntries: LockEntries;
  readonly keyListeners: KeyListeners = new KeyListeners();

  // Outcome of the entry applied last.
  status: number = ApplyStatus.internal;
  epoch = 0;
  operation = 0;
  payloadHigh = 0;
  payloadLow = 0;
  /** The request for a lock that was queued, with `queued`. What else became of requests, `locks` tells. */
  queuedRequest: number = NONE;
  /** Told after each entry, while somebody waits for one. */
  onApplied: (() => void) | null = null;

  readonly #takeUpload: (upload: number) => Uint8Array;

  /** `takeUpload` hands over an uploaded value, which must be there: its entry was appended only after all replicas had it. */
  constructor(arena: Arena, takeUpload: (upload: number) => Uint8Array) {
    this.keys = new KeyTable(arena);
    this.locks = new LockTable(arena);
    this.attachments = new Attachments(arena);
    this.#takeUpload = takeUpload;
    this.lockEntries = new LockEntries(this.locks, this.entry, this);
  }

  /** Gives its memory back; another state has taken its place. */
  discard(): void {
    this.keys.clear();
    this.locks.discard();
    this.attachments.discard();
  }

  /** Memory held, about. */
  get bytes(): number {
    return this.keys.bytes + this.locks.bytes + this.attachments.bytes + this.losses.bytes;
  }

  /** Applies the entry at `position`; afterwards the fields above tell what came of it. */
  apply(log: ReplicationLog, position: number): void {
    this.entry.read(log, position);
    if (this.keys.notes !== null) this.keys.notes.position = position + 1;
    this.locks.forgetNews();
    if (this.losses.sinceMs === 0) this.losses.sinceMs = this.entry.timeMs;
    this.status = ApplyStatus.internal;
    this.#dispatch(log.kind(position));
    if (this.onApplied !== null) this.onApplied();
  }

  /** The entry applied last; 0: none yet. */
  get appliedEpoch(): number {
    return this.entry.epoch;
  }

  get appliedOperation(): number {
    return this.entry.operation;
  }

  /** Its log time. */
  get appliedTimeMs(): number {
    return this.entry.timeMs;
  }

  /** Everything was put back as it was when the entry (epoch, operation) had been applied (R21). */
  restoredAt(epoch: number, operation: number, timeMs: number): void {
    this.entry.epoch = epoch;
    this.entry.operation = operation;
    this.entry.timeMs = timeMs;
  }

  #dispatch(kind: number): void {
    switch (kind) {
      case EntryKind.attach:
        return this.#attach();
      case EntryKind.detach:
        return this.#detach();
      case EntryKind.expireKey:
        return this.#expireKey();
      case EntryKind.cancel:
        return this.#cancel();
      case EntryKind.endDelay:
        return this.lockEntries.endDelay();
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
    if (this.#appliedBefore(kind, attachment, sequence)) {
      this.#dropUpload(kind);
      return;
    }
    this.refuse(RecordStatus.refused, 0, 0);
    if (this.#fenceHolds()) applyWrite(kind, this, attachment, sequence);
    else {
      this.#dropUpload(kind);
      this.refuse(RecordStatus.fenced, 0, 0);
    }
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

  /** A sequence that has its outcome has no second effect: the outcome stands (R22). */
  #appliedBefore(kind: number, attachment: number, sequence: number): boolean {
    const { outcomes } = this.attachments;
    if (outcomes.isAnswered(attachment, sequence)) {
      this.refuse(ApplyStatus.forgotten, 0, 0);
      if (kind === WriteKind.acquire) this.lockEntries.whatBecameOfWait(attachment, sequence);
      return true;
    }
    const status = outcomes.status(attachment, sequence);
    if (status <= RecordStatus.pending) return false;
    this.refuse(status, outcomes.epoch(attachment, sequence), outcomes.operation(attachment, sequence));
    if (status === RecordStatus.queued) this.lockEntries.whatBecameOfWait(attachment, sequence);
    this.payloadHigh = outcomes.payloadHigh(attachment, sequence);
    this.payloadLow = outcomes.payloadLow(attachment, sequence);
    return true;
  }

  /** It took effect; its revision is that of the entry. */
  applied(): void {
    this.status = RecordStatus.applied;
    this.epoch = this.entry.epoch;
    this.operation = this.entry.operation;
  }

  /** It had no effect, or another than a revision of its own. */
  refuse(status: number, epoch: number, operation: number): void {
    this.status = status;
    this.epoch = epoch;
    this.operation = operation;
    this.payloadHigh = 0;
    this.payloadLow = 0;
  }

  /** Returns the uploaded value that the current entry refers to, or null if its value is inline. Call it once per entry. */
  takeUpload(): Uint8Array | null {
    const { entry } = this;
    return entry.hasFlag(WriteFlag.uploaded) ? this.#takeUpload(uploadIn(entry.data, entry.request)) : null;
  }

  /** Discards the uploaded value of a write that has no effect. */
  #dropUpload(kind: number): void {
    if (((operationOfEntry(kind)?.flags ?? 0) & WriteFlag.uploaded) !== 0) this.takeUpload();
  }

  /** L9: a write under a fence counts only while that lock is held under exactly that token. What follows ends before it. */
  #fenceHolds(): boolean {
    const entry = this.entry;
    if (!entry.hasFlag(WriteFlag.fenced)) return true;
    const { data, end, keyStart, keyEnd } = entry;
    entry.end = end - fenceLength(data, keyEnd, end);
    const isOwn = entry.end === lockKeyEnd(end);
    const slot = isOwn ? this.locks.find(data, keyStart, keyEnd) : this.locks.find(data, entry.end, lockKeyEnd(end));
    return slot >= 0 && this.locks.isHeldUnder(slot, fenceEpoch(data, end), fenceOperation(data, end));
  }

  #cancel(): void {
    const { data, body, end } = this.entry;
    const attachment = this.#named();
    if (attachment === null) return;
    const sequence = readI32(data, body + layout.CANCEL_SEQUENCE);
    const takesBack = data[body + layout.CANCEL_RELEASE] !== 0;
    const isBroken = end > body + layout.CANCEL_BROKEN && data[body + layout.CANCEL_BROKEN] === 1;
    if (isBroken) this.lockEntries.break(attachment, sequence);
    else this.lockEntries.cancel(attachment, sequence, takesBack);
    if (takesBack) forbid(this.attachments.outcomes, attachment.slot, sequence);
  }

  /** The attachment whose revision the body begins with. */
  #named(): Attachment | null {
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
    }
    if (leaseMs > attachments.leaseMs(slot)) attachments.setLease(slot, leaseMs);
    this.status = ApplyStatus.attached;
    this.epoch = attachments.epoch(slot);
    this.operation = attachments.operation(slot);
  }

  #detach(): void {
    const attachment = this.#named();
    if (attachment === null) return;
    this.lockEntries.detach(attachment);
    this.attachments.remove(attachment.slot);
  }

  /** R23: a due key is gone when this entry commits, unless it was written again, or given more time, in between. */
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
 * A cancelled request must not be granted when it arrives late, over a connection that broke (L5). It says with its
 * lowest unanswered sequence that what lies a window before it was answered, which may not have been heard here: what is refused
 * at once is no entry.
 */
function forbid(outcomes: Outcomes, attachment: number, sequence: number): void {
  if (outcomes.isAnswered(attachment, sequence)) return;
  const present = outcomes.lowestUnanswered(attachment);
  const lowestUnanswered = isBeyondWindow(sequence, present) ? (sequence - RECORDS_MAX + 1) | 0 : present;
  outcomes.record(attachment, sequence, lowestUnanswered, RecordStatus.busy, 0, 0, 0, 0);
}

const decoder = new TextDecoder();
const encoder = new TextEncoder();

/** A name is kept as the text that it stands for. */
function wellFormed(name: Uint8Array): Uint8Array {
  return encoder.encode(decoder.decode(name));
}
