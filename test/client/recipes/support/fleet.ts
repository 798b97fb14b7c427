/** Runs `distribute` in simulated processes, and records every start of a callback. */
import { once } from 'node:events';
import type { ExecutionContext } from 'ava';
import type { DistributedItems, ItemCallback, Ownership } from '../../../../src/client.ts';
import type { KeyvalError } from '../../../../src/errors.ts';
import type { SimClient } from '../../../../src/testing/cluster/sim-cluster.ts';
import type { ClusterSettings } from '../../../../src/testing/cluster/swarm.ts';
import type { StoredCluster } from '../../../node/support/stored-cluster.ts';

type Item = string | number;

export interface Worker extends SimClient {
  readonly owned: Map<Item, Ownership>;
  readonly stop: AbortController;
  readonly ended: Promise<KeyvalError>;
}

export const LEASE_MS = 4000;
/** A round trip takes 10 ms. */
export const NETWORK: ClusterSettings['network'] = {
  quality: { delayMs: 5, jitterMs: 1, bytesPerMs: 100_000, tears: 0 },
  roomBytes: 2 ** 20,
  giveUpMs: 2000,
};

export function range(from: number, to: number): number[] {
  return Array.from({ length: to - from }, (_, index) => from + index);
}

export class Fleet {
  readonly workers: Set<Worker> = new Set();
  readonly starts: { readonly item: Item; readonly ownership: Ownership }[] = [];
  readonly warnings: KeyvalError[] = [];
  readonly #latest: Map<Item, Ownership> = new Map();
  readonly #t: ExecutionContext;
  readonly #cluster: StoredCluster;

  constructor(t: ExecutionContext, cluster: StoredCluster) {
    this.#t = t;
    this.#cluster = cluster;
  }

  add(items: DistributedItems<Item>, body: ItemCallback<Item> = (_, { signal }) => once(signal, 'abort')): Worker {
    const { client, process } = this.#cluster.sim.addClient({ leaseMs: LEASE_MS });
    client.on('warning', (warning) => this.warnings.push(warning));
    const [owned, stop] = [new Map<Item, Ownership>(), new AbortController()];
    const call = client.namespace('{app}/').distribute('work', items, { signal: stop.signal }, (item, ownership) => {
      const previous = this.#latest.get(item);
      if (previous && (previous.held || previous.token >= ownership.token)) this.#t.fail(`${item} has two owners`);
      this.#latest.set(item, ownership);
      this.starts.push({ item, ownership });
      owned.set(item, ownership);
      ownership.signal.addEventListener('abort', () => owned.delete(item));
      return body(item, ownership);
    });
    const worker = { client, process, owned, stop, ended: call.catch((error) => error) };
    this.workers.add(worker);
    void worker.ended.then(() => this.workers.delete(worker));
    return worker;
  }

  get shares(): number[] {
    return [...this.workers].map(({ owned }) => owned.size).sort((a, b) => a - b);
  }

  /** Returns the number of callbacks that start within `ms`. */
  async startsWithin(ms = 1500): Promise<number> {
    const before = this.starts.length;
    await this.#cluster.sleep(ms);
    return this.starts.length - before;
  }

  assertEven(count: number): void {
    const { size } = this.workers;
    this.#t.deepEqual(
      this.shares,
      range(0, size).map((index) => Math.floor((count + index) / size)),
    );
  }
}
