/**
 * Finds the locks that a node's LOST notices refer to, without querying every lock for every notice (L14).
 *
 * A notice has a token but no key. It normally refers to a lock with that token, so the client verifies those first.
 * Each broken lock accounts for only one notice. Any other notice is a repetition, which can stand for notices that were
 * lost, or it has a token from before an upgrade. The client then verifies all its locks in the partition.
 */
import type { HeldLock, HeldLocks } from './held-lock.ts';

export class BreakNotices {
  readonly #held: HeldLocks;
  readonly #verify: (held: HeldLock) => Promise<void>;
  /** The notices whose locks are being verified, as `partition/token`. */
  readonly #pending: Set<string> = new Set();
  /** For each partition that is being verified completely, whether another notice has required that since. */
  readonly #sweeps: Map<number, boolean> = new Map();

  /** `verify` queries the primary, and marks the lock as broken if it is no longer held. It must not reject. */
  constructor(held: HeldLocks, verify: (held: HeldLock) => Promise<void>) {
    this.#held = held;
    this.#verify = verify;
  }

  async onNotice(partition: number, token: bigint): Promise<void> {
    const id = `${partition}/${token}`;
    const named = this.#pending.has(id) ? [] : this.#held.withToken(token).filter((one) => one.partition === partition);
    if (named.length > 0) {
      this.#pending.add(id);
      await Promise.all(named.map(this.#verify));
      this.#pending.delete(id);
    }
    if (!named.some(({ loss }) => loss?.cause === 'broken')) await this.#sweep(partition, new Set(named));
  }

  /** Verifies the locks in a partition, except the `verified` ones. Calls in the meantime share one further pass. */
  async #sweep(partition: number, verified: Set<HeldLock>): Promise<void> {
    if (this.#sweeps.has(partition)) return void this.#sweeps.set(partition, true);
    do {
      this.#sweeps.set(partition, false);
      await Promise.all(
        this.#held
          .at(partition)
          .filter((held) => !verified.has(held))
          .map(this.#verify),
      );
      verified.clear();
    } while (this.#sweeps.get(partition));
    this.#sweeps.delete(partition);
  }
}
