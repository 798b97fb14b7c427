/** Checks that the holder of a lock gets its `wanted` event when another client waits (L7). */
import type { Client } from '../../../src/client/client.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { RunPart } from './run-part.ts';

const KEY = 'last-wanted';
const WAIT_MS = 20_000;

export class WantedCheck extends RunPart {
  /**
   * Checks that a holder is notified of a waiter. Call it after the faults have ended. It uses the workload's clients,
   * whose sessions have the longest history.
   */
  async mustNotifyHolder(): Promise<void> {
    const [holder, waiter] = this.cluster.clients.filter(({ process }) => process.state === 'running');
    if (holder === undefined || waiter === undefined) return;
    let isDone = false;
    void this.load
      .attempt('wanted', () => this.#contend(holder.client, waiter.client))
      .then(() => {
        isDone = true;
      });
    await this.runUntil('progress', 6 * WAIT_MS, () => (isDone ? null : `a request for '${KEY}' has no reply`));
  }

  async #contend(holder: Client, waiter: Client): Promise<void> {
    await using held = await holder.lock(KEY, { waitMs: WAIT_MS });
    held.on('wanted', () => {
      this.counters.count('locksWanted');
      void this.load.attempt('release', () => held.release());
    });
    try {
      await waiter.lock(KEY, { waitMs: WAIT_MS }, () => undefined);
    } catch (error) {
      if (!(error instanceof KeyvalError && error.code === 'KV_LOCK_BUSY' && held.held)) throw error;
      this.world.fail('wanted', `a client waited ${WAIT_MS} ms for '${KEY}', but its holder was not notified`);
    }
  }
}
