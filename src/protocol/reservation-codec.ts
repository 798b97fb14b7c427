/**
 * The payload of RSRV, which reserves a cost in a rate limiter or settles a reservation (C27):
 *
 *   action u8 | isBucket u8 | capacity u64 | cost u64 | refill u48 | periodMs u48 | 3 × (keyLength u16 | key)
 *
 * The keys are those of the counter or bucket, of its round and of the receipt. A fixed window has its limit in
 * `capacity` and its length in `periodMs`. The reply is that of RATE.
 */
import { readU16, readU32, readU48, writeU16, writeU32, writeU48 } from '../base/bytes.ts';
import type { KeyCursor, KeyList } from './request-keys.ts';
import { type BucketShape, isCountable, RATE_MS_MAX } from './token-bucket.ts';

export const ReservationAction = { reserve: 0, settle: 1 } as const;
/** The positions of the keys in the payload. */
export const ReservationKey = { limiter: 0, round: 1, receipt: 2 } as const;
/** The most bytes that the request stores at any of its keys. */
export const RESERVATION_VALUE_BYTES = 50;

const ACTION = 0;
const IS_BUCKET = 1;
const CAPACITY = 2;
const COST = 10;
const REFILL = 18;
const PERIOD = 24;
const KEYS = 30;
const KEY_COUNT = 3;
const U32_RANGE = 2 ** 32;

/** The fields of a payload, and a cursor over its keys. */
export class ReservationReader implements KeyCursor, BucketShape {
  readonly isRead = true;
  readonly isWrite = true;
  readonly valueBytes: number = RESERVATION_VALUE_BYTES;
  keyStart = 0;
  keyEnd = 0;
  #bytes: Uint8Array = new Uint8Array(0);
  #start = 0;
  #limit = 0;
  #keysLeft = 0;

  reset(bytes: Uint8Array, start: number, limit: number): this {
    this.#bytes = bytes;
    this.#start = start;
    this.#limit = limit;
    this.#keysLeft = KEY_COUNT;
    this.keyEnd = start + KEYS;
    return this;
  }

  next(): boolean {
    const keyStart = this.keyEnd + 2;
    if (this.#keysLeft === 0 || keyStart > this.#limit) return false;
    const keyEnd = keyStart + readU16(this.#bytes, this.keyEnd);
    if (keyEnd === keyStart || keyEnd > this.#limit) return false;
    this.keyStart = keyStart;
    this.keyEnd = keyEnd;
    this.#keysLeft -= 1;
    return true;
  }

  /** Moves to a `ReservationKey`. Returns false if the payload lacks it. */
  seek(key: number): boolean {
    this.reset(this.#bytes, this.#start, this.#limit);
    for (let index = 0; index <= key; index += 1) if (!this.next()) return false;
    return true;
  }

  get action(): number {
    return this.#bytes[this.#start + ACTION] as number;
  }

  /** A settlement removes its receipt, which is larger than any key that it creates, so a full node accepts it. */
  get neverGrows(): boolean {
    return this.action === ReservationAction.settle;
  }

  get isBucket(): boolean {
    return this.#bytes[this.#start + IS_BUCKET] === 1;
  }

  get capacity(): number {
    return readCount(this.#bytes, this.#start + CAPACITY);
  }

  get cost(): number {
    return readCount(this.#bytes, this.#start + COST);
  }

  get refill(): number {
    return readU48(this.#bytes, this.#start + REFILL);
  }

  get periodMs(): number {
    return readU48(this.#bytes, this.#start + PERIOD);
  }
}

const reader = new ReservationReader();

export const reservationKeys: KeyList = {
  keysIn: (bytes, start, limit) => reader.reset(bytes, start, limit),
  isValid(bytes: Uint8Array, start: number, end: number): boolean {
    if (!reader.reset(bytes, start, end).seek(ReservationKey.receipt) || reader.keyEnd !== end) return false;
    const { action, capacity, cost, refill, periodMs } = reader;
    if (action > ReservationAction.settle || (bytes[start + IS_BUCKET] as number) > 1) return false;
    if (capacity < 1 || Math.max(capacity, cost) > Number.MAX_SAFE_INTEGER) return false;
    if (action === ReservationAction.reserve && (cost < 1 || cost > capacity)) return false;
    return reader.isBucket ? isCountable(capacity, refill, periodMs) : periodMs >= 1 && periodMs <= RATE_MS_MAX;
  },
};

/** Encodes a payload. `keys` are in the order of `ReservationKey`. */
export function reservationPayload(
  action: number,
  isBucket: boolean,
  { capacity, refill, periodMs }: BucketShape,
  cost: number,
  keys: readonly string[],
): Uint8Array {
  const payload = Buffer.alloc(keys.reduce((sum, key) => sum + 2 + Buffer.byteLength(key), KEYS));
  payload[ACTION] = action;
  payload[IS_BUCKET] = Number(isBucket);
  writeCount(payload, CAPACITY, capacity);
  writeCount(payload, COST, cost);
  writeU48(payload, REFILL, refill);
  writeU48(payload, PERIOD, periodMs);
  let at = KEYS;
  for (const key of keys) {
    const length = payload.write(key, at + 2);
    writeU16(payload, at, length);
    at += 2 + length;
  }
  return payload;
}

function readCount(bytes: Uint8Array, at: number): number {
  return readU32(bytes, at) * U32_RANGE + readU32(bytes, at + 4);
}

function writeCount(bytes: Uint8Array, at: number, count: number): void {
  writeU32(bytes, at, Math.floor(count / U32_RANGE));
  writeU32(bytes, at + 4, count % U32_RANGE);
}
