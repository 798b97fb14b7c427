/**
 * Restores a partition's sessions, locks and lock requests from the parts of a snapshot (layout.ts). Session slots and
 * request numbers are validated once all have arrived: together, the used and the free numbers must form the sequence
 * 0, 1, 2, … without gaps.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { hexOf, readU16 } from '../../base/bytes.ts';
import { isCompatible, isDownward, LOCK_MODES, LockMode } from '../../base/lock-mode.ts';
import { inSteps, type Steps } from '../../base/steps.ts';
import type { Conversion } from '../../lock/conversions.ts';
import type { RequestInfo } from '../../lock/requests.ts';
import { FAILED_REASON } from '../../protocol/atomic-codec.ts';
import { KEY_BYTES_MAX, LOGGED_REPLY_BYTES_MAX } from '../../protocol/limits.ts';
import { PERMITS_MAX } from '../../protocol/write.ts';
import { NAME_BYTES_MAX, SLOTS_MAX } from '../../replication/attachments.ts';
import { isStoredOutcome, RECORDS_MAX, RecordStatus } from '../../replication/outcomes.ts';
import type { PartitionState } from '../partition-state.ts';
import * as layout from './layout.ts';
import { expect, RequestState } from './layout.ts';

interface LoadedRequest {
  readonly number: number;
  readonly state: number;
  readonly lock: number;
  readonly info: RequestInfo;
  readonly epoch: number;
  readonly operation: number;
  readonly sinceMs: number;
  readonly delayMs: number;
  readonly untilMs: number;
  readonly label: string;
}

interface LoadedPermits {
  readonly limit: number;
  readonly count: number;
  readonly slots: readonly number[];
}

interface LoadedConversion {
  readonly number: number;
  readonly conversion: Conversion;
}

const NONE = -1;
const REQUESTS_PER_STEP = 8192;
const CLAIMED = 1;
const IN_HELD = 2;
const IN_WAITS = 4;
const WRONG_HELD = 'the locks listed for sessions do not match the granted requests';
const WRONG_WAITS = 'the waits listed for sessions do not match the lock queues';
const NO_PERMITS: LoadedPermits = { limit: 0, count: 0, slots: [] };
const utf8 = new TextDecoder('utf-8', { ignoreBOM: true });

export class ControlLoader {
  /** The contents of the snapshot's list parts, which `readList` appends. */
  readonly freeSlots: number[] = [];
  readonly held: number[] = [];
  readonly waits: number[] = [];
  readonly freeRequests: number[] = [];
  readonly #state: PartitionState;
  /** The slot of the most recently loaded session, to which the following `record` parts belong. */
  #session: number = NONE;
  #lock: number = NONE;
  /** The distinct modes of the holders of the current lock that have been loaded so far. */
  readonly #modes: number[] = [];
  /** The loaded lock requests by request number. They are buffered until all have arrived. */
  readonly #requests: Map<number, LoadedRequest> = new Map();
  readonly #permits: Map<number, LoadedPermits> = new Map();
  readonly #conversions: Map<number, LoadedConversion> = new Map();
  readonly #previousModes: Map<number, LoadedConversion> = new Map();
  /** Lock requests and mode conversions in snapshot order, which is also their order in the lock queues. */
  readonly #queueOrder: (LoadedRequest | LoadedConversion)[] = [];

  constructor(state: PartitionState) {
    this.#state = state;
  }

  session(bytes: Uint8Array, start: number, end: number): void {
    const reader = new ByteReader(bytes, start, end);
    const slot = reader.u32();
    const epoch = reader.u32();
    const operation = reader.u32() | 0;
    const lowestUnanswered = reader.u32() | 0;
    const leaseMs = reader.u32();
    const session = reader.bytes(layout.SESSION_ID_BYTES);
    const name = reader.bytes(reader.remaining);
    expect(!reader.isTruncated, 'truncated session');
    expect(slot < SLOTS_MAX && name.length <= NAME_BYTES_MAX, 'session slot or name length is out of range');
    const { attachments } = this.#state;
    const isNew =
      !attachments.isUsed(slot) &&
      attachments.findSession(session, 0) === NONE &&
      attachments.find(epoch, operation) === NONE;
    expect(isNew, `duplicate session ${hexOf(session)}`);
    attachments.restore(slot, { epoch, operation, session, leaseMs, name }, lowestUnanswered);
    this.#session = slot;
  }

  user(bytes: Uint8Array, start: number, end: number): void {
    const reader = new ByteReader(bytes, start, end);
    const user = reader.u32();
    expect(reader.isComplete && this.#session !== NONE, 'a user has the wrong length or follows no session');
    this.#state.attachments.setUser(this.#session, user);
  }

  record(bytes: Uint8Array, start: number, end: number): void {
    const reader = new ByteReader(bytes, start, end);
    const ahead = reader.u16();
    const status = reader.u8();
    const epoch = reader.u32();
    const operation = reader.u32() | 0;
    const high = reader.u32() | 0;
    const low = reader.u32() | 0;
    expect(reader.isComplete, 'an outcome record has the wrong length');
    const sequence = this.#sequenceOfRecord(ahead);
    expect(isStoredOutcome(status), `an outcome record has the invalid status ${status}`);
    const { outcomes } = this.#state.attachments;
    outcomes.record(this.#session, sequence, (sequence - ahead) | 0, status, epoch, operation, high, low);
  }

  reply(bytes: Uint8Array, start: number, end: number): void {
    const length = end - start - 2;
    expect(length >= FAILED_REASON && length <= LOGGED_REPLY_BYTES_MAX, 'the reply to a read has the wrong length');
    const ahead = readU16(bytes, start);
    const sequence = this.#sequenceOfRecord(ahead);
    this.#state.attachments.outcomes.recordRead(this.#session, sequence, (sequence - ahead) | 0, bytes, start + 2, end);
  }

  /** Validates the offset of a new record in the current session's window, and returns its sequence number. */
  #sequenceOfRecord(ahead: number): number {
    const session = this.#session;
    expect(session !== NONE && ahead < RECORDS_MAX, 'an outcome record has no session or its sequence is out of range');
    const { outcomes } = this.#state.attachments;
    const sequence = (outcomes.lowestUnanswered(session) + ahead) | 0;
    expect(outcomes.status(session, sequence) === RecordStatus.none, 'duplicate outcome record');
    return sequence;
  }

  /** Validates the session slots and restores their free list. Called after the last session part. */
  sessionsDone(): void {
    const slots = [...this.#state.attachments].map(({ slot }) => slot);
    expect(isContiguous(slots, this.freeSlots), 'session slots are not contiguous');
    this.#state.attachments.restoreFreeSlots(this.freeSlots);
  }

  lock(bytes: Uint8Array, start: number, end: number): void {
    const key = bytes.subarray(start, end);
    expect(key.length > 0 && key.length <= KEY_BYTES_MAX, 'a lock key is empty or too long');
    const { locks } = this.#state;
    expect(locks.find(key, 0, key.length) < 0, 'duplicate lock');
    expect(this.#lock === NONE || this.#modes.length > 0, 'a lock has no holder');
    this.#lock = locks.restoreLock(key);
    this.#modes.length = 0;
  }

  request(bytes: Uint8Array, start: number, end: number): void {
    const reader = new ByteReader(bytes, start, end);
    const number = reader.u32();
    const state = reader.u8();
    const attachment = reader.u32() | 0;
    const sequence = reader.u32() | 0;
    const epoch = reader.u32();
    const operation = reader.u32() | 0;
    const sinceMs = reader.u48();
    const mode = reader.u8();
    const flow = reader.u32();
    const delayMs = reader.u32();
    const untilMs = reader.u48();
    const label = utf8.decode(reader.bytes(reader.remaining));
    expect(!reader.isTruncated && mode < LOCK_MODES, 'a lock request is truncated or has an invalid mode');
    const lock = this.#lock;
    expect(lock !== NONE && !this.#requests.has(number), 'a lock request is a duplicate or has no lock');
    expect(state <= RequestState.abandoned, `a lock request has the invalid state ${state}`);
    const isAbandoned = state === RequestState.abandoned;
    expect(isAbandoned === (attachment === NONE), 'a lock request must have a session unless it is abandoned');
    expect(isAbandoned || this.#state.attachments.isUsed(attachment), 'a lock request refers to an unknown session');
    if (state === RequestState.waiting) expect(this.#modes.length > 0, 'a request waits for a lock that has no holder');
    else {
      expect(
        this.#modes.every((other) => isCompatible(other, mode)),
        'a lock is held in incompatible modes',
      );
      if (!this.#modes.includes(mode)) this.#modes.push(mode);
    }
    const info = { attachment, sequence, mode, flow };
    const request = { number, state, lock, info, epoch, operation, sinceMs, delayMs, untilMs, label };
    this.#requests.set(number, request);
    this.#queueOrder.push(request);
  }

  permits(bytes: Uint8Array, start: number, end: number): void {
    const reader = new ByteReader(bytes, start, end);
    const limit = reader.u16();
    const count = reader.u16();
    const slots = Array.from({ length: reader.remaining >>> 1 }, () => reader.u16());
    const request = this.#queueOrder.at(-1);
    const isOfRequest = request !== undefined && 'info' in request && !this.#permits.has(request.number);
    expect(isOfRequest && request.info.mode === LockMode.concurrentWrite, 'permits do not follow their request');
    expect(reader.isComplete && count >= 1 && count <= limit && limit <= PERMITS_MAX, 'invalid number of permits');
    expect(slots.length === (request.state === RequestState.waiting ? 0 : count), 'wrong number of permit slots');
    this.#permits.set(request.number, { limit, count, slots });
  }

  conversion(bytes: Uint8Array, start: number, end: number): void {
    const reader = new ByteReader(bytes, start, end);
    const number = reader.u32();
    const isPrevious = reader.u8() === 1;
    const mode = reader.u8();
    const sequence = reader.u32() | 0;
    const epoch = reader.u32();
    const operation = reader.u32() | 0;
    const sinceMs = reader.u48();
    expect(reader.isComplete && mode < LOCK_MODES, 'a lock conversion has the wrong length or an invalid mode');
    const request = this.#requests.get(number);
    const isOfLock = request?.state === RequestState.granted && request.lock === this.#lock;
    expect(isOfLock, 'a lock conversion refers to a request that does not hold the lock');
    expect(!this.#permits.has(number), 'a lock conversion refers to a request for permits');
    const [weaker, stronger] = isPrevious ? [mode, request.info.mode] : [request.info.mode, mode];
    expect(isDownward(stronger, weaker), 'a lock conversion does not lead to a stronger mode');
    const conversions = isPrevious ? this.#previousModes : this.#conversions;
    expect(!conversions.has(number), 'duplicate lock conversion');
    const loaded = { number, conversion: { mode, sequence, epoch, operation, sinceMs } };
    conversions.set(number, loaded);
    if (!isPrevious) this.#queueOrder.push(loaded);
  }

  /**
   * Validates the buffered lock requests and adds them to the lock table, in steps. Called after the last part that
   * describes locks.
   */
  *restoreLocks(): Steps<void> {
    const { locks } = this.#state;
    expect(this.#lock === NONE || this.#modes.length > 0, 'a lock has no holder');
    // For each request number, the lists that must still name it, or 0 if the number has not occurred yet.
    const flags = new Uint8Array(this.#requests.size + this.freeRequests.length);
    const claim = (number: number, lists = 0): void => {
      expect(flags[number] === 0, 'lock request numbers are not contiguous');
      flags[number] = CLAIMED | lists;
    };
    const unlist = (number: number, list: number, problem: string): number => {
      expect(((flags[number] ?? 0) & list) !== 0, problem);
      flags[number] = (flags[number] as number) ^ list;
      return number;
    };
    let [holding, waiting] = [0, this.#conversions.size];
    yield* inSteps(this.freeRequests, REQUESTS_PER_STEP, claim);
    yield* inSteps(this.#queueOrder, REQUESTS_PER_STEP, (one) => {
      if ('conversion' in one) return locks.restoreConversion(one.number, one.conversion);
      const [isHeld, isWaiting] = [one.state === RequestState.granted, one.state === RequestState.waiting];
      claim(one.number, (isHeld ? IN_HELD : 0) | (isWaiting || this.#conversions.has(one.number) ? IN_WAITS : 0));
      holding += Number(isHeld);
      waiting += Number(isWaiting);
      this.#restore(one);
    });
    expect(this.held.length === holding, WRONG_HELD);
    expect(this.waits.length === waiting, WRONG_WAITS);
    yield* inSteps(this.#previousModes.values(), REQUESTS_PER_STEP, (one) =>
      locks.restorePreviousGrant(one.number, one.conversion),
    );
    yield* inSteps(this.held, REQUESTS_PER_STEP, (request) => locks.restoreHeld(unlist(request, IN_HELD, WRONG_HELD)));
    yield* inSteps(this.waits, REQUESTS_PER_STEP, (request) =>
      locks.restoreWait(unlist(request, IN_WAITS, WRONG_WAITS)),
    );
    locks.requests.restoreFreed(this.freeRequests);
  }

  #restore({ number, lock, info, state, epoch, operation, sinceMs, delayMs, untilMs, label }: LoadedRequest): void {
    const { locks } = this.#state;
    const { requests } = locks;
    requests.restore(number, lock, info);
    requests.setDelay(number, delayMs);
    requests.setLabel(number, label);
    if (state === RequestState.waiting) requests.wait(number, sinceMs);
    else requests.grant(number, epoch, operation, sinceMs);
    if (state === RequestState.abandoned) requests.abandon(number, untilMs);
    const { limit, count, slots } = this.#permits.get(number) ?? NO_PERMITS;
    requests.setPermits(number, count, limit);
    locks.restoreRequest(number);
    for (const slot of slots) expect(locks.permits.restore(number, slot), 'a permit slot is invalid or held twice');
  }
}

/** Appends the numbers of a list part to `into`. */
export function readList(bytes: Uint8Array, start: number, end: number, into: number[]): void {
  const reader = new ByteReader(bytes, start, end);
  while (reader.remaining >= 4) into.push(reader.u32());
  expect(reader.isComplete, 'truncated list of numbers');
}

/** Returns true if `used` and `free` together contain each of the numbers 0, 1, …, n − 1 exactly once. */
function isContiguous(used: readonly number[], free: readonly number[]): boolean {
  const seen = new Uint8Array(used.length + free.length);
  for (const numbers of [used, free]) {
    for (const number of numbers) {
      if (number >= seen.length || seen[number] === 1) return false;
      seen[number] = 1;
    }
  }
  return true;
}
