/**
 * A copy of one key at its holder, a node or a client. It ends by itself (P2): its time counts from when it was asked for, by
 * whichever of the two clocks has gone further, for the monotonic one stands still in a suspended machine.
 */
import { readU32, readU48 } from '../base/bytes.ts';
import { CLOCK_DRIFT } from '../base/clock-drift.ts';
import { GOT_TTL } from './client-codec.ts';
import { COPY_LENT, isStampedBefore } from './copy-codec.ts';

/** A holder uses this share of any time that it is told: its clock may be slow. */
const USED_SHARE: number = 1 - CLOCK_DRIFT;

/** When a copy was asked for, by both clocks of its holder. */
export interface Asked {
  readonly askedMs: number;
  readonly askedUnixMs: number;
}

export class LentCopy {
  /** The body of the latest COPY. */
  body: Uint8Array;
  /** For how long after asking it may be used. */
  lifeMs: number;
  readonly #askedMs: number;
  readonly #askedUnixMs: number;
  #heardMs: number;

  /** `body` becomes its own. `ageMsMax`: the holder's own limit. */
  constructor(body: Uint8Array, asked: Asked, nowMs: number, ageMsMax: number = Number.POSITIVE_INFINITY) {
    this.body = body;
    this.lifeMs = Math.min(USED_SHARE * ageMsMax, lifeOf(body));
    this.#askedMs = asked.askedMs;
    this.#askedUnixMs = asked.askedUnixMs;
    this.#heardMs = nowMs;
  }

  /** Takes what the primary has sent unasked. That may have been long on its way, so the copy gets no younger by it. */
  update(body: Uint8Array, nowMs: number): void {
    if (!isStampedBefore(this.body, 0, body)) return;
    this.body = body;
    this.lifeMs = Math.min(this.lifeMs, lifeOf(body));
    this.#heardMs = nowMs;
  }

  /** An upper bound in whole milliseconds; −1: the copy has ended. */
  ageMs(nowMs: number, unixMs: number): number {
    const passedMs = Math.max(nowMs - this.#askedMs, unixMs - this.#askedUnixMs);
    return passedMs < this.lifeMs ? Math.ceil(passedMs * (1 + CLOCK_DRIFT)) : -1;
  }

  /** What is left of the key's time to live; 0: it has none. */
  ttlMs(nowMs: number): number {
    const toldMs = readU48(this.body, GOT_TTL);
    return toldMs === 0 ? 0 : Math.max(1, Math.floor(toldMs - (nowMs - this.#heardMs)));
  }
}

/** A copy ends before its key expires. */
function lifeOf(body: Uint8Array): number {
  const lentMs = readU32(body, COPY_LENT);
  const ttlMs = readU48(body, GOT_TTL);
  return USED_SHARE * (ttlMs === 0 ? lentMs : Math.min(lentMs, ttlMs));
}
