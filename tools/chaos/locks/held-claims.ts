/**
 * Tracks the locks that a chaos client process holds, and detects when the process has been paused. On resuming, the
 * process immediately writes with all of its fencing tokens, before its client can notice that the leases have expired.
 * Only the server's fencing check can reject those writes.
 */
import type { Claim } from './claim.ts';

const POLL_MS = 10;
/** If no timer ran for this long, the process is assumed to have been paused. */
const STOPPED_MS = 150;
/**
 * How long a client process delays releasing its locks after the parent process has announced a kill or pause, so that
 * the fault arrives while a lock is held.
 */
const LINGER_MS = 400;
/**
 * After resuming from SIGSTOP, the process sends a fenced write for each of its locks. Each write is retried while its
 * outcome is unknown, up to this many attempts.
 */
const LATE_ATTEMPTS_MAX = 5;

export class HeldClaims {
  readonly #claims: Set<Claim> = new Set();
  readonly #writing: Set<Promise<void>> = new Set();
  #lookedMs: number = performance.now();
  readonly #reportGrant: () => boolean;
  #lingersUntilMs = 0;
  readonly #timer: NodeJS.Timeout;

  constructor(reportGrant: () => boolean) {
    this.#reportGrant = reportGrant;
    this.#timer = setInterval(() => this.look(), POLL_MS);
  }

  add(claim: Claim): void {
    this.#claims.add(claim);
    if (this.#reportGrant()) this.#lingersUntilMs = performance.now() + LINGER_MS;
  }

  delete(claim: Claim): void {
    this.#claims.delete(claim);
  }

  /** True while this process must keep its locks, because the parent is about to kill or pause it as a lock holder. */
  get lingers(): boolean {
    return performance.now() < this.#lingersUntilMs;
  }

  /**
   * Detects whether this process has just resumed from SIGSTOP, and if so sends a fenced write for each of its locks.
   * The client loops call it after each sleep, to detect a pause early.
   */
  look(): void {
    const nowMs = performance.now();
    const wasStopped = nowMs - this.#lookedMs > STOPPED_MS;
    this.#lookedMs = nowMs;
    if (!wasStopped) return;
    for (const claim of this.#claims) {
      const written = writeLate(claim).finally(() => this.#writing.delete(written));
      this.#writing.add(written);
    }
  }

  /** Stops checking for pauses of this process, and waits for the fenced writes that it sent after a pause. */
  async settle(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#writing);
  }
}

async function writeLate(claim: Claim): Promise<void> {
  for (let attempt = 0; attempt < LATE_ATTEMPTS_MAX; attempt += 1) if (await claim.write(true)) return;
}
