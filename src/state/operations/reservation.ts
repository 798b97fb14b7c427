/**
 * Applies RSRV, which reserves a cost in a rate limiter or settles a reservation, at the entry's log time (C27).
 *
 * Two more keys leave the counter or bucket in the form that clients read. A *receipt* exists until it is
 * settled. The ID's *round* expires when the window ends or the bucket is full, and only its own receipts get refunds.
 * Both hold three numbers of 16 digits: the round's number, and in a receipt the reserved cost and the time by which
 * it outlives the round.
 */
import {
  RESERVATION_VALUE_BYTES,
  ReservationAction,
  ReservationKey,
  ReservationReader,
} from '../../protocol/reservation-codec.ts';
import { TokenBucket } from '../../protocol/token-bucket.ts';
import { RecordStatus } from '../../replication/outcomes.ts';
import type { PartitionState } from '../partition-state.ts';
import { KeyChange } from './key-listeners.ts';
import { WindowCounter } from './window-counter.ts';

/** How long a receipt can still be charged after the end of its round. */
const RECEIPT_GRACE_MS = 3_600_000;
const Field = { round: 0, cost: 1, graceMs: 2 } as const;
const FIELD_COUNT = 3;
const FIELD_DIGITS = 16;
const U32_RANGE = 2 ** 32;
const NONE = -1;
const SPACE = 32;
const ZERO = 48;

const request = new ReservationReader();
const bucket = new TokenBucket();
const counter = new WindowCounter();
const value: Uint8Array = new Uint8Array(RESERVATION_VALUE_BYTES);

type Budget = TokenBucket | WindowCounter;

export function applyReservation(state: PartitionState): void {
  const { data, keyEnd, end } = state.entry;
  request.reset(data, keyEnd, end);
  const budget = loadBudget(state);
  if (budget === null) return state.setOutcome(RecordStatus.notInteger, 0, 0);
  if (request.action === ReservationAction.reserve) reserve(state, budget);
  else settle(state, budget);
  state.payloadHigh = Math.floor(budget.remaining / U32_RANGE);
  state.payloadLow = budget.remaining | 0;
}

function reserve(state: PartitionState, budget: Budget): void {
  const { epoch, operation, timeMs } = state.entry;
  const waitMs = budget.waitMs(request.cost);
  if (waitMs > 0) {
    if (request.isBucket && bucket.fillsSooner) storeBudget(state, budget);
    return state.setOutcome(RecordStatus.refused, Math.floor(waitMs / U32_RANGE), waitMs | 0);
  }
  let round = currentRound(state, budget);
  // The number has at most 15 digits. Its leading zero makes the value invalid JSON, which namespaces then omit.
  if (round === NONE) round = (epoch % 2 ** 16) * U32_RANGE + (operation >>> 0);
  budget.take(request.cost);
  storeBudget(state, budget);
  const endMs = timeMs + budget.fullInMs;
  store(state, ReservationKey.round, writeRecord(round, 0, 0), endMs);
  store(state, ReservationKey.receipt, writeRecord(round, request.cost, RECEIPT_GRACE_MS), endMs + RECEIPT_GRACE_MS);
  state.applied();
}

function settle(state: PartitionState, budget: Budget): void {
  const { keys, entry } = state;
  const round = currentRound(state, budget);
  const receipt = find(state, ReservationKey.receipt);
  const reserved = readField(state, receipt, Field.cost);
  if (reserved < 1) return state.setOutcome(RecordStatus.refused, 0, 0);
  const isOfRound = round !== NONE && readField(state, receipt, Field.round) === round;
  const endMs = keys.deadlineMs(receipt) - readField(state, receipt, Field.graceMs);
  // Other refunds can have brought the end of the round forward.
  const leftMs = isOfRound ? Math.min(endMs, keys.deadlineMs(find(state, ReservationKey.round))) - entry.timeMs : 0;
  remove(state, ReservationKey.receipt);
  state.applied();
  if (request.cost > reserved) budget.charge(request.cost - reserved);
  else if (request.cost < reserved && isOfRound) budget.refund(reserved - request.cost, leftMs);
  else return;
  storeBudget(state, budget);
  if (round !== NONE) store(state, ReservationKey.round, writeRecord(round, 0, 0), entry.timeMs + budget.fullInMs);
}

/** Loads the counter or bucket. Returns null if its key holds something else. */
function loadBudget(state: PartitionState): Budget | null {
  const { keys, entry } = state;
  const { capacity, refill, periodMs, isBucket } = request;
  const budget = isBucket ? bucket.reset(capacity, refill, periodMs) : counter.reset(capacity, periodMs);
  const slot = find(state, ReservationKey.limiter);
  if (slot >= 0) {
    const length = keys.valueLength(slot);
    if (length > RESERVATION_VALUE_BYTES) return null;
    const start = keys.valueOffset(slot);
    if (!budget.read(keys.valueChunk(slot), start, start + length, keys.deadlineMs(slot) - entry.timeMs)) return null;
  }
  if (isBucket) bucket.prepareWrite();
  return budget;
}

function storeBudget(state: PartitionState, budget: Budget): void {
  store(state, ReservationKey.limiter, budget.write(value), state.entry.timeMs + budget.ttlMs);
}

/**
 * Returns the number of the ID's round, or NONE if it has ended. A delete of the limiter's key alone leaves the round's key,
 * so this also checks that the window still ends with it, or that the bucket fills no sooner.
 */
function currentRound(state: PartitionState, { fullInMs }: Budget): number {
  const slot = find(state, ReservationKey.round);
  if (slot < 0) return NONE;
  const leftMs = state.keys.deadlineMs(slot) - state.entry.timeMs;
  const isCurrent = leftMs > 0 && (request.isBucket ? fullInMs >= leftMs : fullInMs === leftMs);
  return isCurrent ? readField(state, slot, Field.round) : NONE;
}

function find({ keys, entry }: PartitionState, key: number): number {
  request.seek(key);
  return keys.access(entry.data, request.keyStart, request.keyEnd);
}

/** Stores the first `length` bytes of `value`, or removes the key if the deadline has come. */
function store(state: PartitionState, key: number, length: number, deadlineMs: number): void {
  const { data, epoch, operation, timeMs } = state.entry;
  if (deadlineMs <= timeMs) return remove(state, key);
  request.seek(key);
  state.keys.put(data, request.keyStart, request.keyEnd, value, 0, length, epoch, operation, deadlineMs);
  state.keyListeners.notify(KeyChange.written, data, request.keyStart, request.keyEnd);
}

function remove(state: PartitionState, key: number): void {
  const slot = find(state, key);
  if (slot < 0) return;
  state.keys.remove(slot);
  state.keyListeners.notify(KeyChange.removed, state.entry.data, request.keyStart, request.keyEnd);
}

/** Only a bucket's numbers are separated, so that the value has the form of the limiter's own (names.ts). */
function fieldOffset(field: number): number {
  return field * (request.isBucket ? FIELD_DIGITS + 1 : FIELD_DIGITS);
}

function recordBytes(): number {
  return fieldOffset(FIELD_COUNT - 1) + FIELD_DIGITS;
}

/** Writes a round or receipt to `value`, and returns its length. */
function writeRecord(round: number, cost: number, graceMs: number): number {
  value.fill(SPACE);
  writeField(Field.round, round);
  writeField(Field.cost, cost);
  writeField(Field.graceMs, graceMs);
  return recordBytes();
}

function writeField(field: number, number: number): void {
  const start = fieldOffset(field);
  for (let at = start + FIELD_DIGITS - 1, rest = number; at >= start; at -= 1, rest = Math.floor(rest / 10))
    value[at] = ZERO + (rest % 10);
}

/** Returns a field of the round or receipt in `slot`, or NONE if the key is missing or holds something else. */
function readField({ keys }: PartitionState, slot: number, field: number): number {
  if (slot < 0 || keys.valueLength(slot) !== recordBytes()) return NONE;
  const bytes = keys.valueChunk(slot);
  const start = keys.valueOffset(slot) + fieldOffset(field);
  let number = 0;
  for (let at = start; at < start + FIELD_DIGITS; at += 1) {
    const digit = (bytes[at] as number) - ZERO;
    if (digit < 0 || digit > 9) return NONE;
    number = number * 10 + digit;
  }
  return number;
}
