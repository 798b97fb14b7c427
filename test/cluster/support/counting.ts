/**
 * Writers that increment counters while a test injects faults. Each increment must succeed and return the next value.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, type ClusterStatus, KeyvalError } from '../../../src/index.ts';
import { untilThreeInSync } from '../../helpers/replicas.ts';

const WRITERS = 12;
/** The pause between two increments of one writer, which leaves the nodes time for other work. */
const PACE_MS = 10;
/** The maximum number of attempts to get a verdict for all replicas. */
const COMPARISONS_MAX = 50;

export class Counting {
  /** The errors and unexpected counter values that the writers have seen. */
  readonly complaints: string[] = [];
  readonly #kv: Client;
  readonly #sums: number[] = Array.from({ length: WRITERS }, () => 0);
  readonly #running: Promise<void>;
  #stopped = false;

  constructor(kv: Client) {
    this.#kv = kv;
    this.#running = Promise.all(this.#sums.map((_, writer) => this.#count(writer))).then(() => undefined);
  }

  async #count(writer: number): Promise<void> {
    while (!this.#stopped) {
      const expected = (this.#sums[writer] as number) + 1;
      try {
        const sum = Number(await this.#kv.incr(keyOf(writer)));
        if (sum !== expected) this.complaints.push(`${keyOf(writer)} became ${sum}, not ${expected}`);
        this.#sums[writer] = sum;
      } catch (error) {
        this.complaints.push(error instanceof KeyvalError ? `${error.code}: ${error.message}` : String(error));
        return;
      }
      await sleep(PACE_MS);
    }
  }

  /** Resolves when every writer has completed `more` further increments, or as soon as one has failed. */
  async goOn(more = 30): Promise<void> {
    const goals = this.#sums.map((sum) => sum + more);
    while (this.complaints.length === 0 && this.#sums.some((sum, writer) => sum < (goals[writer] as number))) {
      await sleep(PACE_MS);
    }
  }

  /** Stops the writers and returns the stored and the acknowledged counter values. */
  async stop(): Promise<{ readonly held: readonly number[]; readonly acknowledged: readonly number[] }> {
    this.#stopped = true;
    await this.#running;
    const held = await Promise.all(this.#sums.map(async (_, writer) => Number(await this.#kv.get(keyOf(writer)))));
    return { held, acknowledged: [...this.#sums] };
  }
}

function keyOf(writer: number): string {
  return `counter:${writer}`;
}

/** Resolves with the first status that `seen` accepts, or with null after 20 s. */
export async function statusWith(kv: Client, seen: (status: ClusterStatus) => boolean): Promise<ClusterStatus | null> {
  for (let tries = 0; tries < 400; tries += 1) {
    const status = await kv.status({ timeoutMs: 1000 });
    if (seen(status)) return status;
    await sleep(50);
  }
  return null;
}

/** Returns the number of partitions that each node of `addresses` is primary of, or 0 if the node is not serving. */
export function primariesOf({ nodes }: ClusterStatus, addresses: readonly string[]): number[] {
  return addresses.map((address) => {
    const node = nodes.find(({ endpoint }) => endpoint === address);
    return node?.state === 'up' && node.obstacle === null ? node.partitions.primary : 0;
  });
}

/** Spreads the primaries over all nodes, so that any node failure causes a failover. @throws if they do not move */
export async function spreadPrimaries(kv: Client, addresses: readonly string[]): Promise<void> {
  await kv.admin({ timeoutMs: 20_000 }).changeSettings({ primaries: 'spread' });
  const isSpread = (status: ClusterStatus): boolean => primariesOf(status, addresses).every((count) => count > 1);
  if ((await statusWith(kv, isSpread)) === null) throw new Error('primaries were not spread');
  for (let tries = 0; tries < 400; tries += 1) {
    const partitions = await kv.admin({ timeoutMs: 20_000 }).partitions();
    if (partitions.every(({ primary, target }) => primary === target[0])) return;
    await sleep(50);
  }
  throw new Error('some primaries have not moved');
}

/**
 * Waits until every partition has three in-sync replicas, compares them and returns the distinct verdicts. It retries
 * while a verdict is unknown, which happens just after a handover, before the new epoch has started.
 */
export async function replicasOf(kv: Client): Promise<string[]> {
  const admin = kv.admin({ timeoutMs: 20_000 });
  await untilThreeInSync(admin);
  for (let tries = 1; ; tries += 1) {
    const verdicts = new Set<string>();
    for await (const { verdict, replicas, reason } of kv.check({ timeoutMs: 10_000 })) {
      verdicts.add(`${verdict} ${replicas.length}${reason === null ? '' : ` ${reason}`}`);
    }
    const told = [...verdicts].sort();
    if (tries === COMPARISONS_MAX || !told.some((verdict) => verdict.startsWith('unknown'))) return told;
    await sleep(100);
  }
}
