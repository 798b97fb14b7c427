/**
 * Decides when this member starts an exchange (a full state sync with one peer over TCP): frequently until its first
 * sync succeeds, whenever probe replies keep showing different checksums, and otherwise every 30 s (V17).
 */
import type { Member } from './members/member.ts';
import type { Parts } from './parts.ts';
import type { Checksums } from './wire/messages.ts';

const INTERVAL_MS = 30_000;
const UNSYNCED_INTERVAL_MS = 500;
/** How long checksums must differ before an exchange starts. Just under two probe intervals, to allow for jitter. */
const MISMATCH_GRACE_MS = 1900;
const CALLS_MAX = 2;

export class ExchangeSchedule {
  readonly #parts: Parts;
  /**
   * For each checksum, the monotonic time since which every probe reply has shown a mismatch. Infinity if the checksums
   * match, or if an update has arrived since that could explain the mismatch.
   */
  readonly #mismatchSinceMs: Record<keyof Checksums, number> = { mapSum: Infinity, memberSum: Infinity };
  readonly #calls = new Set<Member>();
  /** The checksums that last triggered an exchange, and when. The same mismatch triggers at most one every 30 s. */
  #lastAttempt = { sums: '', atMs: 0 };
  #lastMs: number;
  #pauseMs = UNSYNCED_INTERVAL_MS;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#lastMs = parts.context.nowMs;
  }

  tick(): void {
    const { context, members, exchanges } = this.#parts;
    if (members.live.length === 0) this.#lastMs = context.nowMs;
    if (context.nowMs - this.#lastMs < (exchanges.isSynced ? INTERVAL_MS : this.#pauseMs)) return;
    // Add jitter so that members that started together do not all sync at the same time.
    this.#lastMs = context.nowMs - (exchanges.isSynced ? context.randomBelow(INTERVAL_MS / 10) : 0);
    this.#pauseMs = Math.min(INTERVAL_MS, 1.2 * this.#pauseMs);
    for (const member of context.sample(members.live, 1)) void this.#startExchange(member);
  }

  onUpdateReceived(of: keyof Checksums): void {
    this.#mismatchSinceMs[of] = Infinity;
  }

  /**
   * Compares the checksums in a probe reply with the local ones, and starts an exchange if the mismatch persists.
   * @param isUrgent True if UDP to the peer is blocked. No datagram will fix the mismatch, so there is no wait (V7).
   */
  compare(member: Member, theirs: Checksums, isUrgent: boolean): void {
    const { context, map, members } = this.#parts;
    const { nowMs } = context;
    const mismatchSinceMs = this.#mismatchSinceMs;
    mismatchSinceMs.mapSum = theirs.mapSum === map.sum ? Infinity : Math.min(mismatchSinceMs.mapSum, nowMs);
    mismatchSinceMs.memberSum =
      theirs.memberSum === members.sum ? Infinity : Math.min(mismatchSinceMs.memberSum, nowMs);
    if (nowMs - Math.min(mismatchSinceMs.mapSum, mismatchSinceMs.memberSum) < (isUrgent ? 0 : MISMATCH_GRACE_MS))
      return;
    const sums = [map.sum, members.sum, theirs.mapSum, theirs.memberSum].join();
    if (sums === this.#lastAttempt.sums && nowMs - this.#lastAttempt.atMs < INTERVAL_MS) return;
    void this.#startExchange(member).then((hasRun) => {
      if (hasRun) this.#lastAttempt = { sums, atMs: nowMs };
    });
  }

  async #startExchange(member: Member): Promise<boolean> {
    const { exchanges } = this.#parts;
    if (exchanges.isBusy || this.#calls.size >= CALLS_MAX || this.#calls.has(member)) return false;
    this.#calls.add(member);
    const hasRun = (await exchanges.runWith(member)) !== 'failed';
    this.#calls.delete(member);
    return hasRun;
  }
}
