/**
 * Stores the outcomes of the recent requests of each session in one partition, so that a retried request gets its
 * original reply instead of being executed twice (R22). Outcomes are retained from the lowest sequence number for which
 * the client has not received a reply. Sequence numbers have 32 bits and are compared with serial number arithmetic
 * (RFC 1982), which is safe because the window spans only a few thousand.
 *
 *     replied to and discarded │ lowestUnanswered … records … │ end: not seen yet
 *
 * Each session's records are stored in a ring buffer in the arena. The ring is allocated on first use, grows on demand
 * and is halved when it is only a quarter full.
 */
import { Arena, BLOCK_BYTES_MAX, blockBytes } from '../base/arena.ts';
import { assert } from '../base/assert.ts';
import type { ByteWriter } from '../base/byte-writer.ts';
import { copyBytes, unwrap } from '../base/bytes.ts';

export const RecordStatus = {
  /** No request with this sequence number has been seen. */
  none: 0,
  /** This primary has appended the request to the log but not applied it yet. This status is not replicated. */
  pending: 1,
  applied: 2,
  refused: 3,
  notInteger: 4,
  granted: 5,
  queued: 6,
  busy: 7,
  notHeld: 8,
  /** The write was rejected because its fencing lock was not held with the given token (L9). */
  fenced: 12,
  /** The lock request was rejected because waiting for it would deadlock (L10). */
  deadlock: 13,
  /** The key is ephemeral, and the write was not fenced by its lock (C20). */
  notHolder: 15,
  /** The key is ephemeral, and its holder's write would have made it persistent or given it a TTL (C20). */
  isEphemeral: 16,
  /** Like `busy`. No entry has this outcome, but a snapshot can contain it for a session that outlived an upgrade. */
  otherLimit: 17,
  /** A read (R30) or a transaction that reports its keys (C53) has been applied, and the record has its reply. */
  read: 19,
  /** The reply to a read could not be retained, so the client has to read the key without a log entry (R30). */
  declined: 20,
} as const;

const ALL: ReadonlySet<number> = new Set(Object.values(RecordStatus));

/** Returns true if `status` is an outcome of an applied request that `Outcomes.record` may store. */
export function isStoredOutcome(status: number): boolean {
  return status > RecordStatus.pending && status !== RecordStatus.read && ALL.has(status);
}

/** The size of a session's window: the maximum number of unanswered requests that it may have in one partition. */
export const RECORDS_MAX = 4096;
/**
 * The number of records that a session may use without a memory check, so that it can release locks and delete keys
 * even when the node is out of memory.
 */
const RECORDS_FREE = 64;
/** A ring with a smaller capacity than this is not shrunk. */
const SHRUNK_MIN = 16;

/**
 * The size of a record: one word each for the status, epoch and operation, and two for the payload. A pending record
 * holds its log position instead of the operation. The payload of a read is the length and the arena block of its
 * reply.
 */
const RECORD_WORDS = 5;
const RECORD_BYTES: number = 4 * RECORD_WORDS;
const EPOCH = 1;
const OPERATION = 2;
const PAYLOAD_HIGH = 3;
const PAYLOAD_LOW = 4;

/** The offsets of the fields in each session's row of `#columns`. */
const LOWEST_UNANSWERED = 0;
const END = 1;
const RING = 2;
/** The column that holds the ring's capacity minus 1, or -1 if the session has no ring. */
const MASK = 3;
/** The column that holds the memory of the retained replies to reads. */
const REPLY_BYTES = 4;
const COLUMNS = 5;

const NONE = -1;
/** Marks a ring that is too large for an arena block and is stored in `#large` instead. */
const OUTSIDE = -2;
const NO_WORDS: Int32Array = new Int32Array(0);

/** Returns true if `sequence` is too far ahead of `lowestUnanswered` to fit into the window of retained outcomes. */
export function isBeyondWindow(sequence: number, lowestUnanswered: number): boolean {
  return ((sequence - lowestUnanswered) | 0) >= RECORDS_MAX;
}

/**
 * Returns true if `sequence` is so far ahead of `lowestUnanswered` that it must be over 2^31 writes behind it. It
 * leaves a margin of one window.
 */
export function isVeryOld(sequence: number, lowestUnanswered: number): boolean {
  return ((sequence - lowestUnanswered) | 0) > 2 * RECORDS_MAX;
}

export class Outcomes {
  readonly #arena: Arena;
  #columns: Int32Array = new Int32Array(0);
  /** The rings that are too large for an arena block, by attachment slot. */
  readonly #large: Map<number, Int32Array> = new Map();
  #ringBytes = 0;
  #replyBytes = 0;
  // The location of the record that was accessed last.
  #words: Int32Array = NO_WORDS;
  #at = 0;

  constructor(arena: Arena = new Arena()) {
    this.#arena = arena;
  }

  get bytes(): number {
    return this.#columns.byteLength + this.#ringBytes + this.#replyBytes;
  }

  /** Resizes the table to hold `slots` sessions. Rows beyond the new size are dropped. */
  resizeSlots(slots: number): void {
    const columns = new Int32Array(slots * COLUMNS);
    columns.set(this.#columns.subarray(0, columns.length));
    this.#columns = columns;
  }

  /** Initializes an empty window for the session in `slot`, starting at sequence number `lowestUnanswered`. */
  begin(slot: number, lowestUnanswered: number): void {
    const row = slot * COLUMNS;
    this.#columns[row + LOWEST_UNANSWERED] = lowestUnanswered;
    this.#columns[row + END] = lowestUnanswered;
    this.#columns[row + RING] = NONE;
    this.#columns[row + MASK] = NONE;
  }

  /** Frees the records of a session that has detached. */
  forget(slot: number): void {
    const row = slot * COLUMNS;
    this.#freeReplies(slot, this.lowestUnanswered(slot), this.span(slot));
    this.#freeRing(slot);
    this.#columns[row + RING] = NONE;
    this.#columns[row + MASK] = NONE;
  }

  /** Frees the replies to the reads among `count` records, starting with sequence number `first`. */
  #freeReplies(slot: number, first: number, count: number): void {
    for (let index = 0; index < count && this.replyBytesOf(slot) > 0; index += 1) {
      if (this.status(slot, (first + index) | 0) !== RecordStatus.read) continue;
      this.#addReplyBytes(slot, -blockBytes(this.#words[this.#at + PAYLOAD_HIGH] as number));
      this.#arena.free(this.#words[this.#at + PAYLOAD_LOW] as number);
    }
  }

  #addReplyBytes(slot: number, bytes: number): void {
    this.#columns[slot * COLUMNS + REPLY_BYTES] = this.replyBytesOf(slot) + bytes;
    this.#replyBytes += bytes;
  }

  #freeRing(slot: number): void {
    const ring = this.#columns[slot * COLUMNS + RING] as number;
    if (ring === NONE) return;
    this.#ringBytes -= ringBytes((this.#columns[slot * COLUMNS + MASK] as number) + 1);
    if (ring === OUTSIDE) this.#large.delete(slot);
    else this.#arena.free(ring);
  }

  /** Returns the lowest sequence number for which the client has not received a reply. */
  lowestUnanswered(slot: number): number {
    return this.#columns[slot * COLUMNS + LOWEST_UNANSWERED] as number;
  }

  /** Returns the number of sequence numbers, counted from the lowest unanswered one, that may have a record. */
  span(slot: number): number {
    const row = slot * COLUMNS;
    return ((this.#columns[row + END] as number) - (this.#columns[row + LOWEST_UNANSWERED] as number)) | 0;
  }

  /**
   * Returns true if the client has confirmed that it received the reply to `sequence`, so the record has been
   * discarded.
   */
  isAnswered(slot: number, sequence: number): boolean {
    return ((sequence - this.lowestUnanswered(slot)) | 0) < 0;
  }

  /**
   * Returns true if the session's window has no room for an outcome of `sequence`, because it is too old or too new.
   */
  isOutside(slot: number, sequence: number): boolean {
    const ahead = (sequence - this.lowestUnanswered(slot)) | 0;
    return ahead < 0 || ahead >= RECORDS_MAX;
  }

  /**
   * Returns the `RecordStatus` of a request. `sequence` must not be below the session's lowest unanswered sequence
   * number.
   */
  status(slot: number, sequence: number): number {
    if (((sequence - (this.#columns[slot * COLUMNS + END] as number)) | 0) >= 0) return RecordStatus.none;
    this.#seek(slot, sequence);
    return this.#words[this.#at] as number;
  }

  #seek(slot: number, sequence: number): void {
    const row = slot * COLUMNS;
    const ring = this.#columns[row + RING] as number;
    const offset = (sequence & (this.#columns[row + MASK] as number)) * RECORD_WORDS;
    this.#words = ring === OUTSIDE ? (this.#large.get(slot) as Int32Array) : this.#arena.words(ring);
    this.#at = ring === OUTSIDE ? offset : (this.#arena.offset(ring) >> 2) + offset;
  }

  // ---- fields of an existing record

  epoch(slot: number, sequence: number): number {
    this.#seek(slot, sequence);
    return (this.#words[this.#at + EPOCH] as number) >>> 0;
  }

  operation(slot: number, sequence: number): number {
    this.#seek(slot, sequence);
    return this.#words[this.#at + OPERATION] as number;
  }

  payloadHigh(slot: number, sequence: number): number {
    this.#seek(slot, sequence);
    return this.#words[this.#at + PAYLOAD_HIGH] as number;
  }

  payloadLow(slot: number, sequence: number): number {
    this.#seek(slot, sequence);
    // The block of a reply differs between replicas, so it must not become part of their state.
    return this.#words[this.#at] === RecordStatus.read ? 0 : (this.#words[this.#at + PAYLOAD_LOW] as number);
  }

  /** Appends the retained reply to a read, whose length is its `payloadHigh`, to `writer`. */
  writeReply(slot: number, sequence: number, writer: Pick<ByteWriter, 'bytes'>): void {
    const length = this.payloadHigh(slot, sequence);
    const block = this.#words[this.#at + PAYLOAD_LOW] as number;
    writer.bytes(this.#arena.chunk(block), this.#arena.offset(block), this.#arena.offset(block) + length);
  }

  /** Returns a pending request's position in a log that ends at `next`. The record has only its low 32 bits. */
  pendingPosition(slot: number, sequence: number, next: number): number {
    return unwrap(this.operation(slot, sequence), 2 ** 32, next);
  }

  /**
   * Returns the additional memory needed to record the outcome of a request. Returns 0 if the request fits into the
   * existing ring or the session's free allowance.
   */
  bytesNeeded(slot: number, sequence: number, lowestUnanswered: number): number {
    const current = this.lowestUnanswered(slot);
    const ahead = (sequence - (isBeyondWindow(sequence, current) ? lowestUnanswered : current)) | 0;
    if (ahead < RECORDS_FREE) return 0;
    const capacity = (this.#columns[slot * COLUMNS + MASK] as number) + 1;
    return ahead < capacity ? 0 : ringBytes(capacityFor(ahead + 1)) - ringBytes(capacity);
  }

  /** Returns the memory of a session's records. */
  bytesOf(slot: number): number {
    return ringBytes((this.#columns[slot * COLUMNS + MASK] as number) + 1) + this.replyBytesOf(slot);
  }

  /** Returns the part of `bytesOf` that the retained replies to reads use. */
  replyBytesOf(slot: number): number {
    return this.#columns[slot * COLUMNS + REPLY_BYTES] as number;
  }

  // ---- updates

  /** Clears a session's pending records when an epoch starts or ends. Only the log then determines their outcome. */
  forgetPending(slot: number): void {
    const lowestUnanswered = this.lowestUnanswered(slot);
    for (let ahead = this.span(slot) - 1; ahead >= 0; ahead -= 1)
      if (this.status(slot, lowestUnanswered + ahead) === RecordStatus.pending)
        this.#words[this.#at] = RecordStatus.none;
  }

  /**
   * Marks request `sequence` as pending at log position `position`. Does nothing if it is outside the session's window.
   */
  markPending(slot: number, sequence: number, position: number): void {
    if (this.isOutside(slot, sequence)) return;
    this.#extendWindow(slot, sequence);
    this.#words[this.#at] = RecordStatus.pending;
    this.#words[this.#at + OPERATION] = position;
  }

  /**
   * Advances the session's window to `lowestUnanswered` and then stores the outcome of request `sequence`, unless it is
   * outside the window.
   */
  record(
    slot: number,
    sequence: number,
    lowestUnanswered: number,
    status: number,
    epoch: number,
    operation: number,
    payloadHigh: number,
    payloadLow: number,
  ): void {
    this.advance(slot, lowestUnanswered);
    if (this.isOutside(slot, sequence)) return;
    if (this.#replyBytes > 0) this.#freeReplies(slot, sequence, 1);
    this.#extendWindow(slot, sequence);
    const words = this.#words;
    const at = this.#at;
    words[at] = status;
    words[at + EPOCH] = epoch;
    words[at + OPERATION] = operation;
    words[at + PAYLOAD_HIGH] = payloadHigh;
    words[at + PAYLOAD_LOW] = payloadLow;
  }

  /** Like `record`, for a read whose reply is `reply[start, end)`. Returns false if the read is outside the window. */
  recordRead(
    slot: number,
    sequence: number,
    lowestUnanswered: number,
    reply: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    this.advance(slot, lowestUnanswered);
    if (this.isOutside(slot, sequence)) return false;
    const block = this.#arena.allocate(end - start);
    copyBytes(reply, start, end, this.#arena.chunk(block), this.#arena.offset(block));
    this.record(slot, sequence, lowestUnanswered, RecordStatus.read, 0, 0, end - start, block);
    this.#addReplyBytes(slot, blockBytes(end - start));
    return true;
  }

  /**
   * Advances the session's window and discards the records before `lowestUnanswered`. The window never moves backwards.
   */
  advance(slot: number, lowestUnanswered: number): void {
    const row = slot * COLUMNS;
    const columns = this.#columns;
    const answered = (lowestUnanswered - (columns[row + LOWEST_UNANSWERED] as number)) | 0;
    if (answered <= 0) return;
    if (this.#replyBytes > 0) this.#freeReplies(slot, this.lowestUnanswered(slot), Math.min(answered, this.span(slot)));
    columns[row + LOWEST_UNANSWERED] = lowestUnanswered;
    const retained = ((columns[row + END] as number) - lowestUnanswered) | 0;
    if (retained < 0) columns[row + END] = lowestUnanswered;
    const capacity = (columns[row + MASK] as number) + 1;
    // Shrink at a quarter rather than at half, so that the cost of copying is amortized before the ring grows again.
    if (capacity >= SHRUNK_MIN && retained * 4 <= capacity) this.#resize(slot, capacity >> 1);
  }

  /**
   * Extends the window to include `sequence`, growing the ring if necessary, and points `#words` and `#at` at its
   * record.
   */
  #extendWindow(slot: number, sequence: number): void {
    const row = slot * COLUMNS;
    const ahead = (sequence - (this.#columns[row + LOWEST_UNANSWERED] as number)) | 0;
    assert(ahead >= 0 && ahead < RECORDS_MAX, 'sequence number is outside the window of retained outcomes');
    if (ahead > (this.#columns[row + MASK] as number)) this.#resize(slot, capacityFor(ahead + 1));
    const end = this.#columns[row + END] as number;
    if (((sequence - end) | 0) >= 0) {
      if (sequence !== end) this.#clear(slot, end, sequence);
      this.#columns[row + END] = sequence + 1;
    }
    this.#seek(slot, sequence);
  }

  /**
   * Clears the records from `first` up to but excluding `end`, which hold stale data from earlier passes around the
   * ring.
   */
  #clear(slot: number, first: number, end: number): void {
    for (let sequence = first; sequence !== end; sequence = (sequence + 1) | 0) {
      this.#seek(slot, sequence);
      this.#words[this.#at] = RecordStatus.none;
    }
  }

  /** Moves a session's records to a new ring with the given capacity. */
  #resize(slot: number, capacity: number): void {
    const row = slot * COLUMNS;
    const bytes = capacity * RECORD_BYTES;
    const ring = bytes > BLOCK_BYTES_MAX ? OUTSIDE : this.#arena.allocate(bytes);
    const larger = ring === OUTSIDE ? new Int32Array(capacity * RECORD_WORDS) : this.#arena.words(ring);
    const start = ring === OUTSIDE ? 0 : this.#arena.offset(ring) >> 2;
    const lowestUnanswered = this.lowestUnanswered(slot);
    for (let ahead = this.span(slot) - 1; ahead >= 0; ahead -= 1) {
      this.#seek(slot, lowestUnanswered + ahead);
      const to = start + ((lowestUnanswered + ahead) & (capacity - 1)) * RECORD_WORDS;
      for (let word = 0; word < RECORD_WORDS; word += 1) larger[to + word] = this.#words[this.#at + word] as number;
    }
    this.#freeRing(slot);
    if (ring === OUTSIDE) this.#large.set(slot, larger);
    this.#ringBytes += ringBytes(capacity);
    this.#columns[row + RING] = ring;
    this.#columns[row + MASK] = capacity - 1;
  }
}

/**
 * Returns the ring capacity for the given number of records. It is a power of two, so that indexing stays correct when
 * sequence numbers wrap around at 2^32.
 */
function capacityFor(records: number): number {
  let capacity = 1;
  while (capacity < records) capacity *= 2;
  return capacity;
}

function ringBytes(capacity: number): number {
  const bytes = capacity * RECORD_BYTES;
  return capacity === 0 || bytes > BLOCK_BYTES_MAX ? bytes : blockBytes(bytes);
}
