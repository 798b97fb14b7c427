/**
 * A cached copy of one hot key, held by a node or a client. The copy expires without any message from the primary (P2).
 * Its age counts from when it was requested. Both the monotonic and the wall clock are checked, because the monotonic
 * clock stops while a machine is suspended.
 */
import { readU32, readU48 } from '../base/bytes.ts';
import { CLOCK_DRIFT } from '../base/clock-drift.ts';
import { GOT_TTL } from './client-codec.ts';
import { COPY_LENT, isStampedBefore } from './copy-codec.ts';

/** The fraction of a cached copy's lifetime that its holder may use, which allows for a slow local clock. */
const USED_SHARE: number = 1 - CLOCK_DRIFT;

/** The time at which a cached copy was requested, on the holder's monotonic clock and wall clock. */
export interface Asked {
  readonly askedMs: number;
  readonly askedUnixMs: number;
}

export class LentCopy {
  /** The body of the latest COPY frame, which contains the key's value and metadata. */
  body: Uint8Array;
  /** How long the copy may be used, in milliseconds from when it was requested. */
  lifeMs: number;
  readonly #askedMs: number;
  readonly #askedUnixMs: number;
  #receivedMs: number;

  /** Takes ownership of `body`. `ageMsMax` is the holder's own limit on the age of the copy. */
  constructor(body: Uint8Array, asked: Asked, nowMs: number, ageMsMax: number = Number.POSITIVE_INFINITY) {
    this.body = body;
    this.lifeMs = Math.min(USED_SHARE * ageMsMax, lifetimeOf(body));
    this.#askedMs = asked.askedMs;
    this.#askedUnixMs = asked.askedUnixMs;
    this.#receivedMs = nowMs;
  }

  /**
   * Applies a newer value that the primary pushed. The push may have been delayed, so it never extends the copy's
   * lifetime.
   */
  update(body: Uint8Array, nowMs: number): void {
    if (!isStampedBefore(this.body, 0, body)) return;
    this.body = body;
    this.lifeMs = Math.min(this.lifeMs, lifetimeOf(body));
    this.#receivedMs = nowMs;
  }

  /** Returns an upper bound on the cached copy's age, in whole milliseconds, or −1 if the copy has expired. */
  ageMs(nowMs: number, unixMs: number): number {
    const passedMs = Math.max(nowMs - this.#askedMs, unixMs - this.#askedUnixMs);
    return passedMs < this.lifeMs ? Math.ceil(passedMs * (1 + CLOCK_DRIFT)) : -1;
  }

  /** Returns the key's remaining TTL in milliseconds, or 0 if the key has no TTL. */
  ttlMs(nowMs: number): number {
    const reportedMs = readU48(this.body, GOT_TTL);
    return reportedMs === 0 ? 0 : Math.max(1, Math.floor(reportedMs - (nowMs - this.#receivedMs)));
  }
}

/** Returns how long a cached copy may be used, in milliseconds. The copy always expires before its key does. */
function lifetimeOf(body: Uint8Array): number {
  const lentMs = readU32(body, COPY_LENT);
  const ttlMs = readU48(body, GOT_TTL);
  return USED_SHARE * (ttlMs === 0 ? lentMs : Math.min(lentMs, ttlMs));
}
