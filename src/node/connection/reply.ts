/**
 * Writes the reply frames that several components of a node send. A reply to a closed connection is silently discarded.
 */

import { writeU48 } from '../../base/bytes.ts';
import { type Code, codes } from '../../errors.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import * as codec from '../../protocol/client-codec.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { CLUD, DONE, FAIL, GOTK, LKDK, MOVD, WAIT } from '../../protocol/opcode.ts';
import { deadlockTextFor, type User } from '../access/user.ts';
import type { StoredValue } from './lent-values.ts';

const encoder = new TextEncoder();

/** The connection to which a reply is written. */
export interface ReplyTarget {
  /** The connection's ID, which starts at 1 and is never reused while the node runs. */
  readonly id: number;
  /** The index of the peer if this connection is a link to another node, otherwise −1. */
  readonly peer: number;
  readonly frames: FrameWriter;
  readonly closed: boolean;
  /** The user whose permissions apply to this connection, if any. */
  readonly user?: User | null;
  /** The name that the client gave at its login. */
  readonly name?: string;
  /** The hex prefix shared by all session IDs on this connection, or '-' if it has not used a session yet. */
  owner: string;
  /**
   * Extra fair-share work units for the current request, in addition to those for its size (fair-share.ts). The
   * request's handler adds to this field.
   */
  units: number;
  /**
   * True if the client was redirected or notified that a partition is unavailable, so it is waiting for a new routing
   * table.
   */
  turnedAway: boolean;
  /** Replies to a GETK request with a value that does not fit in one frame. `ageMs` is set only for stale reads. */
  sendLarge(
    messageId: number,
    stored: StoredValue,
    epoch: number,
    operation: number,
    ttlMs: number,
    ageMs?: number,
  ): void;
  /** Discards the replies that have not been sent yet, reports `reason` to the client and closes the connection. */
  abort(reason: string): void;
}

export function replyFail(to: ReplyTarget, messageId: number, code: Code, text: string): void {
  if (to.closed) return;
  if (code === 'KV_NO_QUORUM') to.turnedAway = true;
  const visibleText = code === 'KV_DEADLOCK' && to.user ? deadlockTextFor(to.user, text) : text;
  codec.writeFail(to.frames, FAIL, messageId, codes[code].wire, visibleText);
}

/**
 * Redirects the client to the partition's primary (MOVD). `member` is the primary's slot, or NO_MEMBER if it is
 * unknown. `flags` is a combination of `MovedFlag` values.
 */
export function replyMoved(to: ReplyTarget, messageId: number, partition: number, member: number, flags = 0): void {
  if (to.closed) return;
  to.turnedAway = true;
  to.frames.begin(MOVD, messageId);
  to.frames.u16(partition);
  to.frames.u16(member);
  to.frames.u8(flags);
  to.frames.end();
}

export function replyDone(to: ReplyTarget, messageId: number, outcome: number, epoch: number, operation: number): void {
  if (to.closed) return;
  codec.writeDone(to.frames, DONE, messageId, outcome, epoch, operation);
  to.frames.end();
}

/** Writes a write reply (DONE) with eight bytes of payload, such as the sum of an increment. */
export function replyDoneWith(
  to: ReplyTarget,
  messageId: number,
  outcome: number,
  epoch: number,
  operation: number,
  high: number,
  low: number,
): void {
  if (to.closed) return;
  codec.writeDone(to.frames, DONE, messageId, outcome, epoch, operation);
  to.frames.u32(high);
  to.frames.u32(low);
  to.frames.end();
}

export function replyLocked(to: ReplyTarget, messageId: number, epoch: number, operation: number): void {
  if (!to.closed) codec.writeLocked(to.frames, LKDK, messageId, epoch, operation);
}

/**
 * Writes a lock grant (LKDK) that includes the value of the lock's key. `slot` is the key's slot in `keys`, or −1 if
 * the key does not exist. The value must fit in one frame.
 */
export function replyLockedWith(
  to: ReplyTarget,
  messageId: number,
  epoch: number,
  operation: number,
  keys: KeyTable,
  slot: number,
  ttlMs: number,
): void {
  if (to.closed) return;
  const { frames } = to;
  frames.begin(LKDK, messageId);
  frames.u32(epoch);
  frames.u32(operation);
  writeValue(frames, keys, slot, ttlMs);
  frames.end();
}

/**
 * Writes a lock grant (LKDK) that tells the client to read the key's value separately. `awaitsStore` is true if that
 * read will wait for the durable store (S11).
 */
export function replyLockedApart(
  to: ReplyTarget,
  messageId: number,
  epoch: number,
  operation: number,
  awaitsStore: boolean,
): void {
  if (to.closed) return;
  const { frames } = to;
  frames.begin(LKDK, messageId);
  frames.u32(epoch);
  frames.u32(operation);
  frames.u8(codec.GotFlag.apart);
  if (awaitsStore) frames.u8(1);
  frames.end();
}

export function replyQueued(to: ReplyTarget, messageId: number): void {
  if (to.closed) return;
  to.frames.begin(WAIT, messageId);
  to.frames.end();
}

/**
 * Starts a reply to a read (GOTK) with the fields before the value. `flags` are `GotFlag` bits. `ageMs` is given only for
 * a stale read, and is the upper bound on its age (R13).
 */
export function beginGot(
  frames: FrameWriter,
  messageId: number,
  flags: number,
  epoch: number,
  operation: number,
  ttlMs: number,
  ageMs?: number,
): void {
  frames.begin(GOTK, messageId);
  frames.u8(ageMs === undefined ? flags : flags | codec.GotFlag.stale);
  frames.u32(epoch);
  frames.u32(operation);
  frames.u48(ttlMs);
  if (ageMs !== undefined) frames.u32(ageMs);
}

/**
 * Writes the reply to a read (GOTK). `slot` is the key's slot in `keys`, or −1 if the key does not exist. The value
 * must fit in one frame.
 */
export function replyGot(to: ReplyTarget, messageId: number, keys: KeyTable, slot: number, ttlMs: number): void {
  if (to.closed) return;
  const { frames } = to;
  frames.begin(GOTK, messageId);
  writeValue(frames, keys, slot, ttlMs);
  frames.end();
}

function writeValue(frames: FrameWriter, keys: KeyTable, slot: number, ttlMs: number): void {
  const valueLength = slot < 0 ? 0 : keys.valueLength(slot);
  frames.reserve(codec.GOT_VALUE + valueLength);
  const { buffer, view, length: at } = frames;
  buffer[at] = slot < 0 ? 0 : codec.GotFlag.value;
  view.setUint32(at + codec.GOT_EPOCH, slot < 0 ? 0 : keys.epoch(slot));
  view.setUint32(at + codec.GOT_OPERATION, slot < 0 ? 0 : keys.operation(slot));
  writeU48(buffer, at + codec.GOT_TTL, ttlMs);
  if (valueLength > 0) keys.copyValue(slot, buffer, at + codec.GOT_VALUE);
  frames.length = at + codec.GOT_VALUE + valueLength;
}

/** Replies that a write must be sent again after its predecessor (R29), and returns false because it had no effect. */
export function replyEarly(to: ReplyTarget, messageId: number): false {
  replyDone(to, messageId, codec.DoneOutcome.early, 0, 0);
  return false;
}

/** Writes a CLUD reply, whose body is a JSON document. */
export function replyDocument(to: ReplyTarget, messageId: number, document: object): void {
  if (to.closed) return;
  to.frames.write(CLUD, messageId, encoder.encode(JSON.stringify(document)));
}
