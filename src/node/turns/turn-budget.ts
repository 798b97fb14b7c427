/** Limits the memory that turns use, and the time for which a user's turns delay writes that it may not make (C43). */
import { NO_USER, Shares } from '../../base/shares.ts';
import { ROUND_TRIP_MS_MAX } from '../../protocol/limits.ts';
import { TURN_MS } from '../../protocol/turn-codec.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';

const BYTES_MAX: number = 8 * 1024 * 1024;
/** The rationed turns of a user last for at most one part in this many of the time. */
const RATION_PARTS = 4;
/** The account of all forwarded requests, whose users the primary does not know. */
const FORWARDED = -1;

/** Returns the account against which a request is counted, which is usually its user's ID. */
export function accountOf({ peer, user }: ReplyTarget): number {
  return peer >= 0 ? FORWARDED : (user?.id ?? NO_USER);
}

export class TurnBudget {
  readonly #bytes: Shares = new Shares();
  /** For each account, the monotonic time at which its past rationed turns are paid off. */
  readonly #paidOffAtMs: Map<number, number> = new Map();

  /** The estimated memory of the turns and of the writes that they delay. */
  get bytes(): number {
    return this.#bytes.used;
  }

  /** Counts `bytes` for the account. Returns false, and counts nothing, if that would exceed its share. */
  reserve(account: number, bytes: number): boolean {
    if (!this.#bytes.admits(account, bytes, BYTES_MAX)) return false;
    this.#bytes.add(account, bytes);
    return true;
  }

  free(account: number, bytes: number): void {
    this.#bytes.add(account, -bytes);
  }

  /** Returns whether the account may start a rationed turn. A small debt is allowed, so that short turns never wait. */
  hasTimeLeft(account: number, nowMs: number): boolean {
    return (this.#paidOffAtMs.get(account) ?? nowMs) - nowMs < TURN_MS;
  }

  /** Records a rationed turn that lasted from `fromMs` to `untilMs`. */
  chargeTime(account: number, fromMs: number, untilMs: number): void {
    const sinceMs = Math.max(fromMs, this.#paidOffAtMs.get(account) ?? fromMs);
    this.#paidOffAtMs.set(account, sinceMs + RATION_PARTS * (untilMs - fromMs));
  }

  tick(nowMs: number): void {
    for (const [account, atMs] of this.#paidOffAtMs) if (atMs <= nowMs) this.#paidOffAtMs.delete(account);
  }
}

/**
 * Returns how long a turn in a partition may last. On long links, it also waits for the previous commit and then for
 * its client, which is assumed to be at least as far away as the backups.
 */
export function turnMsOf({ primaries, members }: NodeContext, partition: number, clientRoundTripMs: number): number {
  let roundTripMs = 0;
  for (const slot of primaries[partition]?.lease.grantors ?? [])
    roundTripMs = Math.max(roundTripMs, members.roundTripMs(slot));
  const commitMs = roundTripMs > TURN_MS / 10 ? Math.min(roundTripMs, ROUND_TRIP_MS_MAX) : 0;
  return TURN_MS + commitMs + Math.max(commitMs, clientRoundTripMs);
}
