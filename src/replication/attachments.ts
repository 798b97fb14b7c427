/**
 * The table of client sessions that are attached to one partition. A session attaches with a log entry before it writes
 * to the partition (R22). It can be looked up by the revision of that entry or by its session ID.
 *
 * A session may be attached to every partition, so an attachment is stored compactly as a row of integers and an arena
 * block instead of as an object:
 *
 *     row     epoch | operation | next slot in the revision hash chain | next slot in the ID hash chain | block
 *     block   session 16 bytes | leaseMs u32 | user u32 | nameLength u16 | name
 */

import { Arena } from '../base/arena.ts';
import { copyInto } from '../base/arrays.ts';
import { assert } from '../base/assert.ts';
import { bytesEqual, hexOf, readU16, readU32, writeU16, writeU32 } from '../base/bytes.ts';
import { keyedHash } from '../base/keyed-hash.ts';
import { finish } from '../base/mix.ts';
import { origins } from '../base/origins.ts';
import { NO_USER } from '../base/shares.ts';
import { Outcomes } from './outcomes.ts';
import { Renewals } from './renewals.ts';

/** The maximum number of sessions per partition. Further sessions are rejected with KV_OVERLOADED. */
export const ATTACHMENTS_MAX = 100_000;
/**
 * An upper bound on attachment slot numbers. It exceeds ATTACHMENTS_MAX because attach requests that are already in
 * flight when the limit is reached still succeed.
 */
export const SLOTS_MAX: number = 2 ** 18;

/**
 * The maximum stored size of a session name. Each of its 255 bytes may be invalid UTF-8 and become a three-byte
 * replacement character.
 */
export const NAME_BYTES_MAX: number = 3 * 255;

const SESSION_BYTES = 16;
const LEASE = 16;
const USER = 20;
const NAME_LENGTH = 24;
const NAME = 26;

const EPOCH = 0;
const OPERATION = 1;
/** The column that holds the next slot in the revision hash chain. A free slot uses it as the free-list link. */
const NEXT_BY_OPERATION = 2;
const NEXT_BY_SESSION = 3;
/** The column that holds the attachment's arena block, or -1 if the slot is free. */
const BLOCK = 4;
const COLUMNS = 5;

/** The approximate memory of a session without a name: its rows in all tables, and its block. */
export const ATTACHMENT_BYTES = 112;

const SLOTS_MIN = 4;
const NONE = -1;
/** The empty hash table that all partitions without attached sessions share. */
const EMPTY_TABLE: Int32Array = new Int32Array(1).fill(NONE);
/** Maps each byte to the character codes of its two hex digits. */
const DIGITS: Uint16Array = Uint16Array.from({ length: 256 }, (_, byte) => {
  const digits = byte.toString(16).padStart(2, '0');
  return (digits.charCodeAt(0) << 8) | digits.charCodeAt(1);
});
const utf8 = new TextDecoder('utf-8', { ignoreBOM: true });

export interface AttachmentInfo {
  /** The revision of the log entry that attached the session, together with `operation`. */
  readonly epoch: number;
  readonly operation: number;
  /** The 16-byte session ID. */
  readonly session: Uint8Array;
  readonly leaseMs: number;
  /** The session's display name in UTF-8. */
  readonly name: Uint8Array;
}

export class Attachments {
  readonly outcomes: Outcomes;
  readonly renewals: Renewals = new Renewals();
  readonly #arena: Arena;
  #columns: Int32Array = new Int32Array(0);
  /** The number of slots allocated so far, both used and free. */
  #slots = 0;
  /** The head of the free list, which is the most recently freed slot. */
  #free: number = NONE;
  #size = 0;
  /** Caches the last result of `find`, because one write looks up the same attachment several times. */
  #lastFoundSlot: number = NONE;
  /** Caches the last successful check of `hasSessionPrefix`, because a connection repeats it for each request. */
  #lastPrefixSlot: number = NONE;
  #lastPrefix = '';
  /** The hash tables by attach revision and by session ID. Each bucket holds the first slot of its chain. */
  #byOperation: Int32Array = EMPTY_TABLE;
  #bySession: Int32Array = EMPTY_TABLE;
  #blockBytes = 0;

  constructor(arena: Arena = new Arena()) {
    this.#arena = arena;
    this.outcomes = new Outcomes(arena);
  }

  /** The memory used, in bytes. */
  get bytes(): number {
    const tables = this.#byOperation === EMPTY_TABLE ? 0 : this.#byOperation.byteLength + this.#bySession.byteLength;
    return tables + this.#columns.byteLength + this.#blockBytes + this.outcomes.bytes + this.renewals.bytes;
  }

  get size(): number {
    return this.#size;
  }

  /** Removes all attachments and frees their memory. */
  discard(): void {
    for (let slot = this.next(0); slot !== NONE; slot = this.next(slot + 1)) {
      this.outcomes.forget(slot);
      this.#arena.free(this.#block(slot));
    }
    this.#columns = new Int32Array(0);
    this.outcomes.resizeSlots(0);
    this.renewals.forgetAll();
    this.#byOperation = EMPTY_TABLE;
    this.#bySession = EMPTY_TABLE;
    this.#slots = 0;
    this.#free = NONE;
    this.#size = 0;
    this.#lastFoundSlot = NONE;
    this.#lastPrefixSlot = NONE;
    this.#blockBytes = 0;
  }

  /**
   * Discards the state that only a primary holds (pending requests and lease renewals) when an epoch starts or ends.
   */
  forgetEpoch(): void {
    for (let slot = this.next(0); slot !== NONE; slot = this.next(slot + 1)) this.outcomes.forgetPending(slot);
    this.renewals.forgetAll();
  }

  // ---- lookup

  /** Returns the slot of the session that was attached by the log entry (epoch, operation), or -1 if there is none. */
  find(epoch: number, operation: number): number {
    const last = this.#lastFoundSlot;
    if (last !== NONE && this.#hasRevision(last, epoch, operation)) return last;
    let slot = this.#byOperation[this.#hashOf(epoch, operation)] as number;
    while (slot !== NONE && !this.#hasRevision(slot, epoch, operation))
      slot = this.#columns[slot * COLUMNS + NEXT_BY_OPERATION] as number;
    this.#lastFoundSlot = slot;
    return slot;
  }

  #hasRevision(slot: number, epoch: number, operation: number): boolean {
    const row = slot * COLUMNS;
    return this.#columns[row + OPERATION] === operation && this.#columns[row + EPOCH] === (epoch | 0);
  }

  /** Returns the slot of the session whose 16-byte ID is at `bytes[start]`, or -1 if it is not attached. */
  findSession(bytes: Uint8Array, start: number): number {
    let slot = this.#bySession[this.#hashOfSession(bytes, start)] as number;
    while (slot !== NONE) {
      const block = this.#block(slot);
      if (bytesEqual(bytes, start, this.#arena.chunk(block), this.#arena.offset(block), SESSION_BYTES)) return slot;
      slot = this.#columns[slot * COLUMNS + NEXT_BY_SESSION] as number;
    }
    return NONE;
  }

  /** Returns the attachment of the session with the given hex ID, or undefined if it is not attached. */
  ofSession(session: string): Attachment | undefined {
    return this.atSlot(this.findSession(sessionBytes(session), 0)) ?? undefined;
  }

  atSlot(slot: number): Attachment | null {
    return this.isUsed(slot) ? new Attachment(this, slot) : null;
  }

  isUsed(slot: number): boolean {
    return slot >= 0 && slot < this.#slots && this.#block(slot) !== NONE;
  }

  /** Returns the first used slot at or after `slot`, or -1 if there is none. */
  next(slot: number): number {
    for (let at = slot; at < this.#slots; at += 1) if (this.#block(at) !== NONE) return at;
    return NONE;
  }

  *[Symbol.iterator](): IterableIterator<Attachment> {
    for (let slot = this.next(0); slot !== NONE; slot = this.next(slot + 1)) yield new Attachment(this, slot);
  }

  #block(slot: number): number {
    return this.#columns[slot * COLUMNS + BLOCK] as number;
  }

  /**
   * Hashes a revision with a secret key. Clients cannot choose revisions, but could time their requests to cause
   * collisions.
   */
  #hashOf(epoch: number, operation: number): number {
    const mixed = operation ^ Math.imul(epoch, 0x9e3779b1) ^ this.#arena.hashKey.low;
    return finish(mixed) & (this.#byOperation.length - 1);
  }

  #hashOfSession(bytes: Uint8Array, start: number): number {
    return keyedHash(bytes, start, start + SESSION_BYTES, this.#arena.hashKey) & (this.#bySession.length - 1);
  }

  // ---- fields of an attachment

  epoch(slot: number): number {
    return (this.#columns[slot * COLUMNS + EPOCH] as number) >>> 0;
  }

  operation(slot: number): number {
    return this.#columns[slot * COLUMNS + OPERATION] as number;
  }

  session(slot: number): string {
    const start = this.#arena.offset(this.#block(slot));
    return hexOf(this.#arena.chunk(this.#block(slot)), start, start + SESSION_BYTES);
  }

  /** Returns true if the ID of the session in `slot` starts with the hex prefix `digits`. */
  hasSessionPrefix(slot: number, digits: string): boolean {
    if (slot === this.#lastPrefixSlot && digits === this.#lastPrefix) return true;
    const bytes = this.#arena.chunk(this.#block(slot));
    const start = this.#arena.offset(this.#block(slot));
    for (let at = 0; at < digits.length; at += 2) {
      const pair = (digits.charCodeAt(at) << 8) | digits.charCodeAt(at + 1);
      if (pair !== DIGITS[bytes[start + (at >> 1)] as number]) return false;
    }
    this.#lastPrefixSlot = slot;
    this.#lastPrefix = digits;
    return true;
  }

  name(slot: number): string {
    const bytes = this.#arena.chunk(this.#block(slot));
    const start = this.#arena.offset(this.#block(slot));
    return utf8.decode(bytes.subarray(start + NAME, start + NAME + readU16(bytes, start + NAME_LENGTH)));
  }

  leaseMs(slot: number): number {
    return readU32(this.#arena.chunk(this.#block(slot)), this.#arena.offset(this.#block(slot)) + LEASE);
  }

  setLease(slot: number, leaseMs: number): void {
    writeU32(this.#arena.chunk(this.#block(slot)), this.#arena.offset(this.#block(slot)) + LEASE, leaseMs);
  }

  /** Returns the ID of the user that the session counts for (base/shares.ts), or NO_USER. */
  user(slot: number): number {
    return readU32(this.#arena.chunk(this.#block(slot)), this.#arena.offset(this.#block(slot)) + USER);
  }

  setUser(slot: number, user: number): void {
    writeU32(this.#arena.chunk(this.#block(slot)), this.#arena.offset(this.#block(slot)) + USER, user);
  }

  /** Estimates the memory of one session, including the recorded outcomes of its requests. */
  bytesOf(slot: number): number {
    const nameLength = readU16(
      this.#arena.chunk(this.#block(slot)),
      this.#arena.offset(this.#block(slot)) + NAME_LENGTH,
    );
    return ATTACHMENT_BYTES + nameLength + this.outcomes.bytesOf(slot);
  }

  // ---- attaching and detaching

  /** Attaches a session that is not attached yet and returns its slot. */
  add(info: AttachmentInfo): number {
    let slot = this.#free;
    if (slot === NONE) slot = this.#slots;
    else this.#free = this.#columns[slot * COLUMNS + NEXT_BY_OPERATION] as number;
    this.#put(slot, info);
    this.outcomes.begin(slot, origins.sequence - 1);
    return slot;
  }

  #put(slot: number, { epoch, operation, session, leaseMs, name }: AttachmentInfo): void {
    this.#ensureSlot(slot);
    const block = this.#arena.allocate(NAME + name.length);
    const chunk = this.#arena.chunk(block);
    const at = this.#arena.offset(block);
    chunk.set(session, at);
    writeU32(chunk, at + LEASE, leaseMs);
    writeU32(chunk, at + USER, NO_USER);
    writeU16(chunk, at + NAME_LENGTH, name.length);
    chunk.set(name, at + NAME);
    this.#blockBytes += this.#arena.capacity(block);
    const row = slot * COLUMNS;
    this.#columns[row + EPOCH] = epoch;
    this.#columns[row + OPERATION] = operation;
    this.#columns[row + BLOCK] = block;
    this.#size += 1;
    if (this.#size >= this.#byOperation.length) this.#growTables();
    else this.#link(slot);
  }

  #ensureSlot(slot: number): void {
    if (slot < this.#slots) return;
    if (slot * COLUMNS >= this.#columns.length) {
      const slots = Math.max(SLOTS_MIN, slot + 1, this.#slots + (this.#slots >> 1));
      this.#columns = copyInto(new Int32Array(slots * COLUMNS), this.#columns);
      this.outcomes.resizeSlots(slots);
    }
    for (let at = this.#slots; at <= slot; at += 1) this.#columns[at * COLUMNS + BLOCK] = NONE;
    this.#slots = slot + 1;
  }

  #link(slot: number): void {
    const row = slot * COLUMNS;
    const block = this.#block(slot);
    const byOperation = this.#hashOf(this.epoch(slot), this.operation(slot));
    this.#columns[row + NEXT_BY_OPERATION] = this.#byOperation[byOperation] as number;
    this.#byOperation[byOperation] = slot;
    const bySession = this.#hashOfSession(this.#arena.chunk(block), this.#arena.offset(block));
    this.#columns[row + NEXT_BY_SESSION] = this.#bySession[bySession] as number;
    this.#bySession[bySession] = slot;
  }

  #growTables(): void {
    const length = Math.max(SLOTS_MIN, this.#byOperation.length * 2);
    this.#byOperation = new Int32Array(length).fill(NONE);
    this.#bySession = new Int32Array(length).fill(NONE);
    for (let slot = this.next(0); slot !== NONE; slot = this.next(slot + 1)) this.#link(slot);
  }

  remove(slot: number): void {
    const block = this.#block(slot);
    const byOperation = this.#hashOf(this.epoch(slot), this.operation(slot));
    this.#unlink(this.#byOperation, byOperation, NEXT_BY_OPERATION, slot);
    const bySession = this.#hashOfSession(this.#arena.chunk(block), this.#arena.offset(block));
    this.#unlink(this.#bySession, bySession, NEXT_BY_SESSION, slot);
    this.outcomes.forget(slot);
    this.renewals.forget(slot);
    this.#blockBytes -= this.#arena.capacity(block);
    this.#arena.free(block);
    this.#columns[slot * COLUMNS + BLOCK] = NONE;
    this.#size -= 1;
    this.#lastFoundSlot = NONE;
    this.#lastPrefixSlot = NONE;
    this.#release(slot);
  }

  #unlink(table: Int32Array, hash: number, next: number, slot: number): void {
    const columns = this.#columns;
    const successor = columns[slot * COLUMNS + next] as number;
    let before = table[hash] as number;
    if (before === slot) {
      table[hash] = successor;
      return;
    }
    while (columns[before * COLUMNS + next] !== slot) before = columns[before * COLUMNS + next] as number;
    columns[before * COLUMNS + next] = successor;
  }

  #release(slot: number): void {
    this.#columns[slot * COLUMNS + NEXT_BY_OPERATION] = this.#free;
    this.#free = slot;
  }

  // ---- snapshots

  /** The free slots. The last one is reused first. */
  get freeSlots(): readonly number[] {
    const slots: number[] = [];
    for (let slot = this.#free; slot !== NONE; slot = this.#columns[slot * COLUMNS + NEXT_BY_OPERATION] as number)
      slots.push(slot);
    return slots.reverse();
  }

  /**
   * Restores an attachment from a snapshot into its original slot, which must be free and below SLOTS_MAX. The caller
   * restores the session's request outcomes afterwards.
   */
  restore(slot: number, info: AttachmentInfo, lowestUnanswered: number): void {
    assert(
      this.findSession(info.session, 0) === NONE && !this.isUsed(slot),
      'snapshot has a duplicate attachment slot or session',
    );
    this.#put(slot, info);
    this.outcomes.begin(slot, lowestUnanswered);
  }

  /** Restores the free list from a snapshot, so that all replicas assign the same slots to new sessions. */
  restoreFreeSlots(slots: readonly number[]): void {
    for (const slot of slots) {
      this.#ensureSlot(slot);
      this.#release(slot);
    }
    assert(this.#slots === this.size + slots.length, 'every attachment slot must be either used or free');
  }
}

/** Converts a hex session ID to its 16 bytes. */
export function sessionBytes(session: string): Uint8Array {
  const bytes = new Uint8Array(SESSION_BYTES);
  for (let at = 0; at < SESSION_BYTES; at += 1) bytes[at] = Number.parseInt(session.slice(at * 2, at * 2 + 2), 16);
  return bytes;
}

/**
 * An object view of an attachment, which is a client session's registration with one partition (R22). The data itself
 * is stored in typed arrays, and these views are created on demand for code that is not on a hot path.
 */
export class Attachment {
  /** The attachment's index in its partition, a small stable integer that other tables use as a key. */
  readonly slot: number;
  readonly #table: Attachments;

  constructor(table: Attachments, slot: number) {
    this.#table = table;
    this.slot = slot;
  }

  /** The epoch of the log entry that attached the session. Together with `operation` it identifies the attachment. */
  get epoch(): number {
    return this.#table.epoch(this.slot);
  }

  get operation(): number {
    return this.#table.operation(this.slot);
  }

  /** The session ID in lower-case hex. */
  get session(): string {
    return this.#table.session(this.slot);
  }

  /** The session's display name, which identifies the client's host and process. */
  get name(): string {
    return this.#table.name(this.slot);
  }

  /** The longest lease that the session has requested when attaching. */
  get leaseMs(): number {
    return this.#table.leaseMs(this.slot);
  }
}
