/**
 * The sessions that have recently ended in a partition (R31). Each replica has its own list, which is in no snapshot
 * and affects only which requests it accepts as a primary.
 */
import { hashBytes } from '../base/bytes.ts';
import { SESSION_BYTES } from '../protocol/client-codec.ts';

/** A replica remembers at least this many sessions, and at most twice as many. */
export const ENDED_SESSIONS_MIN = 1024;

export class EndedSessions {
  #newer: number[] = [];
  #older: number[] = [];
  #latestMs = -1;
  #olderUntilMs = -1;
  #forgottenUntilMs = -1;

  /** Records the end of a session at the log time `timeMs`. */
  add(session: Uint8Array, timeMs: number): void {
    this.#latestMs = Math.max(this.#latestMs, timeMs);
    if (this.#newer.push(hashBytes(session, 0, SESSION_BYTES)) < ENDED_SESSIONS_MIN) return;
    this.forgetUntil(this.#olderUntilMs);
    this.#older = this.#newer;
    this.#olderUntilMs = this.#latestMs;
    this.#newer = [];
  }

  forgetUntil(timeMs: number): void {
    this.#forgottenUntilMs = Math.max(this.#forgottenUntilMs, timeMs);
  }

  /** Returns false only if the session has certainly not ended at the log time `sinceMs` or later. */
  mayHaveEnded(session: Uint8Array, sinceMs: number): boolean {
    const hash = hashBytes(session, 0, SESSION_BYTES);
    return sinceMs <= this.#forgottenUntilMs || this.#newer.includes(hash) || this.#older.includes(hash);
  }
}
