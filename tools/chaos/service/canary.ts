/**
 * Makes one instance in a deployment a bad canary, whose billing job always throws. The canary shares that schedule
 * with its healthy peer until it is rolled back, and with a client of the last release until the deployment reaches
 * the next pair.
 */
import type { Client } from '../../../src/index.ts';
import { poll } from '../../until.ts';
import type { Copy } from './copy.ts';
import { BILLING_MS, type Billing } from './observations.ts';
import type { Site } from './site.ts';

const WAIT = { timeoutMs: 60_000, intervalMs: 100 } as const;

export class Canary implements AsyncDisposable {
  readonly copy: Copy;
  readonly #peer: Copy;
  readonly #released: Client;
  readonly #billedByReleased: number[] = [];
  #firstAt = 0;
  #releasedJob: Promise<unknown> | undefined;

  /** Resolves when the billing job has recovered from the previous round. */
  static async start({ copies, cluster, released }: Site): Promise<Canary> {
    const canary = new Canary(copies[0] as Copy, copies[1] as Copy, await released.connect(cluster.endpoints));
    await canary.#untilBilled();
    canary.#firstAt = latestOccurrence() + BILLING_MS;
    return canary;
  }

  private constructor(copy: Copy, peer: Copy, released: Client) {
    this.copy = copy;
    this.#peer = peer;
    this.#released = released;
  }

  /**
   * Prepares the next start of an instance that the deployment has stopped. The canary's second start is the rollback.
   */
  async onStopped(copy: Copy): Promise<void> {
    if (copy === this.copy) {
      copy.isBroken = !copy.isBroken;
      if (copy.isBroken) this.#releasedJob = this.#runReleased().catch((error) => error);
    } else if (copy === this.#peer) {
      // The peer stays down until both of the others have had a run, which would otherwise depend on chance.
      await poll(() => this.#billedByReleased.length > 0, Boolean, WAIT);
    } else await this.#released.close();
  }

  /** Joins the schedule after the canary's first failure. */
  async #runReleased(): Promise<void> {
    await poll(() => this.#read('failed').length > 0, Boolean, WAIT);
    const shop = this.#released.namespace(`{${this.copy.options.shop}}/`);
    await shop.schedule('billing', { everyMs: BILLING_MS }, async (run) => {
      await shop.put(`invoices/${run.scheduledAt.toISOString()}`, 'released', { fence: run });
      this.#billedByReleased.push(run.scheduledAt.getTime());
    });
  }

  #read(result: 'succeeded' | 'failed'): number[] {
    const logged = [this.copy, this.#peer].flatMap((copy) => copy.readBilling(result));
    return logged.concat(result === 'succeeded' ? this.#billedByReleased : []).filter((at) => at >= this.#firstAt);
  }

  async #untilBilled(dueAt: number = latestOccurrence()): Promise<void> {
    await poll(() => this.#read('succeeded').some((at) => at >= dueAt), Boolean, WAIT);
  }

  /** Waits until an instance has taken the schedule back from the released client, and returns all runs. */
  async finish(): Promise<Billing> {
    const error = await this.#releasedJob;
    if ((error as { code?: string }).code !== 'KV_CLOSED') throw error;
    const lastAt = Math.max(latestOccurrence(), (this.#billedByReleased.at(-1) ?? 0) + BILLING_MS);
    await this.#untilBilled(lastAt);
    return {
      firstAt: this.#firstAt,
      lastAt,
      billed: this.#read('succeeded'),
      failures: this.#read('failed').length,
      releasedRuns: this.#billedByReleased.length,
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#released.close();
  }
}

function latestOccurrence(): number {
  return Math.floor(Date.now() / BILLING_MS) * BILLING_MS;
}
