/**
 * The RATE request, and the arithmetic and stored form of a token bucket (C27). Nodes use them to apply the request, and
 * clients to encode it and to evaluate a bucket that they have read.
 *
 *   payload   action u8 | capacity u48 | cost u48 | refill u48 | periodMs u48
 *   DONE      1 u8 | revision u64 | remaining u64,   or for a denial   0 u8 | waitMs u64 | remaining u64
 *
 * A bucket is stored as the time until it is full, so a missing key is a full bucket. All stored times are relative to
 * the key's deadline, which failovers, the durable store and backups already carry over.
 */
import { readU48, writeU48 } from '../base/bytes.ts';

export const RateAction = {
  /** Takes `cost` tokens from a bucket if it has them. */
  take: 0,
  /** Makes a bucket deny every call for the request's span. */
  blockBucket: 1,
  /** Makes the counter of a fixed window, whose limit is `capacity`, deny every call for the request's span. */
  blockWindow: 2,
} as const;

/** A bucket holds up to `capacity` tokens, and gains `refill` tokens evenly during each `periodMs`. */
export interface BucketShape {
  readonly capacity: number;
  readonly refill: number;
  readonly periodMs: number;
}

export const RATE_ACTION = 0;
export const RATE_CAPACITY = 1;
export const RATE_COST = 7;
export const RATE_REFILL = 13;
export const RATE_PERIOD = 19;
export const RATE_BYTES = 25;
export const RATE_FIELD_MAX: number = 2 ** 48 - 1;
/** The longest block, and the longest time that an empty bucket may take to fill. It is almost 35 years. */
const RATE_MS_MAX = 2 ** 40;
/** The highest capacity in units, which keeps every intermediate result an exact integer. */
const UNITS_MAX = 2 ** 51;
const DIGITS_MAX = 15;
export const BUCKET_BYTES_MAX: number = 3 * DIGITS_MAX + 2;

const SPACE = 32;
const ZERO = 48;

/** Returns whether the tokens of a bucket can be counted exactly, and its deadline fits a key. */
export function isCountable(capacity: number, refill: number, periodMs: number): boolean {
  const units = capacity * periodMs;
  const fitsFields = capacity <= RATE_FIELD_MAX && refill <= RATE_FIELD_MAX;
  return fitsFields && units >= 1 && units <= UNITS_MAX && units / refill <= RATE_MS_MAX;
}

export function ratePayload(action: number, { capacity, refill, periodMs }: BucketShape, cost: number): Uint8Array {
  const payload = new Uint8Array(RATE_BYTES);
  payload[RATE_ACTION] = action;
  writeU48(payload, RATE_CAPACITY, capacity);
  writeU48(payload, RATE_COST, cost);
  writeU48(payload, RATE_REFILL, refill);
  writeU48(payload, RATE_PERIOD, periodMs);
  return payload;
}

/** Returns whether `bytes[start, end)` is a valid payload for a RATE request with the given span. */
export function isRatePayload(bytes: Uint8Array, start: number, end: number, span: number): boolean {
  if (end - start !== RATE_BYTES) return false;
  const action = bytes[start + RATE_ACTION] as number;
  if (action > RateAction.blockWindow || span > RATE_MS_MAX || (action === RateAction.take) !== (span === 0))
    return false;
  const capacity = readU48(bytes, start + RATE_CAPACITY);
  const cost = readU48(bytes, start + RATE_COST);
  if (cost < 1 || cost > capacity) return false;
  return isCountable(capacity, readU48(bytes, start + RATE_REFILL), readU48(bytes, start + RATE_PERIOD));
}

/**
 * The state of one bucket at one instant. It counts in *units*, of which a token has `periodMs` and a millisecond refills
 * `refill`, so that no fraction of a token is ever rounded. A node reuses one object for all buckets.
 */
export class TokenBucket implements BucketShape {
  capacity = 1;
  refill = 1;
  periodMs = 1;
  /** The time until the bucket is full, rounded up. */
  #fullInMs = 0;
  /** The units that the rounding of `#fullInMs` has added. */
  #spareUnits = 0;
  #blockedForMs = 0;
  /** The offset of the next byte to parse. */
  #at = 0;

  /** Makes this a full bucket that is not blocked. */
  reset(capacity: number, refill: number, periodMs: number): this {
    this.capacity = capacity;
    this.refill = refill;
    this.periodMs = periodMs;
    this.#fullInMs = 0;
    this.#spareUnits = 0;
    this.#blockedForMs = 0;
    return this;
  }

  /**
   * Loads the value in `bytes[start, end)` of a key that expires in `ttlMs`. Returns false if it is not a bucket. The
   * value has three decimal numbers, separated by spaces: how long before the key's deadline the bucket is full, the
   * spare units, and how long before the deadline its block ends.
   */
  read(bytes: Uint8Array, start: number, end: number, ttlMs: number): boolean {
    this.#at = start;
    const fullEarlierMs = this.#readNumber(bytes, end);
    const spareUnits = this.#readNumber(bytes, end);
    const openEarlierMs = this.#readNumber(bytes, end);
    if (fullEarlierMs < 0 || spareUnits < 0 || openEarlierMs < 0 || this.#at !== end + 1) return false;
    this.#fullInMs = Math.max(0, ttlMs - fullEarlierMs);
    // A caller with another rate may have written units that are worth more than a millisecond at this rate.
    this.#spareUnits = this.#fullInMs > 0 && spareUnits < this.refill ? spareUnits : 0;
    this.#blockedForMs = Math.max(0, ttlMs - openEarlierMs);
    return true;
  }

  /** Parses a number and skips the space after it. Returns -1 if there is no number. */
  #readNumber(bytes: Uint8Array, end: number): number {
    const start = this.#at;
    let value = 0;
    for (; this.#at < end && bytes[this.#at] !== SPACE; this.#at += 1) {
      const digit = (bytes[this.#at] as number) - ZERO;
      if (digit < 0 || digit > 9 || this.#at - start === DIGITS_MAX) return -1;
      value = value * 10 + digit;
    }
    this.#at += 1;
    return this.#at > start + 1 ? value : -1;
  }

  /** Writes the value for a key that expires in `ttlMs` at the start of `target`, and returns its length. */
  write(target: Uint8Array): number {
    let at = writeNumber(target, 0, this.ttlMs - this.#fullInMs);
    target[at] = SPACE;
    at = writeNumber(target, at + 1, this.#spareUnits);
    target[at] = SPACE;
    return writeNumber(target, at + 1, this.ttlMs - this.#blockedForMs);
  }

  /** The time after which the bucket is full and not blocked, so that its key is no longer needed. */
  get ttlMs(): number {
    return Math.max(this.#fullInMs, this.#blockedForMs);
  }

  /** The number of tokens that can be taken now. */
  get remaining(): number {
    if (this.#blockedForMs > 0) return 0;
    const missingUnits = this.#fullInMs * this.refill - this.#spareUnits;
    return Math.max(0, this.capacity - Math.ceil(missingUnits / this.periodMs));
  }

  /** Returns the time until `cost` tokens can be taken, which is 0 if they can be taken now. */
  waitMs(cost: number): number {
    const mayBeMissingMs = Math.floor(((this.capacity - cost) * this.periodMs + this.#spareUnits) / this.refill);
    return Math.max(this.#blockedForMs, this.#fullInMs - mayBeMissingMs);
  }

  /** Takes `cost` tokens, for which `waitMs` must be 0. */
  take(cost: number): void {
    const missingUnits = this.#fullInMs * this.refill - this.#spareUnits + cost * this.periodMs;
    this.#fullInMs = Math.ceil(missingUnits / this.refill);
    this.#spareUnits = this.#fullInMs * this.refill - missingUnits;
  }

  /** Denies every call for at least `durationMs`. The bucket continues to refill meanwhile. */
  block(durationMs: number): void {
    this.#blockedForMs = Math.max(this.#blockedForMs, durationMs);
  }
}

/** Writes `value` in decimal at `target[at]`, and returns the offset after it. */
function writeNumber(target: Uint8Array, at: number, value: number): number {
  const last = value < 10 ? at : writeNumber(target, at, Math.floor(value / 10));
  target[last] = ZERO + (value % 10);
  return last + 1;
}
