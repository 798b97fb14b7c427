/**
 * Tracks how much of one partition replica has reached the durable store: which keys have changed, and up to which log
 * position the changes are *settled*, meaning durably stored. In write-through mode it also holds back replies that
 * depend on unsettled changes. A new instance is created whenever the partition's log restarts.
 */

import { CLOCK_DRIFT } from '../../base/clock-drift.ts';
import type { MapPartition } from '../../cluster/cluster-map.ts';
import type { StoredPartition } from '../../cluster/map-store.ts';
import type { RejectedRow, Watermark } from '../../durable/store-port.ts';
import { type ChangeFlag, ChangeTracker } from '../../keyspace/change-tracker.ts';
import type { KeyRange } from '../../keyspace/key-range.ts';
import { AGE_UNKNOWN } from '../../protocol/client-codec.ts';
import { displayKey } from '../../protocol/deadlock-cycle.ts';
import { rejectedRowText } from '../../protocol/error-texts.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOfEntry, WriteKind } from '../../protocol/operations.ts';
import { keyEndOf, WRITE_KEY } from '../../protocol/write.ts';
import { selfContainedKey } from '../../state/operations/ephemeral.ts';
import type { UnsettledChanges } from '../../state/snapshot/change-parts.ts';
import { type ReplyTarget, replyFail } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { PartitionReplica } from '../partition/partition-replica.ts';
import type { StaleReads } from '../partition/stale-reads.ts';
import { HeldReplies, keyHashOf, READ, writtenHashesOf } from './held-replies.ts';

/**
 * The size of the replies that may always wait for the store in one partition. Above it, further requests that would
 * have to wait are rejected once the replies of all partitions exceed `HELD_BYTES_MAX` or `HELD_SHARE` of --max-memory.
 */
const OWN_HELD_BYTES: number = 4 * 1024 * 1024;
const HELD_BYTES_MAX: number = 128 * 1024 * 1024;
const HELD_SHARE: number = 1 / 8;
const FULL_TEXT = 'too many replies are waiting for the store; retry later';

/** When there are more samples than this, adjacent samples in the older half are merged. */
const SAMPLES_MAX = 256;

interface Host {
  readonly heldBytes: number;
  readonly changed: ChangeFlag;
  requestSettled(partition: DurablePartition, position: number): void;
}

export class DurablePartition {
  readonly id: number;
  readonly replica: PartitionReplica;
  readonly firstEpoch: number;
  /**
   * The end of the log at the time when the store got its current kind and mode. Earlier entries were written under the
   * previous settings.
   */
  inheritedUntil: number;
  readonly times: ChangeTimes;
  readonly held: HeldReplies = new HeldReplies();
  /** The log position up to which every change is durably stored. */
  settled = 0;
  /**
   * The error text for clients while the store is stalled in write-through mode, or null if it is making progress
   * (S12).
   */
  stall: string | null = null;
  /**
   * When this node last started a store batch for the partition. `comparedAtMs` is when it last started a full
   * comparison.
   */
  writtenAtMs: number;
  comparedAtMs: number;
  /** The log position at which the running comparison started, or null if none is running. */
  comparingAt: number | null = null;
  /** In write-through mode, the log position of the latest change for which a batch has been planned. */
  plannedChange = 0;
  /**
   * True if the copy at the settled position lacks rejected rows. Unlike `refused`, backups know this too (S31). A
   * snapshot does not contain this flag, so the flag is null after a snapshot, until the primary's next report.
   */
  lacksSettledRows: boolean | null = false;
  #requestedPosition = 0;
  #refused: readonly RejectedRow[] = [];
  readonly #rejectionTexts: Map<number, string> = new Map();
  readonly #context: NodeContext;
  readonly #ages: StaleReads;
  readonly #node: Host;
  /** The last time at which this replica was known to be up to date, or null if it never was. */
  #upToDateAtMs: number | null = null;
  /** The same moment on the wall clock. */
  #upToDateUnixMs: number = Number.POSITIVE_INFINITY;
  /** Converts the log time of this replica's last snapshot to the monotonic time up to which that was complete. */
  #snapshotOffsetMs: number = Number.POSITIVE_INFINITY;

  constructor(context: NodeContext, replica: PartitionReplica, ages: StaleReads, node: Host) {
    this.#node = node;
    this.#ages = ages;
    this.#context = context;
    this.id = replica.id;
    this.replica = replica;
    this.firstEpoch = this.entry.firstEpoch;
    this.inheritedUntil = replica.log.next;
    this.times = new ChangeTimes(context.nowMs);
    this.writtenAtMs = context.nowMs;
    this.comparedAtMs = context.nowMs;
    const isThrough = context.clusterMap?.store?.mode === 'through';
    replica.state.keys.notes = new ChangeTracker(replica.applied, isThrough, node.changed);
  }

  /**
   * Continues in the other mode with the same change notes. New notes would require a full comparison, for which every
   * write in write-through mode would wait (S40).
   */
  switchMode(isThrough: boolean): void {
    this.inheritedUntil = this.replica.log.next;
    this.replica.gate = isThrough ? this : null;
    this.stall = null;
    if (!isThrough) return this.held.release(Number.POSITIVE_INFINITY, this.#rejectionTexts);
    this.notes.indexRemovals();
    // The delay of write-behind mode is no stall.
    this.times.restart(this.notes.lastChange, this.#context.nowMs);
  }

  /** True if this node is the primary, and writes from before the current mode are not settled yet. */
  get hasUnsettledInheritance(): boolean {
    return this.primary !== null && this.settled < Math.min(this.inheritedUntil, this.notes.lastChange);
  }

  get notes(): ChangeTracker {
    return this.replica.state.keys.notes as ChangeTracker;
  }

  get entry(): MapPartition {
    return this.#context.clusterMap?.partitions[this.id] as MapPartition;
  }

  get stored(): StoredPartition {
    return this.#context.clusterMap?.store?.partitions[this.id] as StoredPartition;
  }

  /** The partition's primary state if this node is the primary, and null otherwise. */
  get primary(): PartitionPrimary | null {
    return this.#context.primaries[this.id] ?? null;
  }

  /**
   * Returns the partition's current log time. A backup estimates it from the time of its last entry plus the time
   * elapsed since.
   */
  logTimeMs(): number {
    return this.primary?.logTimeMs() ?? this.replica.core.logTimeAt(this.#context.nowMs);
  }

  /**
   * Returns the time up to which this replica is complete, as both log time and Unix time, so that a later load can
   * convert between the two clocks (S18). The replica has applied every write acknowledged before that time (R13). If
   * it has never been confirmed as up to date, the time is estimated from its last entry.
   */
  markTimes(): Pick<Watermark, 'logMs' | 'unixMs'> {
    const ageMs = this.#ages.ageMs(this.id);
    const { nowMs } = this.#context;
    const unixMs = this.#context.ports.clock.unixMs();
    if (ageMs !== AGE_UNKNOWN) {
      // The age is rounded, so a difference below one millisecond is not a new confirmation.
      if (this.#upToDateAtMs === null || nowMs - ageMs >= this.#upToDateAtMs + 1) this.#upToDateUnixMs = unixMs - ageMs;
      this.#upToDateAtMs = nowMs - ageMs;
    }
    const agoMs = this.#upToDateAtMs === null ? this.#estimateStalenessMs() : nowMs - this.#upToDateAtMs;
    // A slow monotonic clock understates the time that has passed. A difference beyond the allowed drift means that the
    // wall clock has been set, and must not count as downtime.
    const wallAgoMs = Math.max(agoMs, Math.min(unixMs - this.#upToDateUnixMs, agoMs * (1 + CLOCK_DRIFT)));
    return {
      logMs: Math.max(1, Math.floor(this.logTimeMs() - agoMs)),
      unixMs: Math.max(0, Math.floor(unixMs - wallAgoMs)),
    };
  }

  /** The age of the last applied entry understates the staleness after a snapshot that was old when it arrived (S21). */
  #estimateStalenessMs(): number {
    const { appliedTimeMs } = this.replica.state;
    return Math.max(0, this.logTimeMs() - appliedTimeMs, this.#context.nowMs - appliedTimeMs - this.#snapshotOffsetMs);
  }

  /** Returns the Unix time of `markTimes`, or 0 if that time is only an estimate. */
  confirmedUnixMs(): number {
    const { unixMs } = this.markTimes();
    return this.#upToDateAtMs === null ? 0 : unixMs;
  }

  /** The rows that the database rejected. Their keys exist only in memory (S13). */
  get refused(): readonly RejectedRow[] {
    return this.#refused;
  }

  set refused(rows: readonly RejectedRow[]) {
    this.#refused = rows;
    this.#rejectionTexts.clear();
    for (const { key, reason } of rows) {
      const text = rejectedRowText(displayKey(key), reason);
      this.#rejectionTexts.set(keyHashOf(key, 0, key.length), text);
    }
  }

  /**
   * Frees the records of the keys that changed up to `position` (S4). In write-through mode the replica must still know
   * which keys are not stored yet, or it could serve no reads. That takes a few bytes per key, and is bounded because
   * writes are rejected while the store is stalled (S12).
   */
  dropNotes(position: number): void {
    this.notes.forget(this.replica.gate === null ? position : Math.min(position, this.settled));
    this.notes.forgetRemovedNames(position);
  }

  /** Records that the changes up to `position` are stored. `lacksRows` is true if the database has rejected some. */
  settle(position: number, lacksRows: boolean = this.#refused.length > 0): void {
    const isFirstReport = this.lacksSettledRows === null && position === this.settled;
    if (position > this.settled || lacksRows || isFirstReport) this.lacksSettledRows = lacksRows;
    if (position > this.settled) this.settled = position;
    this.held.release(this.settled, this.#rejectionTexts);
  }

  /**
   * Describes the changes that are not settled, for a snapshot of the applied state (S37). The age includes the writes
   * that a previous primary acknowledged and that this one has not applied yet.
   */
  unsettledChanges(): UnsettledChanges {
    const settled = Math.min(this.settled, this.replica.applied);
    const summary = this.notes.summarize(settled, this.replica.state.keys);
    const unappliedMs = this.#isBeforeBarrier ? this.logTimeMs() - this.markTimes().logMs : 0;
    const ageMs = Math.max(this.times.ageMs(settled, this.#context.nowMs), unappliedMs);
    return { ...summary, settled, ageMs: Math.floor(ageMs) };
  }

  /** True until the replica has applied the first entry of the current epoch, and thus all earlier commits (R11). */
  get #isBeforeBarrier(): boolean {
    return this.replica.state.appliedEpoch < this.entry.epoch;
  }

  /**
   * Takes over the sender's unsettled changes, immediately after its snapshot has been installed (S37). The snapshot
   * started to arrive at the monotonic time `startedAtMs`.
   */
  inherit(changes: UnsettledChanges, startedAtMs: number): void {
    const { lastChange, settled, ageMs } = changes;
    this.notes.inherit(changes);
    this.times.restart(lastChange, this.#context.nowMs - (lastChange > settled ? ageMs : 0));
    this.settle(settled);
    this.lacksSettledRows = null;
    this.#snapshotOffsetMs = startedAtMs - (this.#isBeforeBarrier ? ageMs : 0) - this.replica.state.appliedTimeMs;
  }

  // ---- Write-through mode: called by the request handlers before they reply (S11)

  get isUnsettled(): boolean {
    return this.notes.lastChange > this.settled;
  }

  /**
   * Returns true if the key `key[start, end)` has a change that is not durably stored yet. `slot` is the key's slot in
   * the key table, or −1 if the key does not exist.
   */
  isKeyUnsettled(slot: number, key: Uint8Array, start: number, end: number): boolean {
    if (!this.isUnsettled) return false;
    return this.notes.isChangedAfter(
      this.settled,
      this.replica.state.keys.isEphemeral(slot) ? -1 : slot,
      key,
      start,
      end,
    );
  }

  /** Returns true if a key in `range` may have a change that is not durably stored yet. */
  isRangeUnsettled(range: KeyRange): boolean {
    return this.isUnsettled && this.notes.isRangeChangedAfter(this.settled, range, this.replica.state.keys);
  }

  /**
   * Returns false if the write in `bytes[start, end)` neither changes a persistent key nor reveals an unsettled change
   * (C21). A primary calls it before it appends the write and again before it replies, because other entries may
   * change the key in between.
   */
  needsStore(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    const keyEnd = keyEndOf(bytes, start);
    if (kind === WriteKind.remove || kind === WriteKind.timeToLive)
      return this.#needsStoreFor(bytes, start + WRITE_KEY, keyEnd);
    const key = kind === WriteKind.atomic ? selfContainedKey(bytes, keyEnd, end) : null;
    return key === null || (key.end > key.start && this.#needsStoreFor(bytes, key.start, key.end));
  }

  #needsStoreFor(key: Uint8Array, start: number, end: number): boolean {
    const { keys } = this.replica.state;
    const slot = keys.find(key, start, end);
    return (slot >= 0 && !keys.isEphemeral(slot)) || this.isKeyUnsettled(slot, key, start, end);
  }

  /** True if the store is stalled or too many replies are already waiting for it (R7, S12). */
  get isRejecting(): boolean {
    if (this.stall !== null) return true;
    if (this.held.bytes <= OWN_HELD_BYTES) return false;
    return this.#node.heldBytes > Math.min(HELD_BYTES_MAX, this.#context.memory.limits.writes * HELD_SHARE);
  }

  /** Sends an error reply and returns true if `isRejecting`. */
  rejectIfStalled(to: ReplyTarget, messageId: number): boolean {
    if (!this.isRejecting) return false;
    replyFail(to, messageId, this.stall === null ? 'KV_OVERLOADED' : 'KV_NO_QUORUM', this.stall ?? FULL_TEXT);
    return true;
  }

  /**
   * Holds back a read's reply, which starts at offset `at` in the output buffer of `to`, until the current state is
   * durably stored.
   */
  holdRead(to: ReplyTarget, at: number, kind: number = READ): void {
    this.held.hold(to, at, this.notes.lastChange, kind);
    this.requestSettled();
  }

  /** On a backup, asks the primary to report when the latest change is settled, instead of at its next tick (S5). */
  requestSettled(): void {
    if (this.primary !== null || this.#requestedPosition >= this.notes.lastChange) return;
    this.#requestedPosition = this.notes.lastChange;
    this.#node.requestSettled(this, this.#requestedPosition);
  }

  /** Calls `send` to reply to a read once the current state is durably stored. */
  deferRead(to: ReplyTarget, messageId: number, send: () => void): void {
    this.held.defer(to, messageId, this.notes.lastChange, send);
    this.requestSettled();
  }

  /**
   * Holds back a write's reply, which starts at offset `at` in the output buffer of `to`, until the write is durably
   * stored. Like a read, a write that has changed nothing waits only if one of its keys is unsettled. The request is
   * `bytes[start, end)`, and `kind` is its `WriteKind`.
   */
  holdWrite(to: ReplyTarget, at: number, kind: number, bytes: Uint8Array, start: number, end: number): void {
    const { lastChange } = this.notes;
    const mayBeSettled = lastChange < this.replica.applied && this.#refused.length === 0;
    if (mayBeSettled && !this.hasUnsettledKey(kind, bytes, start, end)) return;
    this.held.hold(to, at, lastChange, writtenHashesOf(kind, bytes, start, end));
    if (!this.isUnsettled) this.settle(0);
  }

  /** Returns true if any key of a request with a log entry has a change that is not durably stored yet. */
  hasUnsettledKey(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    if (!this.isUnsettled) return false;
    const keyEnd = keyEndOf(bytes, start);
    const { keys } = operationOfEntry(kind) as OperationRow;
    if (keys === null) return this.#isNameUnsettled(bytes, start + WRITE_KEY, keyEnd);
    for (const key = keys.keysIn(bytes, keyEnd, end); key.next();)
      if (!key.isChannel && this.#isNameUnsettled(bytes, key.keyStart, key.keyEnd)) return true;
    return false;
  }

  #isNameUnsettled(key: Uint8Array, start: number, end: number): boolean {
    return this.isKeyUnsettled(this.replica.state.keys.find(key, start, end), key, start, end);
  }
}

interface Sample {
  /**
   * The last log position that this sample covers. The changes since the previous sample happened at `atMs` or later.
   */
  readonly position: number;
  readonly atMs: number;
}

/**
 * Records when a partition's keys changed, by log position and with the resolution of one timer tick. The lag of a
 * stored copy can then be computed from its log position alone (S20).
 */
class ChangeTimes {
  #samples: Sample[] = [];
  #position = 0;
  #recordedAtMs: number;

  constructor(nowMs: number) {
    this.#recordedAtMs = nowMs;
  }

  /** Records the log position of the partition's latest change. Must be called on every tick. */
  record(lastChange: number, nowMs: number): void {
    if (lastChange > this.#position) this.#samples.push({ position: lastChange, atMs: this.#recordedAtMs });
    this.#position = lastChange;
    this.#recordedAtMs = nowMs;
    if (this.#samples.length <= SAMPLES_MAX) return;
    this.#samples = this.#samples.flatMap((sample, index, all) => {
      if (index >= SAMPLES_MAX / 2) return [sample];
      return index % 2 === 0 ? [] : [{ position: sample.position, atMs: (all[index - 1] as Sample).atMs }];
    });
  }

  /** Replaces all samples with one, which dates the changes up to the log position `lastChange` to `atMs`. */
  restart(lastChange: number, atMs: number): void {
    this.#samples = lastChange === 0 ? [] : [{ position: lastChange, atMs }];
    this.#position = lastChange;
  }

  /** Returns the age of the oldest change after the log position `position`, or 0 if there is no such change. */
  ageMs(position: number, nowMs: number): number {
    for (const sample of this.#samples) if (sample.position > position) return nowMs - sample.atMs;
    return 0;
  }

  /**
   * Discards the samples up to `position`. The newest sample is always retained, so that a stored copy that turns out
   * to be lost still shows a lag.
   */
  forget(position: number): void {
    while (this.#samples.length > 1 && (this.#samples[0] as Sample).position <= position) this.#samples.shift();
  }
}
