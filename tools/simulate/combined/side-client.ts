/**
 * A simulated client that generates background load. The run's fault schedule never pauses or kills it, and its
 * requests are not recorded for the linearizability checker.
 */
import type { Prng } from '../../../src/base/prng.ts';
import type { Client } from '../../../src/client/client.ts';
import { KeyvalError } from '../../../src/errors.ts';
import type { SimClient, SimClientOptions } from '../../../src/testing/cluster/sim-cluster.ts';
import type { SimProcess } from '../../../src/testing/world/sim-process.ts';
import type { Workload } from '../scenario/workload.ts';

const TIMEOUT_MS = 5000;
/** Leases and timeouts last at least this many round trips, as the manual advises. */
export const ROUND_TRIPS_PER_TIMEOUT = 10;

export class SideClient {
  readonly load: Workload;
  readonly client: Client;
  readonly process: SimProcess;
  readonly name: string;
  readonly random: Prng;
  readonly #sim: SimClient;
  /** For each partition, a hash tag (as in Redis Cluster) that places a key in that partition. */
  readonly #tags: readonly string[];

  constructor(load: Workload, options: SimClientOptions = {}) {
    const { cluster, names } = load;
    this.load = load;
    const leastMs = Math.ceil(ROUND_TRIPS_PER_TIMEOUT * cluster.roundTripMs);
    const lease = options.leaseMs === undefined ? {} : { leaseMs: Math.max(options.leaseMs, leastMs) };
    this.#sim = cluster.addClient({ timeoutMs: TIMEOUT_MS, connectTimeoutMs: 2000, ...options, ...lease });
    this.process = this.#sim.process;
    this.name = this.process.name;
    this.client = this.#sim.client.on('warning', ({ message }) => cluster.world.trace.line(this.name, message));
    this.random = cluster.world.random(`load of ${this.name}`);
    this.#tags = names.tagsByPartition('side');
  }

  /** Returns a key that belongs to `partition` (see scenario/key-names.ts). `name` must consist of word characters. */
  keyIn(partition: number, name: string): string {
    return `${this.load.names.of(this.#tags[partition % this.#tags.length] as string)}/${name}`;
  }

  /** Kills the client's process. If `silently` is true, the nodes see no connection close. */
  crash(silently: boolean): void {
    const { cluster } = this.load;
    cluster.crashClient(cluster.clients.indexOf(this.#sim), silently);
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.process.timers.after(ms, resolve));
  }

  /** Calls `step` repeatedly until it returns false or the workload stops. Waits while the workload is paused. */
  repeat(what: string, step: () => Promise<boolean>): void {
    const { load } = this;
    load.addLoop(this.#sim, what, () => ({
      run: async (): Promise<void> => {
        do await load.resumed;
        while (load.running && (await step()));
      },
    }));
  }

  /**
   * Resolves with the result of `request`, or with its error. Fails the run if no injected fault can explain the error.
   */
  async attempt<T>(kind: string, request: Promise<T>): Promise<T | KeyvalError> {
    try {
      const result = await request;
      this.load.counters.operation(kind, 'ok');
      return result;
    } catch (error) {
      const known = this.load.recorder.mustBeExpected(`${kind} by ${this.name}`, error);
      this.load.counters.operation(kind, known?.outcome === 'not-done' ? 'fail' : 'unknown');
      return known ?? new KeyvalError('KV_INTERNAL', String(error));
    }
  }
}
