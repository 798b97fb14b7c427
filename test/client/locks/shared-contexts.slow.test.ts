/** L22: random requests take locks through libraries that run one request's callback in the async context of another. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { EventEmitter } from 'node:events';
import fastq from 'fastq';
import pg from 'pg';
import { Prng } from '../../../src/base/prng.ts';
import type { Client, Lock } from '../../../src/index.ts';
import { PostgresServer } from '../../../tools/postgres.ts';
import { needs } from '../../helpers/needs.ts';
import { readyNode } from '../../helpers/node.ts';
import { SEED } from '../../helpers/seed.ts';

const CALLERS = 64;
const KEYS = 16;

/** Calls `next` later, possibly in the async context of another caller. */
type Hop = (next: () => void) => void;

interface Counts {
  grants: number;
  overlaps: number;
  /** The calls that were made in the async context of a running callback for the same key. */
  exposed: number;
}

function createHops(pool: pg.Pool): Hop[] {
  const queue = fastq((next: () => void, done) => {
    next();
    setImmediate(done, null);
  }, 4);
  /** The first caller schedules the event for all who arrive until then. */
  const batched = (schedule: Hop): Hop => {
    const emitter = new EventEmitter().setMaxListeners(0);
    return (next) => {
      if (emitter.once('ready', next).listenerCount('ready') === 1) schedule(() => emitter.emit('ready'));
    };
  };
  return [
    (next) =>
      pool.query('SELECT 1', (error) => {
        if (error) throw error;
        next();
      }),
    (next) => queue.push(next),
    batched(setImmediate),
    batched((next) => setTimeout(next, 0)),
  ];
}

/**
 * Runs requests that each increment a random key under its lock. With `trustsContext`, a request re-enters the lock of
 * the callback in whose async context it runs.
 */
async function runRequests(kv: Client, url: string, trustsContext: boolean, requests: number): Promise<Counts> {
  // A connection retains the context in which it was opened, so the pool replaces them regularly.
  const pool = new pg.Pool({ connectionString: url, max: 4, maxUses: 1000 });
  const hops = createHops(pool);
  const random = new Prng(SEED);
  const pickHop = (): Hop => hops[random.below(hops.length)] as Hop;
  const counts: Counts = { grants: 0, overlaps: 0, exposed: 0 };
  const running = new Map<string, Lock>();
  const context = new AsyncLocalStorage<Lock>();
  const request = (key: string, before: Hop, inside: Hop): Promise<void> => {
    const body = async (lock: Lock): Promise<void> => {
      counts.grants += 1;
      if (running.has(key)) counts.overlaps += 1;
      running.set(key, lock);
      await context.run(lock, () => new Promise<void>(inside));
      await lock.put(String(Number(await lock.get()) + 1));
      running.delete(key);
    };
    return new Promise((resolve) =>
      before(() => {
        const inherited = running.get(key) === context.getStore() ? running.get(key) : undefined;
        if (inherited) counts.exposed += 1;
        resolve(kv.lock(key, { within: trustsContext ? inherited : undefined }, body));
      }),
    );
  };
  let started = 0;
  const call = async (): Promise<void> => {
    while (started++ < requests) await request(`lock/${random.below(KEYS)}`, pickHop(), pickHop());
  };
  await Promise.all(Array.from({ length: CALLERS }, call)).finally(() => pool.end());
  return counts;
}

needs('postgres')('no two callbacks of lock() overlap in 100,000 grants through pools and queues', async (t) => {
  t.timeout(300_000);
  await using postgres = await PostgresServer.create({ syncs: false });
  await using node = await readyNode(t, { partitions: 4 });
  await using kv = await node.client({ timeoutMs: 60_000, leaseMs: 60_000 });
  const counts = await runRequests(kv, postgres.url(), false, 100_000);
  t.like(counts, { grants: 100_000, overlaps: 0 });
  t.true(counts.exposed > 100);
  const entries = await Array.fromAsync(kv.scan({ prefix: 'lock/' }));
  t.is(
    entries.reduce((sum, { value }) => sum + Number(value), 0),
    100_000,
  );

  const control = await runRequests(kv, postgres.url(), true, 5000);
  t.log({ seed: SEED, counts, control });
  t.true(control.overlaps > 0);
});
