/**
 * The RATE request, and the arithmetic and stored form of a token bucket (C27). Nodes use them to apply the request,
 * and clients to encode it and to evaluate a bucket that they have read.
 *
 *   payload   action u8 | capacity u48 | cost u48 | refill u48 | periodMs u48
 *   DONE      1 u8 | revision u64 | remaining u64,   or for a denial   0 u8 | waitMs u64 | remaining u64
 *
 * A bucket is stored as the time until it is full, so a missing key is a full bucket. All stored times are relative to
 * the key's deadline, which failovers, the durable store and backups already carry over. The value also has the
 * rate to which that time refers, so that a caller with another rate finds the same tokens missing.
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
/** A bit of the action byte that the node sets in every log entry. Replicas of release 0.5.0 require it. */
export const RATE_STORES_RATE = 0x80;
export const RATE_CAPACITY = 1;
export const RATE_COST = 7;
export const RATE_REFILL = 13;
export const RATE_PERIOD = 19;
export const RATE_BYTES = 25;
export const RATE_FIELD_MAX: number = 2 ** 48 - 1;
/** The longest block, and the longest time that an empty bucket may take to fill. It is almost 35 years. */
export const RATE_MS_MAX: number = 2 ** 40;
/** The highest capacity in units, which keeps every intermediate result an exact integer. */
const UNITS_MAX = 2 ** 51;
const DIGITS_MAX = 15;
export const BUCKET_BYTES_MAX: number = 3 * DIGITS_MAX + 2;

/** The lowest stored number that encodes a rate. It exceeds every TTL and `refill`, so it is never mistaken for one. */
const RATE_CODE_MIN = 2 ** 48;
/**
 * The ranges of the floating-point numbers in a rate's code. `refill` and `periodMs` have 24 bits each, of which 19 are
 * the fraction.
 */
const FLOAT_RANGE = 2 ** 24;
const FRACTION_RANGE = 2 ** 19;

/**
 * The precision with which a bucket records the time of its last write. A higher rate applies from that time, but the
 * value has no space for it. The key's TTL therefore encodes it: the key outlives the refill by 1 ms for each step of
 * this length that the refill had left at the write.
 */
const AGE_STEP_MS = 100;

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

/** Returns the `RateAction` of the payload at `bytes[start]`. */
export function rateActionOf(bytes: Uint8Array, start: number): number {
  return (bytes[start + RATE_ACTION] as number) & ~RATE_STORES_RATE;
}

/** Sets `RATE_STORES_RATE` in the payload at `bytes[start]`. */
export function setStoresRate(bytes: Uint8Array, start: number): void {
  bytes[start + RATE_ACTION] = rateActionOf(bytes, start) | RATE_STORES_RATE;
}

/** Returns whether `bytes[start, end)` is a valid payload for a RATE request with the given span. */
export function isRatePayload(bytes: Uint8Array, start: number, end: number, span: number): boolean {
  if (end - start !== RATE_BYTES) return false;
  const action = rateActionOf(bytes, start);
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
  /** The rate at which the bucket refills. It is the stored rate until the caller's rate replaces it. */
  refill = 1;
  periodMs = 1;
  /** True if the bucket now fills sooner than its stored value says, so that even a denied call must store it. */
  fillsSooner = false;
  #callerRefill = 1;
  #callerPeriodMs = 1;
  #isRateKnown = false;
  /** The time until the caller's higher rate applies even without a write. */
  #raisedInMs: number = Number.POSITIVE_INFINITY;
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
    this.refill = this.#callerRefill = refill;
    this.periodMs = this.#callerPeriodMs = periodMs;
    this.fillsSooner = false;
    this.#isRateKnown = false;
    this.#raisedInMs = Number.POSITIVE_INFINITY;
    this.#fullInMs = 0;
    this.#spareUnits = 0;
    this.#blockedForMs = 0;
    return this;
  }

  /**
   * Loads the value in `bytes[start, end)` of a key that expires in `ttlMs`. Returns false if it is not a bucket. The
   * value has three decimal numbers, separated by spaces: how long before the key's deadline the bucket is full, the
   * spare units, and how long before the deadline its block ends. Clients reject a fourth number, so the rate
   * replaces the third one, or during a block the second one.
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
    if (spareUnits >= RATE_CODE_MIN) this.#loadRate(spareUnits, 0);
    else if (openEarlierMs >= RATE_CODE_MIN) {
      this.#loadRate(openEarlierMs, spareUnits);
      if (this.#isCallerFaster) this.#raiseRateSince(fullEarlierMs * AGE_STEP_MS - this.#fullInMs);
    }
    return true;
  }

  get #isCallerFaster(): boolean {
    return this.#callerRefill / this.#callerPeriodMs > this.refill / this.periodMs;
  }

  /** Repeats the refill of the last `ageMs` at the caller's rate. The age is negative just after a write. */
  #raiseRateSince(ageMs: number): void {
    this.#raisedInMs = Math.max(0, -ageMs);
    if (ageMs <= 0) return;
    this.#fullInMs += ageMs;
    this.#adoptCallerRate();
    this.#setMissingUnits(Math.max(0, this.#missingUnits - ageMs * this.refill));
  }

  /** Continues at the stored rate. */
  #loadRate(code: number, spareUnits: number): void {
    const refill = decodeFloat(Math.floor(code / FLOAT_RANGE) % FLOAT_RANGE);
    const periodMs = decodeFloat(code % FLOAT_RANGE);
    this.#isRateKnown = refill > 0 && refill <= RATE_FIELD_MAX && periodMs > 0;
    if (!this.#isRateKnown || code === this.#rateCode) return;
    this.refill = refill;
    this.periodMs = periodMs;
    this.#setMissingUnits(Math.max(0, Math.min(UNITS_MAX, this.#fullInMs * refill - spareUnits)));
  }

  #adoptCallerRate(): void {
    if (this.refill === this.#callerRefill && this.periodMs === this.#callerPeriodMs) return;
    const missingTokens = this.#missingUnits / this.periodMs;
    this.refill = this.#callerRefill;
    this.periodMs = this.#callerPeriodMs;
    this.#setMissingUnits(Math.min(UNITS_MAX, Math.ceil(missingTokens * this.periodMs)));
  }

  /**
   * Adopts the caller's rate if it is higher than the stored one. A bucket that was stored without its rate becomes at
   * worst empty, because a higher rate would read its time as a debt.
   */
  prepareWrite(): void {
    this.fillsSooner = this.#isCallerFaster;
    if (this.fillsSooner) this.#adoptCallerRate();
    if (this.#isRateKnown || this.#missingUnits <= this.capacity * this.periodMs) return;
    this.#setMissingUnits(this.capacity * this.periodMs);
    this.fillsSooner = true;
  }

  /**
   * The rate in its stored form. It is rounded down, so that a caller with another rate never finds too many tokens
   * missing.
   */
  get #rateCode(): number {
    return RATE_CODE_MIN + encodeFloat(this.refill, Math.floor) * FLOAT_RANGE + encodeFloat(this.periodMs, Math.ceil);
  }

  get #missingUnits(): number {
    return this.#fullInMs * this.refill - this.#spareUnits;
  }

  #setMissingUnits(units: number): void {
    this.#fullInMs = Math.ceil(units / this.refill);
    this.#spareUnits = this.#fullInMs * this.refill - units;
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
    const isBlocked = this.#blockedForMs > 0;
    let at = writeNumber(target, 0, this.ttlMs - this.#fullInMs);
    target[at] = SPACE;
    at = writeNumber(target, at + 1, isBlocked ? this.#rateCode : this.#spareUnits);
    target[at] = SPACE;
    return writeNumber(target, at + 1, isBlocked ? this.ttlMs - this.#blockedForMs : this.#rateCode);
  }

  /** The TTL of the key. When it ends, the bucket is full and not blocked. */
  get ttlMs(): number {
    if (this.#blockedForMs > 0) return Math.max(this.#fullInMs, this.#blockedForMs);
    return this.#fullInMs + Math.floor(this.#fullInMs / AGE_STEP_MS);
  }

  /** The time until the bucket is full, rounded up. */
  get fullInMs(): number {
    return this.#fullInMs;
  }

  /** The number of tokens that can be taken now. */
  get remaining(): number {
    if (this.#blockedForMs > 0) return 0;
    return Math.max(0, this.capacity - Math.ceil(this.#missingUnits / this.periodMs));
  }

  /** Returns the time until `cost` tokens can be taken, which is 0 if they can be taken now. */
  waitMs(cost: number): number {
    const mayBeMissingMs = Math.floor(((this.capacity - cost) * this.periodMs + this.#spareUnits) / this.refill);
    return Math.max(this.#blockedForMs, this.#fullInMs - mayBeMissingMs);
  }

  /** Like `waitMs`, for a caller that does not store the bucket. It must be the last call before `reset`. */
  peekWaitMs(cost: number): number {
    const unchangedMs = this.waitMs(cost);
    this.#adoptCallerRate();
    return Math.min(unchangedMs, this.#raisedInMs + this.waitMs(cost));
  }

  /** Takes `cost` tokens, for which `waitMs` must be 0. */
  take(cost: number): void {
    this.#adoptCallerRate();
    this.#setMissingUnits(this.#missingUnits + cost * this.periodMs);
  }

  /** Takes `cost` tokens even if the bucket lacks them. The debt is capped so that it can be counted exactly. */
  charge(cost: number): void {
    const unitsMax = Math.max(this.#missingUnits, Math.min(UNITS_MAX, RATE_MS_MAX * this.refill));
    this.#setMissingUnits(Math.min(unitsMax, cost * this.periodMs + this.#missingUnits));
  }

  /** Returns up to `cost` tokens, but no more than the bucket gains in `withinMs`. A block remains. */
  refund(cost: number, withinMs: number): void {
    const units = Math.min(cost * this.periodMs, Math.max(0, withinMs) * this.refill);
    this.#setMissingUnits(Math.max(0, this.#missingUnits - units));
  }

  /** Denies every call for at least `durationMs`. The bucket continues to refill meanwhile. */
  block(durationMs: number): void {
    this.#blockedForMs = Math.max(this.#blockedForMs, durationMs);
  }
}

/** Encodes an integer of up to 48 bits in 24 bits, rounding it to 20 significant bits. */
function encodeFloat(value: number, round: (value: number) => number): number {
  return value < 2 * FRACTION_RANGE ? round(value) : FRACTION_RANGE + encodeFloat(value / 2, round);
}

function decodeFloat(code: number): number {
  return code < 2 * FRACTION_RANGE ? code : 2 * decodeFloat(code - FRACTION_RANGE);
}

/** Writes `value` in decimal at `target[at]`, and returns the offset after it. */
export function writeNumber(target: Uint8Array, at: number, value: number): number {
  const last = value < 10 ? at : writeNumber(target, at, Math.floor(value / 10));
  target[last] = ZERO + (value % 10);
  return last + 1;
}
