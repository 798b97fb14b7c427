/** The less frequent actions of a simulated client: scans, bulk imports, replica comparisons and status requests. */
import type { Prng } from '../../../src/base/prng.ts';
import type { Client } from '../../../src/client/client.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { inHistory } from './recorder.ts';
import type { Workload } from './workload.ts';

const ROWS_LOADED = 5;

export class RareActions {
  readonly #load: Workload;
  readonly #client: Client;
  readonly #name: string;
  readonly #random: Prng;
  #loaded = 0;

  constructor(load: Workload, client: Client, name: string, random: Prng) {
    this.#load = load;
    this.#client = client;
    this.#name = name;
    this.#random = random;
  }

  /** Scans keys, and records each entry as a read that started with the scan, because its page was read after that. */
  async scan(): Promise<void> {
    const { recorder } = this.#load;
    const startNs = recorder.nowNs;
    await this.#try('scan', async () => {
      for await (const { key, value, revision } of this.#client.scan({
        prefix: '{k',
        pageSize: 1 + this.#random.below(4),
      })) {
        if (!this.#load.names.isCurrent(key)) continue;
        const recorded = recorder.call(this.#name, 'get', key, {}, startNs);
        recorder.answered(recorded, { v: inHistory(value ?? ''), ver: `${revision}` });
      }
    });
  }

  /** Imports a few rows, and records each as a separate write. */
  async loadRows(): Promise<void> {
    const { recorder, settings, names } = this.#load;
    const rows = Array.from({ length: ROWS_LOADED }, () => {
      this.#loaded += 1;
      return { key: names.of(`k${this.#random.below(settings.keys)}`), value: `${this.#name}-row-${this.#loaded}` };
    });
    const recorded = rows.map(({ key, value }) => recorder.call(this.#name, 'put', key, { v: value }));
    try {
      const { failures } = await this.#client.load(rows.map((row) => `${JSON.stringify(row)}\n`).join(''));
      this.#load.counters.count('rowsLoaded', ROWS_LOADED - failures.length);
      for (const [index, one] of recorded.entries()) {
        const failure = failures.find(({ line }) => line === index + 1);
        if (failure === undefined) recorder.answered(one, {});
        else recorder.failed(one, new KeyvalError(failure.code, failure.message));
      }
    } catch (error) {
      for (const one of recorded) recorder.failed(one, error);
    }
  }

  /** Makes the cluster compare its replicas, which must never differ. */
  async check(): Promise<void> {
    await this.#try('check', async () => {
      for await (const { partition, verdict, revision, reason } of this.#client.check()) {
        this.#load.counters.count(verdict === 'unknown' ? 'checksUndecided' : 'checksDone');
        // At revision 0 the primary has lost its state, so there is nothing to compare.
        if (verdict === 'differs' && revision !== 0n)
          this.#load.cluster.world.fail('R16', `check: partition ${partition} differs: ${reason}`);
      }
    });
  }

  async status(): Promise<void> {
    await this.#try('status', () => this.#client.status({ timeoutMs: 1000 }));
    await this.#try('ping', () => this.#client.ping(undefined, { timeoutMs: 1000 }));
  }

  /** Runs a request that is not recorded in the history. It may fail, but only with an expected error. */
  async #try(kind: string, send: () => Promise<unknown>): Promise<void> {
    try {
      await send();
      this.#load.counters.operation(kind, 'ok');
    } catch (error) {
      this.#load.recorder.mustBeExpected(kind, error);
      this.#load.counters.operation(kind, 'fail');
    }
  }
}
