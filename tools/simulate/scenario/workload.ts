/**
 * Runs the client loops of a simulated cluster. They read, write, compare-and-set, increment, delete, expire keys and
 * use locks, and record every operation for the history checker. Each loop has its own random number generator.
 */
import type { Prng } from '../../../src/base/prng.ts';

import type { NearCacheSettings } from '../../../src/client/input/options.ts';

import type { SimClient, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import type { LoadSettings } from '../../../src/testing/cluster/swarm.ts';
import type { Counters } from '../../../src/testing/world/counters.ts';
import { CachedReader } from './cached-reader.ts';
import { Flow } from './flow.ts';
import { KeyNames } from './key-names.ts';
import { LastingScans } from './lasting-scans.ts';
import { MemoryWatch } from './memory-watch.ts';
import { LockGuard, ModeGuard } from './mode-guard.ts';
import { Recorder } from './recorder.ts';

/** The delay before a new client replaces one that crashed. */
const NEXT_CLIENT_MS = 200;

export class Workload {
  readonly settings: LoadSettings;
  readonly recorder: Recorder;
  readonly guard: LockGuard;
  readonly modes: ModeGuard;
  readonly memory: MemoryWatch;
  readonly counters: Counters;
  readonly cluster: SimCluster;
  readonly names: KeyNames;
  /** The keys that are never deleted, so that every scan must return them. Keys from before a data loss are exempt. */
  readonly lasting: Set<string> = new Set();
  /** While the workload is paused, a promise that resolves when it resumes. Otherwise null. */
  resumed: Promise<void> | null = null;
  /**
   * How often the workload has been started. It is part of each client loop's random seed, so that a restarted loop
   * makes different choices.
   */
  #starts = 0;
  /** True from `start` until `stop`. */
  running = false;
  readonly #active: Map<SimClient, number> = new Map();
  readonly #random: Prng;

  constructor(cluster: SimCluster, settings: LoadSettings, counters: Counters) {
    this.cluster = cluster;
    this.settings = settings;
    this.counters = counters;
    this.names = new KeyNames(cluster.settings.partitions);
    this.recorder = new Recorder(cluster.world, counters, this.names);
    this.guard = new LockGuard(cluster.world);
    this.modes = new ModeGuard(cluster.world);
    this.memory = new MemoryWatch({ cluster, counters });
    this.#random = cluster.world.random('flows');
  }

  /**
   * Switches one or all partitions to new key names (key-names.ts), so that the checks ignore their old keys. Call it
   * after a data loss that the design permits, such as the crash of all replicas.
   */
  forget(partition: number | 'all'): void {
    this.names.begin(partition);
    this.recorder.forget();
  }

  /**
   * Checks that an eviction was necessary, and excludes its key from the history. The observer has already checked that
   * the policy selects this key (C33), or that the key's quota explains it.
   */
  onEviction(key: string, isForQuota: boolean): void {
    if (!isForQuota) this.memory.onEviction(key);
    this.names.evicted.add(key);
    this.recorder.forget();
  }

  start(): void {
    this.running = true;
    this.#starts += 1;
    for (let index = 0; index < this.settings.clients; index += 1) {
      const existing = this.cluster.clients[index];
      if (existing !== undefined && existing.process.state !== 'dead') this.#begin(existing);
      else this.#begin(this.#newClient(index));
    }
  }

  #newClient(index: number): SimClient {
    const { leaseMs, timeoutMs } = this.settings;
    const nearCache = this.nearCacheOf(index);
    const cache = nearCache === null ? {} : ({ nearCache, reads: 'lease' } as const);
    return this.cluster.addClient({ leaseMs, timeoutMs, connectTimeoutMs: 2000, ...cache }, index);
  }

  nearCacheOf(index: number): NearCacheSettings | null {
    return index % 2 === 0 ? null : (this.settings.nearCache ?? null);
  }

  /** Replaces the crashed client at `index`. */
  replace(index: number): void {
    for (const client of this.#active.keys()) if (client.process.state === 'dead') this.#active.delete(client);
    this.cluster.world.schedule(null, NEXT_CLIENT_MS, () => {
      const client = this.#newClient(index);
      if (this.running) this.#begin(client);
    });
  }

  #begin(client: SimClient): void {
    const { flowsPerClient, weights, hot } = this.settings;
    for (let flow = 1; flow <= flowsPerClient; flow += 1)
      this.addLoop(client, `${flow}`, (name, random) => new Flow(this, client, name, random));
    if (hot !== undefined)
      this.addLoop(client, 'cached', (name, random) => new CachedReader(this, client, name, random));
    if (weights.scan > 0) this.addLoop(client, 'scans', (name, random) => new LastingScans(this, client, name, random));
  }

  /** Starts a request loop on `client`. The workload does not count as idle until that loop has ended. */
  addLoop(client: SimClient, what: string, make: (name: string, random: Prng) => { run(): Promise<void> }): void {
    this.#active.set(client, (this.#active.get(client) ?? 0) + 1);
    const name = `${client.process.name}/${what}`;
    void make(name, this.#random.fork(`${name} ${this.#starts}`))
      .run()
      .then(() => {
        this.#active.set(client, (this.#active.get(client) ?? 1) - 1);
      });
  }

  /** Pauses the workload, so that the client loops send no new requests. Returns a function that resumes it. */
  pause(): () => void {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.resumed = promise;
    return () => {
      this.resumed = null;
      resolve();
    };
  }

  /** Makes each loop end after its current operation. */
  stop(): void {
    this.running = false;
  }

  /** Deletes the old keys after the workload has switched to new key names. Failed deletions are ignored. */
  async sweep({ client }: SimClient): Promise<void> {
    const outdated: string[] = [];
    try {
      for await (const { key } of client.scan({ prefix: '{', values: false }))
        if (!this.names.isCurrent(key)) outdated.push(key);
    } catch (error) {
      this.recorder.mustBeExpected('sweep', error);
    }
    await Promise.all(outdated.map((key) => this.attempt('sweep', () => client.delete(key))));
  }

  /**
   * Runs a request that is not checked for linearizability, and counts its outcome. An error fails the run only if no
   * injected fault can explain it.
   */
  async attempt(kind: string, send: () => Promise<unknown>): Promise<void> {
    try {
      await send();
      this.counters.operation(kind, 'ok');
    } catch (error) {
      this.recorder.mustBeExpected(kind, error);
      this.counters.operation(kind, 'fail');
    }
  }

  /** True if all loops have ended, except those of killed clients. */
  get idle(): boolean {
    for (const [client, flows] of this.#active) if (flows > 0 && client.process.state !== 'dead') return false;
    return true;
  }
}
