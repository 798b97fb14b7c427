/**
 * Simulated client actions that provoke deadlocks by acquiring several locks in random order with long timeouts (L10).
 * One client in each cycle receives a deadlock error, and then releases its locks as it would after a success.
 */

import type { LockModeName } from '../../../src/client/input/lock-options.ts';
import type { Lock } from '../../../src/client/locks/lock.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import { ClientLoop } from './run-part.ts';

/** The keys to lock. There are only a few, so that the clients contend for them. */
const KEYS: readonly string[] = ['d0', 'd1', 'd2'];
const TIMES = 3;
const WAITS_MS: readonly number[] = [300, 6000, 12_000];
/**
 * The fraction of locks that are acquired in read mode, and the fraction of those that are later upgraded to exclusive.
 */
const READS = 0.35;
const CONVERSIONS = 0.5;
/** The fraction of lock requests that the client aborts while it waits. */
const ABORTS = 0.1;
/** The longest pause between two lock acquisitions, as a fraction of the session's lease time. */
const SECTION_OF_LEASE = 0.3;

export class DeadlockActions extends ClientLoop {
  async tangle(): Promise<void> {
    for (let times = 0; times < TIMES && this.load.running; times += 1) await this.#once();
  }

  async #once(): Promise<void> {
    const { recorder, counters } = this.load;
    const held: Lock[] = [];
    try {
      await this.client.flow(() => this.#takeAll(held));
      counters.operation('tangle', 'ok');
    } catch (error) {
      recorder.mustBeExpected(`tangle by ${this.name}`, error);
      counters.operation('tangle', 'fail');
    }
    for (const lock of held) await lock.release().catch((error: unknown) => recorder.mustBeExpected('release', error));
  }

  async #takeAll(held: Lock[]): Promise<void> {
    const keys = this.#shuffled().slice(0, 2 + this.random.below(2));
    for (const key of keys) {
      if (!this.load.running) return;
      const mode = chance(this.random, READS) ? 'read' : 'exclusive';
      held.push(await this.#take(this.load.names.of(key), mode));
      await this.#pause();
    }
    for (const lock of held) {
      if (lock.mode === 'exclusive' || !this.load.running || !chance(this.random, CONVERSIONS)) continue;
      await this.#abortable((signal) =>
        lock.convert('exclusive', { waitMs: pick(this.random, WAITS_MS), fetch: false, signal }),
      );
      await this.#pause();
    }
  }

  async #take(key: string, mode: LockModeName): Promise<Lock> {
    const { guard } = this.load;
    const lock = await this.#abortable((signal) =>
      this.client.lock(key, { mode, waitMs: pick(this.random, WAITS_MS), fetch: false, signal }),
    );
    if (mode === 'exclusive') guard.holds(key, lock.token, this.name);
    return lock;
  }

  /** Runs `wait` with a signal that sometimes aborts it early. */
  async #abortable<T>(wait: (signal: AbortSignal) => Promise<T>): Promise<T> {
    using aborter = this.abortAfter(chance(this.random, ABORTS) ? this.random.float() * 3000 : 60_000);
    try {
      return await wait(aborter.signal);
    } catch (error) {
      this.#checkCycle(error);
      throw error;
    }
  }

  /** If `error` reports a deadlock, checks that the reported cycle of waiting clients starts with this client. */
  #checkCycle(error: unknown): void {
    if (!(error instanceof KeyvalError) || error.code !== 'KV_DEADLOCK') return;
    const { cycle } = error;
    if (cycle !== undefined && cycle[0]?.name !== this.sim.process.name)
      this.world.fail('L10', `${this.name} received the deadlock error of another client: ${error.message}`);
  }

  #pause(): Promise<void> {
    const ms = this.random.float() * this.load.settings.leaseMs * SECTION_OF_LEASE;
    return this.sleep(Math.min(ms, 500));
  }

  #shuffled(): string[] {
    const keys = [...KEYS];
    for (let index = keys.length - 1; index > 0; index -= 1) {
      const other = this.random.below(index + 1);
      [keys[index], keys[other]] = [keys[other] as string, keys[index] as string];
    }
    return keys;
  }
}
