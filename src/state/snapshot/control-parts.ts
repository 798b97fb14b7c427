/**
 * Encodes a partition's sessions, locks and feeds as parts of a snapshot (layout.ts). The locks are encoded on demand,
 * and the rest when the snapshot is taken.
 */

import { assert } from '../../base/assert.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { NO_USER } from '../../base/shares.ts';
import type { Conversion } from '../../lock/conversions.ts';
import type { LockTable } from '../../lock/lock-table.ts';
import type { Requests } from '../../lock/requests.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import type { Attachment, Attachments } from '../../replication/attachments.ts';
import { type Outcomes, RecordStatus } from '../../replication/outcomes.ts';
import type { PartitionState } from '../partition-state.ts';
import { writeFeeds } from './feed-parts.ts';
import * as layout from './layout.ts';
import { Part, RequestState } from './layout.ts';
import { writeLosses } from './loss-parts.ts';

const NONE = -1;
const utf8 = new TextEncoder();
/** Holds one key or label at a time. */
const scratch: Uint8Array = new Uint8Array(KEY_BYTES_MAX);

export function partsBeforeLocks(state: PartitionState): Uint8Array {
  const writer = new ByteWriter();
  writeList(writer, Part.freeSlots, state.attachments.freeSlots);
  for (const attachment of state.attachments) writeSession(writer, attachment, state.attachments);
  return writer.finish();
}

export function partsAfterLocks(state: PartitionState): Uint8Array {
  const writer = new ByteWriter();
  writeList(writer, Part.held, heldInOrder(state));
  writeList(writer, Part.waits, waitsInOrder(state));
  writeList(writer, Part.freeRequests, state.locks.requests.freed);
  writeLosses(writer, state.losses);
  if (state.lockEntries.hasOnlyEarlyLocks) beginPart(writer, Part.earlyLocks, 0);
  writeFeeds(writer, state.feeds);
  return writer.finish();
}

export function beginPart(writer: ByteWriter, tag: number, length: number): void {
  writer.u8(tag);
  writer.u32(length);
}

function writeList(writer: ByteWriter, tag: number, numbers: readonly number[]): void {
  for (let from = 0; from < numbers.length; from += layout.LIST_PART_MAX) {
    const end = Math.min(numbers.length, from + layout.LIST_PART_MAX);
    beginPart(writer, tag, (end - from) * 4);
    for (let index = from; index < end; index += 1) writer.u32(numbers[index] as number);
  }
}

function writeSession(writer: ByteWriter, attachment: Attachment, attachments: Attachments): void {
  const { outcomes } = attachments;
  const { slot } = attachment;
  const lowestUnanswered = outcomes.lowestUnanswered(slot);
  const name = utf8.encode(attachment.name);
  beginPart(writer, Part.session, layout.SESSION_BYTES + name.length);
  writer.u32(slot);
  writer.u32(attachment.epoch);
  writer.u32(attachment.operation);
  writer.u32(lowestUnanswered);
  writer.u32(attachment.leaseMs);
  writeHex(writer, attachment.session);
  writer.bytes(name);
  if (attachments.user(slot) !== NO_USER) writeList(writer, Part.user, [attachments.user(slot)]);
  const span = outcomes.span(slot);
  for (let ahead = 0; ahead < span; ahead += 1)
    if (outcomes.status(slot, (lowestUnanswered + ahead) | 0) > RecordStatus.pending)
      writeRecord(writer, outcomes, slot, ahead);
}

function writeHex(writer: ByteWriter, digits: string): void {
  assert(digits.length === layout.SESSION_ID_BYTES * 2, 'snapshot: a session ID must have 16 bytes');
  for (let at = 0; at < digits.length; at += 8) writer.u32(Number.parseInt(digits.slice(at, at + 8), 16));
}

function writeRecord(writer: ByteWriter, outcomes: Outcomes, slot: number, ahead: number): void {
  const sequence = (outcomes.lowestUnanswered(slot) + ahead) | 0;
  if (outcomes.status(slot, sequence) === RecordStatus.read) {
    beginPart(writer, Part.reply, 2 + outcomes.payloadHigh(slot, sequence));
    writer.u16(ahead);
    return outcomes.writeReply(slot, sequence, writer);
  }
  beginPart(writer, Part.record, layout.RECORD_BYTES);
  writer.u16(ahead);
  writer.u8(outcomes.status(slot, sequence));
  writer.u32(outcomes.epoch(slot, sequence));
  writer.u32(outcomes.operation(slot, sequence));
  writer.u32(outcomes.payloadHigh(slot, sequence));
  writer.u32(outcomes.payloadLow(slot, sequence));
}

/** Encodes a lock with its holders and waiters. Writes nothing if the slot is free or the table has been discarded. */
export function writeLock(writer: ByteWriter, locks: LockTable, slot: number): void {
  if (locks.firstGranted(slot) === NONE || locks.size === 0) return;
  const length = locks.keyLength(slot);
  locks.copyKey(slot, scratch, 0);
  beginPart(writer, Part.lock, length);
  writer.bytes(scratch, 0, length);
  for (let held = locks.firstGranted(slot); held !== NONE; held = locks.grantedAfter(held))
    writeRequest(writer, locks, held);
  for (let waiter = locks.firstWaiter(slot); waiter !== NONE; waiter = locks.waiterAfter(waiter)) {
    if (locks.requests.isWaiting(waiter)) writeRequest(writer, locks, waiter);
    else writeConversion(writer, waiter, locks.conversionOf(waiter), false);
  }
  for (let held = locks.firstGranted(slot); held !== NONE; held = locks.grantedAfter(held))
    writeConversion(writer, held, locks.previousGrantOf(held), true);
  for (let held = locks.firstConverting(slot); held !== NONE; held = locks.convertingAfter(held))
    writeConversion(writer, held, locks.conversionOf(held), false);
}

function writeRequest(writer: ByteWriter, locks: LockTable, request: number): void {
  const { requests } = locks;
  const label = requests.label(request);
  const labelBytes = label === '' ? 0 : utf8.encodeInto(label, scratch).written;
  const attachment = requests.attachment(request);
  beginPart(writer, Part.request, layout.REQUEST_BYTES + labelBytes);
  writer.u32(request);
  writer.u8(stateOf(requests, request));
  writer.u32(attachment < 0 ? layout.NO_SESSION : attachment);
  writer.u32(requests.sequence(request));
  writer.u32(requests.tokenEpoch(request));
  writer.u32(requests.tokenOperation(request));
  writer.u48(requests.sinceMs(request));
  writer.u8(requests.mode(request));
  writer.u32(requests.flow(request));
  writer.u32(requests.delayMs(request));
  writer.u48(requests.untilMs(request));
  writer.bytes(scratch, 0, labelBytes);
  if (requests.permits(request) > 0) writePermits(writer, locks, request);
}

function writePermits(writer: ByteWriter, { requests, permits }: LockTable, request: number): void {
  const slots = requests.isWaiting(request) ? 0 : requests.permits(request);
  beginPart(writer, Part.permits, 4 + 2 * slots);
  writer.u16(requests.permitLimit(request));
  writer.u16(requests.permits(request));
  for (let left = slots, slot = NONE; left > 0; left -= 1) {
    slot = permits.nextSlot(request, slot + 1);
    writer.u16(slot);
  }
}

function stateOf(requests: Requests, request: number): number {
  if (requests.isWaiting(request)) return RequestState.waiting;
  return requests.isAbandoned(request) ? RequestState.abandoned : RequestState.granted;
}

function writeConversion(writer: ByteWriter, request: number, one: Conversion | undefined, isPrevious: boolean): void {
  if (one === undefined) return;
  beginPart(writer, Part.conversion, layout.CONVERSION_BYTES);
  writer.u32(request);
  writer.u8(isPrevious ? 1 : 0);
  writer.u8(one.mode);
  writer.u32(one.sequence);
  writer.u32(one.epoch);
  writer.u32(one.operation);
  writer.u48(one.sinceMs);
}

function heldInOrder({ attachments, locks }: PartitionState): number[] {
  const held: number[] = [];
  for (const { slot } of attachments)
    for (let request = locks.firstHeld(slot); request !== NONE; request = locks.heldAfter(request)) held.push(request);
  return held;
}

function waitsInOrder({ attachments, locks }: PartitionState): number[] {
  const waits: number[] = [];
  for (const { slot } of attachments)
    for (let request = locks.firstWait(slot); request !== NONE; request = locks.waitAfter(request)) waits.push(request);
  assert(waits.length === locks.waiting, 'snapshot: every waiting request must belong to an attached session');
  return waits;
}
