/**
 * Admits and answers the reads with a log entry (GETL and MGTL) on a partition's primary (R30).
 *
 * Later writes are appended behind such a read before its value is known. The primary therefore accepts it only if the
 * replicas can retain any value that the key may have by then. Otherwise it declines the read, and the client waits.
 */
import { readI32, writeU48 } from '../../base/bytes.ts';
import { FAILED_BYTES, isGetKind, operationsIn } from '../../protocol/atomic-codec.ts';
import { DoneOutcome } from '../../protocol/client-codec.ts';
import { LOGGED_REPLY_BYTES_MAX, LOGGED_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { GOTK, MGOT } from '../../protocol/opcode.ts';
import { operationOfEntry, WriteKind, writesKey } from '../../protocol/operations.ts';
import * as write from '../../protocol/write.ts';
import { requestStart } from '../../replication/entry-layout.ts';
import { isBeyondWindow, RecordStatus } from '../../replication/outcomes.ts';
import { type ReplyTarget, replyDone, replyEarly, replyFail } from '../connection/reply.ts';
import { rejectionText } from '../connection/texts.ts';
import type { DurablePartition } from '../durable/durable-partition.ts';
import { keyHashOf, LOGGED_READ } from '../durable/held-replies.ts';
import { exceedsBatchBacklog } from './admission.ts';
import { replyOutcome } from './outcome.ts';
import type { PartitionPrimary } from './partition-primary.ts';
import type { PrimaryHost } from './primary-host.ts';
import type { Retries } from './retries.ts';

/** The most that a session's retained replies and the partition's pending reads may take together. */
const RETAINED_BYTES_MAX: number = 4 * 1024 * 1024;
/** Replaces `RETAINED_BYTES_MAX` on a full node, where the replies use the reserve for sessions. */
const RETAINED_BYTES_IF_FULL: number = 128 * 1024;
/**
 * The size that every value is assumed to reach, so that writes of smaller values need not be tracked. No counter or
 * token bucket is larger.
 */
const SMALL_BYTES = 256;
/** The upper limits of the classes into which the larger values of unapplied entries are divided. */
const SIZE_CLASSES: readonly number[] = [1024, 4096, LOGGED_VALUE_BYTES_MAX, Number.POSITIVE_INFINITY];
const KEY_BUCKETS = 64;
/** The most that the reply to MGTL has before each value: its revision, length, deadline and TTL. */
const VALUE_HEAD_BYTES = 24;

export class LoggedReads {
  readonly #partition: PartitionPrimary;
  readonly #host: PrimaryHost;
  readonly #retries: Retries;
  /** The memory that is reserved for the reads that have not been applied yet. */
  #reservedBytes = 0;
  /** The log position after the last entry of a declined read. */
  #declinedUntil = 0;
  /** For each bucket of keys and each size class, the log position after the last entry that writes such a value. */
  #writtenUntil: Float64Array | null = null;
  /** The log position up to which `#writtenUntil` is current. */
  #scanned = 0;

  constructor(partition: PartitionPrimary, host: PrimaryHost, retries: Retries) {
    this.#partition = partition;
    this.#host = host;
    this.#retries = retries;
  }

  /** Handles the read in `bytes[start, end)` of an attached session. Returns true if it appended a log entry. */
  handle(
    kind: number,
    attachment: number,
    to: ReplyTarget,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    const partition = this.#partition;
    const { outcomes } = partition.state.attachments;
    const sequence = readI32(bytes, start + write.WRITE_SEQUENCE);
    if (!outcomes.isAnswered(attachment, sequence) && outcomes.status(attachment, sequence) === RecordStatus.read) {
      const gate = this.#gateFor(kind, bytes, start, end);
      if (!gate?.rejectIfStalled(to, messageId)) this.#reply(kind, attachment, sequence, to, messageId, gate);
      return false;
    }
    if (this.#retries.handleIfRetry(kind, attachment, sequence, to, messageId, bytes, start)) return false;
    if (this.#retries.isEarly(kind, attachment, bytes, start)) return replyEarly(to, messageId);
    const lowestUnanswered = readI32(bytes, start + write.WRITE_LOWEST_UNANSWERED);
    const canAppend =
      !isBeyondWindow(sequence, lowestUnanswered) &&
      !partition.isBackedUp &&
      !exceedsBatchBacklog(kind, end - start, partition.log, partition.applied) &&
      partition.hasMemoryForRecord(attachment, sequence, lowestUnanswered);
    const isResolved =
      kind === WriteKind.read || partition.absences.resolve(bytes, write.keyEndOf(bytes, start), end, true);
    const reservedBytes = canAppend && isResolved ? this.#bytesToReserve(kind, attachment, bytes, start, end) : 0;
    // Only a log entry can keep another attempt, and the writes behind that one, from being accepted later.
    if (reservedBytes === 0 && write.hasFlag(bytes, start, write.WriteFlag.onlyAttempt))
      replyDone(to, messageId, DoneOutcome.refused, 0, 0);
    else if (!canAppend) replyFail(to, messageId, 'KV_OVERLOADED', rejectionText('KV_OVERLOADED'));
    else if (!partition.expireDueKeys(kind, bytes, start, end)) partition.rejectAsUnavailable(to, messageId);
    else {
      writeU48(bytes, start + write.WRITE_SPAN, reservedBytes);
      const body = start + write.WRITE_ATTACH_EPOCH;
      const position = partition.primary.append(kind, partition.logTimeMs(), bytes, body, end);
      partition.log.setOwner(position, to, messageId);
      this.#reservedBytes += reservedBytes;
      // No write may follow a declined read, so it does not count as pending.
      if (reservedBytes === 0) this.#declinedUntil = position + 1;
      else outcomes.markPending(attachment, sequence, position);
      partition.changed();
      return true;
    }
    return false;
  }

  /** Returns the largest size that the value of a read may have, or 0 if the read must be declined. */
  #bytesToReserve(kind: number, attachment: number, bytes: Uint8Array, start: number, end: number): number {
    const partition = this.#partition;
    // The read may be another attempt of the declined one, whose outcome it would get.
    if (partition.applied < this.#declinedUntil || this.#gateFor(kind, bytes, start, end)?.isRejecting) return 0;
    this.#scanLog();
    const hasOneKey = kind === WriteKind.read;
    const valueBytes = hasOneKey
      ? this.#largestValueOf(bytes, start + write.WRITE_KEY, end)
      : this.#largestReplyTo(bytes, write.keyEndOf(bytes, start), end);
    if (valueBytes > (hasOneKey ? LOGGED_VALUE_BYTES_MAX : LOGGED_REPLY_BYTES_MAX)) return 0;
    const { attachments } = partition.state;
    const totalBytes = attachments.outcomes.replyBytesOf(attachment) + this.#reservedBytes + valueBytes;
    if (totalBytes > RETAINED_BYTES_MAX) return 0;
    const { followers } = this.#host;
    const fits =
      totalBytes > RETAINED_BYTES_IF_FULL
        ? followers.hasMemory(valueBytes, partition)
        : followers.hasMemoryForSession(valueBytes, partition, attachments.user(attachment));
    return fits ? valueBytes : 0;
  }

  /** Returns an upper limit for the size of the reply to the operations in `bytes[start, end)`. */
  #largestReplyTo(bytes: Uint8Array, start: number, end: number): number {
    let replyBytes = FAILED_BYTES;
    for (const get = operationsIn(bytes, start, end); get.next();)
      if (isGetKind(get.kind)) replyBytes += VALUE_HEAD_BYTES + this.#largestValueOf(bytes, get.keyStart, get.keyEnd);
    return replyBytes;
  }

  /** Returns an upper limit for the size of a key's value after the entries that `#scanLog` has seen. */
  #largestValueOf(bytes: Uint8Array, keyStart: number, keyEnd: number): number {
    const { applied, state } = this.#partition;
    const slot = state.keys.find(bytes, keyStart, keyEnd);
    const currentBytes = Math.max(SMALL_BYTES, slot < 0 ? 0 : state.keys.valueLength(slot));
    if (this.#writtenUntil === null) return currentBytes;
    const row = rowOf(bytes, keyStart, keyEnd);
    for (let size = SIZE_CLASSES.length - 1; size >= 0; size -= 1)
      if ((this.#writtenUntil[row + size] as number) > applied)
        return Math.max(currentBytes, SIZE_CLASSES[size] as number);
    return currentBytes;
  }

  #scanLog(): void {
    const { log, applied } = this.#partition;
    for (let position = Math.max(this.#scanned, applied); position < log.next; position += 1) this.#scan(position);
    this.#scanned = log.next;
  }

  #scan(position: number): void {
    const { log } = this.#partition;
    const data = log.data(position);
    const row = operationOfEntry(log.kind(position));
    const request = requestStart(log, position);
    if (row === null || !writesKey(row, data, request)) return;
    const keyEnd = write.keyEndOf(data, request);
    const end = log.offset(position) + log.length(position);
    if (row.keys === null) {
      const isUploaded = write.hasFlag(data, request, write.WriteFlag.uploaded);
      const valueBytes = isUploaded ? LOGGED_VALUE_BYTES_MAX + 1 : write.payloadExcess(row, data, request, end);
      this.#noteWrite(position, request + write.WRITE_KEY, keyEnd, valueBytes);
    } else
      for (const key = row.keys.keysIn(data, keyEnd, end); key.next();)
        this.#noteWrite(position, key.keyStart, key.keyEnd, key.valueBytes);
  }

  #noteWrite(position: number, keyStart: number, keyEnd: number, valueBytes: number): void {
    if (valueBytes <= SMALL_BYTES) return;
    let size = 0;
    while (valueBytes > (SIZE_CLASSES[size] as number)) size += 1;
    this.#writtenUntil ??= new Float64Array(KEY_BUCKETS * SIZE_CLASSES.length);
    this.#writtenUntil[rowOf(this.#partition.log.data(position), keyStart, keyEnd) + size] = position + 1;
  }

  /** Replies to the read at `position`, which has just been applied. */
  onApplied(kind: number, position: number): void {
    const { state, log, epoch } = this.#partition;
    const { entry, status } = state;
    if (entry.epoch === epoch) this.#reservedBytes -= entry.span;
    const to = log.owner(position) as ReplyTarget | null;
    if (to === null) return;
    const messageId = log.tag(position);
    log.setOwner(position, null, 0);
    if (status !== RecordStatus.read) return replyOutcome(kind, status, to, messageId, 0, 0, 0, 0);
    const attachment = state.attachments.find(entry.attachEpoch, entry.attachOperation);
    this.#reply(
      kind,
      attachment,
      entry.sequence,
      to,
      messageId,
      this.#gateFor(kind, entry.data, entry.request, entry.end),
    );
  }

  #reply(
    kind: number,
    attachment: number,
    sequence: number,
    to: ReplyTarget,
    messageId: number,
    gate: DurablePartition | null,
  ): void {
    if (to.closed) return;
    const at = to.frames.length;
    to.frames.begin(kind === WriteKind.read ? GOTK : MGOT, messageId);
    this.#partition.state.attachments.outcomes.writeReply(attachment, sequence, to.frames);
    to.frames.end();
    gate?.holdRead(to, at, LOGGED_READ);
  }

  /** Returns the gate that delays the reply until the durable store has the keys, or null if it has them (S11). */
  #gateFor(kind: number, bytes: Uint8Array, start: number, end: number): DurablePartition | null {
    const { gate } = this.#partition.replica;
    return gate?.hasUnsettledKey(kind, bytes, start, end) ? gate : null;
  }
}

/** Returns the index of the first size class of a key's bucket. */
function rowOf(bytes: Uint8Array, keyStart: number, keyEnd: number): number {
  return (keyHashOf(bytes, keyStart, keyEnd) % KEY_BUCKETS) * SIZE_CLASSES.length;
}
