/** The loops that move money between the accounts of a bank, alternately with `transaction` and `atomic`. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Prng } from '../../../src/base/prng.ts';
import { type Client, KeyvalError } from '../../../src/index.ts';
import { shuffled } from '../faults.ts';
import { type Audit, CounterAudit, type Keys } from './audit.ts';
import { accountsOf, BANKS, counterOf, OPENING_BALANCE } from './keys.ts';

const AMOUNT_MAX = 300;
const ERROR_PAUSE_MS = 20;

interface Transfer {
  readonly bank: number;
  readonly from: string;
  readonly to: string;
  readonly amount: number;
  readonly counter: CounterAudit;
}

/** Creates the accounts of every bank, and the keys that count its transfers: one in total, and one per client loop. */
export async function openBanks(client: Client, loops: number): Promise<void> {
  for (const bank of BANKS) {
    const counters = [counterOf(bank, 'all'), ...Array.from({ length: loops }, (_, loop) => counterOf(bank, loop))];
    await client.atomic([
      ...accountsOf(bank).map((key) => ({ put: key, value: `${OPENING_BALANCE}` })),
      ...counters.map((key) => ({ put: key, value: '0' })),
    ]);
  }
}

export class TransferLoop {
  /** The number of acknowledged transfers. */
  transfers = 0;
  readonly #client: Client;
  readonly #audit: Audit;
  readonly #random: Prng;
  /**
   * Detects lost or duplicate transfers. Each transfer also increments a counter key that belongs to this client loop
   * and to the bank. This array holds the checker of each such counter, indexed by bank number.
   */
  readonly #counters: readonly CounterAudit[];

  constructor(index: number, client: Client, audit: Audit, random: Prng) {
    this.#client = client;
    this.#audit = audit;
    this.#random = random;
    this.#counters = BANKS.map((bank) => new CounterAudit(audit, counterOf(bank, index)));
  }

  /** Makes one transfer at a time, with a pause after each, until `stop` aborts. */
  async run(pauseMs: number, stop: AbortSignal): Promise<void> {
    for (let step = 0; !stop.aborted; step++) {
      const bank = this.#random.below(BANKS.length);
      const [from, to] = shuffled(accountsOf(bank), this.#random) as [string, string];
      const counter = this.#counters[bank] as CounterAudit;
      const transfer = { bank, from, to, amount: 1 + this.#random.below(AMOUNT_MAX), counter };
      try {
        await (step % 2 === 0 ? this.#transferWithTransaction(transfer) : this.#transferWithAtomic(transfer));
        counter.onAcknowledged();
        this.transfers += 1;
        this.#audit.count(`transfers with ${step % 2 === 0 ? 'transaction' : 'atomic'}`);
        await delay(pauseMs);
      } catch (error) {
        this.#onError(error, counter);
        await delay(Math.max(pauseMs, ERROR_PAUSE_MS));
      }
    }
  }

  /**
   * Checks that this loop's transfer counters show no lost or duplicate transfer. Read `keys` while the loop is idle.
   */
  checkCounters(keys: Keys): void {
    for (const counter of this.#counters) counter.onRead(Number(keys.get(counter.key)));
  }

  #transferWithTransaction({ bank, from, to, amount, counter }: Transfer): Promise<void> {
    const all = counterOf(bank, 'all');
    const others = accountsOf(bank).filter((key) => key !== from && key !== to);
    return this.#client.transaction(async (tx) => {
      // The accounts are read in two requests, between which other transfers can commit.
      const keys = new Map<string, string | null>();
      for (const names of [
        [from, to],
        [...others, all, counter.key],
      ]) {
        const values = await tx.getMany(names);
        for (const [index, name] of names.entries()) keys.set(name, values[index] ?? null);
      }
      this.#audit.checkTotal('totals in transactions', 'a transaction', bank, keys);
      counter.onRead(Number(keys.get(counter.key)));
      const add = (key: string, change: number): void => tx.put(key, `${Number(keys.get(key)) + change}`);
      const covered = Math.min(amount, Number(keys.get(from)));
      add(from, -covered);
      add(to, covered);
      add(all, 1);
      add(counter.key, 1);
    });
  }

  /**
   * Transfers money in one atomic batch. The debit is the batch's last operation, so when it fails for lack of funds,
   * the cluster must roll back the earlier operations.
   */
  async #transferWithAtomic({ bank, from, to, amount, counter }: Transfer): Promise<void> {
    const { sum } = await this.#client.atomic([
      { incr: counter.key },
      { incr: counterOf(bank, 'all') },
      { incr: to, by: amount },
      { incr: from, by: -amount, min: 0 },
    ]);
    counter.onRead(Number(sum) - 1);
  }

  #onError(error: unknown, counter: CounterAudit): void {
    if (error instanceof KeyvalError) {
      this.#audit.count(`transfers that failed with ${error.code}`);
      if (error.outcome === 'unknown') counter.onUnknownOutcome();
      if (error.outcome === 'unknown' || error.retryable || error.code === 'KV_CONFLICT') return;
    }
    this.#audit.fail(`a transfer failed unexpectedly: ${error}`);
  }
}
