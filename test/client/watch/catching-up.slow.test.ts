/** Watches whose listing takes long, on a simulated cluster: they reach `synced` or report that they cannot (C7, C14). */
import type { ExecutionContext } from 'ava';
import type { WatchEvent, WatchOptions, WatchUpdate } from '../../../src/client/watch/updates.ts';
import type { KeyvalError } from '../../../src/errors.ts';
import { handOver, nodeOf } from '../../node/support/coordination.ts';
import { type Setup, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

const prefix = 'doc/';
const VALUE = 'v'.repeat(100);
const SINGLE: Setup = { nodes: 1, replicas: 1 };

function keyOf(index: number): string {
  return `${prefix}${`${index}`.padStart(5, '0')}`;
}

async function putKeys(c: StoredCluster, count: number, value: string = VALUE): Promise<void> {
  for (let first = 0; first < count; first += 100)
    await Promise.all(Array.from({ length: 100 }, (_, index) => c.client.put(keyOf(first + index), value)));
}

function limitBuffers(c: StoredCluster, bytes: number): void {
  for (const seat of c.seats) nodeOf(seat).context.feedBudget.bytesMax = bytes;
}

/** Overwrites and deletes keys all over the range, until the returned function is called. */
function keepWriting(c: StoredCluster, keys: number, everyMs: number): () => Promise<void> {
  let isStopped = false;
  const writing = (async (): Promise<void> => {
    for (let count = 0; !isStopped; count += 1) {
      const key = keyOf((count * 7919) % keys);
      await (count % 5 === 0 ? c.client.delete(key) : c.client.put(key, `${count}`.padEnd(100)));
      await c.sleep(everyMs);
    }
  })();
  return () => {
    isStopped = true;
    return writing;
  };
}

/** A reader that takes `eachMs` for an event, and checks that no key goes backwards or arrives twice. */
class SlowReader {
  readonly resets: string[] = [];
  readonly warnings: string[] = [];
  eachMs: number;
  readonly #cluster: StoredCluster;
  readonly #updates: AsyncIterator<WatchUpdate<string>>;
  readonly #latest: Map<string, WatchEvent<string>> = new Map();

  constructor(c: StoredCluster, eachMs: number, options: Pick<WatchOptions, 'timeoutMs'> = {}, clientOptions = {}) {
    const { client } = c.sim.addClient(clientOptions);
    client.on('warning', ({ code }) => this.warnings.push(code));
    this.eachMs = eachMs;
    this.#cluster = c;
    this.#updates = client.watch({ prefix, ...options })[Symbol.asyncIterator]();
  }

  async readUntil(isLast: (update: WatchUpdate<string>) => boolean): Promise<void> {
    for (;;) {
      const update: WatchUpdate<string> = (await this.#updates.next()).value;
      if (update.type === 'reset') {
        this.resets.push(update.isLagging ? 'lagging' : update.reason);
        this.#latest.clear();
      }
      if (update.type === 'changes') {
        for (const event of update.events) this.#apply(event);
        await this.#cluster.sleep(this.eachMs * update.events.length);
      }
      if (isLast(update)) return;
    }
  }

  #apply(event: WatchEvent<string>): void {
    if (event.revision <= (this.#latest.get(event.key)?.revision ?? 0n)) throw new Error(`${event.key} went backwards`);
    this.#latest.set(event.key, event);
  }

  untilSynced(): Promise<void> {
    return this.readUntil(({ type }) => type === 'synced');
  }

  /** Reads the remaining changes, and checks that they result in the cluster's keys. */
  async mustMatch(t: ExecutionContext): Promise<void> {
    const c = this.#cluster;
    this.eachMs = 0;
    await c.sleep(100);
    for (let round = 0; round < 3; round += 1) {
      const revision = await c.client.put(`${prefix}end`, '');
      await this.readUntil(() => this.#latest.get(`${prefix}end`)?.revision === revision);
    }
    const puts = [...this.#latest.values()].filter(({ type }) => type === 'put');
    t.deepEqual(Object.fromEntries(puts.map(({ key, value }) => [key, value])), await c.content());
  }
}

scenario(
  'C14: a watch does not start over if the primary fails while it is slowly listing the existing keys',
  { partitions: 4 },
  async (t, c) => {
    await putKeys(c, 6000);
    limitBuffers(c, 100_000);
    const stop = keepWriting(c, 6000, 20);
    const reader = new SlowReader(c, 5);
    await reader.readUntil(({ type }) => type === 'changes');
    c.kill([c.primary]);
    await reader.untilSynced();
    await stop();
    await reader.mustMatch(t);
    t.deepEqual(reader.resets, ['start']);
  },
);

scenario(
  "C14: a watch never delivers a key's initial value after a newer change of that key",
  { partitions: 4 },
  async (t, c) => {
    // With two primaries, their pages end at different keys.
    await handOver(c, c.backups[0]);
    await putKeys(c, 1500);
    const reader = new SlowReader(c, 1);
    await reader.readUntil(({ type }) => type === 'changes');
    await putKeys(c, 1500, 'new');
    await reader.untilSynced();
    await reader.mustMatch(t);
  },
);

scenario('C7: watches and subscriptions stay open while their consumers are busy', SINGLE, async (t, c) => {
  await putKeys(c, 100);
  const news = await c.client.subscribe({ channel: 'news' });
  await c.client.publish('news', 'unread');
  const reader = new SlowReader(c, 4000);
  await reader.untilSynced();
  t.deepEqual(reader.resets, ['start']);
  t.like((await news[Symbol.asyncIterator]().next()).value, { value: 'unread' });
});

scenario(
  'C14: a watch that falls behind while listing the existing keys retries with smaller pages',
  SINGLE,
  async (t, c) => {
    await putKeys(c, 1200);
    limitBuffers(c, 5000);
    const stop = keepWriting(c, 1200, 20);
    const reader = new SlowReader(c, 10);
    await reader.untilSynced();
    await stop();
    await reader.mustMatch(t);
    t.deepEqual([reader.resets, reader.warnings], [['start', 'lagged', 'lagged'], []]);
  },
);

scenario(
  'C14: a watch with strict reads that falls behind while listing keys retries with smaller pages',
  { ...SINGLE, partitions: 16 },
  async (t, c) => {
    await putKeys(c, 1200);
    limitBuffers(c, 40_000);
    const stop = keepWriting(c, 1200, 20);
    // With strict reads, a node does not merge its partitions.
    const reader = new SlowReader(c, 10, {}, { reads: 'strict' });
    const pageSizes: number[] = [];
    await reader.readUntil((update) => {
      if (update.type === 'reset') pageSizes.length = 0;
      if (update.type === 'changes' && update.events[0]?.cause === 'list') pageSizes.push(update.events.length);
      return update.type === 'synced';
    });
    await stop();
    await reader.mustMatch(t);
    t.is(Math.max(...pageSizes), [1000, 125, 16, 2][reader.resets.length - 1] as number);
  },
);

scenario(
  'C14: a watch fails to start with KV_LAGGING if keys change faster than its consumer reads them',
  SINGLE,
  async (t, c) => {
    await putKeys(c, 200);
    limitBuffers(c, 5000);
    const stop = keepWriting(c, 200, 20);
    const message = /^the watch of 'doc\/' could not start within \d+ ms: its keys change faster than it reads them/;
    await t.throwsAsync(new SlowReader(c, 50).untilSynced(), { code: 'KV_LAGGING', message });
    await stop();
  },
);

scenario(
  'C14: a running watch warns with KV_LAGGING if its consumer is too slow, and catches up later',
  SINGLE,
  async (t, c) => {
    await putKeys(c, 200);
    limitBuffers(c, 5000);
    const reader = new SlowReader(c, 50);
    await reader.untilSynced();
    const stop = keepWriting(c, 200, 20);
    await reader.readUntil(() => reader.resets.length === 7);
    t.deepEqual(reader.resets.slice(4), ['lagged', 'lagging', 'lagging']);
    t.deepEqual(reader.warnings, ['KV_LAGGING']);
    await stop();
    await reader.untilSynced();
    await reader.mustMatch(t);
  },
);

const SLOW_NETWORK: Setup = {
  ...SINGLE,
  network: { quality: { delayMs: 0.2, jitterMs: 0, bytesPerMs: 200, tears: 0 }, roomBytes: 2 ** 20, giveUpMs: 20_000 },
};

scenario(
  "the initial load of a mirror (a local copy of keys) is limited by the timeoutMs passed to mirror(), not by the client's request timeout",
  SLOW_NETWORK,
  async (t, c) => {
    await putKeys(c, 5000);
    const { client } = c.sim.addClient({ timeoutMs: 2000 });
    const { clock } = nodeOf(c.primary).context.ports;
    const startedAtMs = clock.monotonicMs();
    const error = (await t.throwsAsync(client.mirror(prefix, { timeoutMs: 1500 }))) as KeyvalError;
    t.deepEqual([error.code, Math.round((clock.monotonicMs() - startedAtMs) / 100)], ['KV_DEADLINE', 15]);
    t.is((await client.mirror(prefix)).size, 5000);
    t.true(clock.monotonicMs() - startedAtMs > 1500 + 2000);
  },
);

scenario(
  'the timeoutMs of a watch excludes the time that its consumer spends processing events',
  SINGLE,
  async (t, c) => {
    await putKeys(c, 2000);
    await t.notThrowsAsync(new SlowReader(c, 5, { timeoutMs: 500 }).untilSynced());
  },
);
