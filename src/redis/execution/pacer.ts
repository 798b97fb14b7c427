/**
 * Limits scripts, MULTI blocks and commands on large values to half of a node's time (X14, Y6). Each is short, but many
 * of them in a row would still keep the node from serving anything else.
 */

import { readU16 } from '../../base/bytes.ts';
import type { Clock, Timers } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import { delay } from '../../waiting.ts';

const SHARE = 0.5;
/** How far the units may be ahead of their share before they pause. */
const BURST_MS = 10;
/**
 * The most time that is charged for one piece of work. No unit may run this long, so any further time is a pause of the
 * node, for which later units must not wait.
 */
const CHARGE_MS_MAX = 500;
/** The rate of bulk commits, which is a small part of what the primary and its backups can apply. */
const BULK_PER_MS = { bytes: 16 * 1024, operations: 64 } as const;

export class Pacer {
  readonly #ports: { readonly clock: Clock; readonly timers: Timers };
  /** The monotonic time at which the units will have used no more than their share. */
  #evenAtMs = 0;
  #pause: Promise<void> | null = null;
  /** The monotonic time from which the next bulk commit may be sent. */
  #nextBulkAtMs = 0;

  constructor(ports: { readonly clock: Clock; readonly timers: Timers }) {
    this.#ports = ports;
  }

  /** Returns null if units may run now. Otherwise the caller awaits the result and asks again, which preserves its position. */
  pause(nowMs: number): Promise<void> | null {
    const aheadMs = this.#evenAtMs - nowMs;
    if (this.#pause !== null || aheadMs <= BURST_MS) return this.#pause;
    this.#pause = delay(this.#ports.timers, aheadMs).then(() => {
      this.#pause = null;
    });
    return this.#pause;
  }

  /**
   * Waits until the nodes have rested from the earlier bulk commits, whose cost `charge` cannot measure.
   * @throws KeyvalError KV_OVERLOADED if that would last beyond `deadlineMs`.
   */
  async admitBulk(payload: Uint8Array, deadlineMs: number): Promise<void> {
    if (this.#nextBulkAtMs > deadlineMs)
      throw new KeyvalError('KV_OVERLOADED', 'this node is busy with large scripts or blocks; try again');
    const waitMs = this.#nextBulkAtMs - this.#ports.clock.monotonicMs();
    this.chargeBulk(payload);
    // Encoding the commit was a long step, so the node does other work before it sends it.
    await delay(this.#ports.timers, Math.max(1, waitMs));
  }

  /** Delays later bulk commits in proportion to the bytes and operations of this one. */
  chargeBulk(payload: Uint8Array): void {
    const restMs = payload.length / BULK_PER_MS.bytes + readU16(payload, 0) / BULK_PER_MS.operations;
    this.#nextBulkAtMs = Math.max(this.#nextBulkAtMs, this.#ports.clock.monotonicMs()) + restMs;
  }

  /** Calls `work`, and counts the time until it returns. */
  charge<T>(work: () => T): T {
    const { clock } = this.#ports;
    const startMs = clock.monotonicMs();
    try {
      return work();
    } finally {
      const nowMs = clock.monotonicMs();
      const usedMs = Math.min(nowMs - startMs, CHARGE_MS_MAX);
      this.#evenAtMs = Math.max(this.#evenAtMs, nowMs - usedMs) + usedMs / SHARE;
    }
  }
}
