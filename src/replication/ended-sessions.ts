/**
 * The sessions that have recently ended in a partition (R31). Each replica has its own list, which is in no snapshot and
 * affects only which requests it accepts as a primary.
 */
import { hashBytes } from '../base/bytes.ts';
import { SESSION_BYTES } from '../protocol/client-codec.ts';

/** A replica remembers at least this many sessions, and at most twice as many. */
export const ENDED_SESSIONS_MIN = 1024;

export class EndedSessions {
  #newer: number[] = [];
  #older: number[] = [];
  #olderUntil = 0n;
  #completeFrom = 0n;

  /** Records the end of a session while `applied` is the revision of the last applied entry. */
  add(session: Uint8Array, applied: bigint): void {
    if (this.#newer.push(hashBytes(session, 0, SESSION_BYTES)) < ENDED_SESSIONS_MIN) return;
    this.forgetBefore(this.#olderUntil);
    this.#older = this.#newer;
    this.#olderUntil = applied + 1n;
    this.#newer = [];
  }

  forgetBefore(revision: bigint): void {
    if (revision > this.#completeFrom) this.#completeFrom = revision;
  }

  /** Returns false only if the session has certainly not ended after `revision`. */
  mayHaveEnded(session: Uint8Array, revision: bigint): boolean {
    const hash = hashBytes(session, 0, SESSION_BYTES);
    return revision < this.#completeFrom || this.#newer.includes(hash) || this.#older.includes(hash);
  }
}
