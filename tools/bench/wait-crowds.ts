/**
 * Builds large sets of waiting lock requests ("crowds") in one partition, and small deadlocks that either involve them
 * or are unrelated. Used to test deadlock detection at scale, with real or simulated clients.
 */

import type { Client } from '../../src/client/client.ts';
import type { KeyvalError } from '../../src/errors.ts';
import { inBatches } from '../load.ts';

/**
 * The ways in which the waiting tasks of a deadlock detection test can depend on each other:
 * - `queue`: every task holds a lock of its own and waits for one hot lock.
 * - `locks`: the same, but there are many contended locks, with only two waiters each.
 * - `readers`: the same as `queue`, but the hot lock is held by readers, half as many as there are waiting writers.
 * - `chain`: every task waits for the lock of the previous one, so deadlock detection must consider every wait.
 */
export const crowdShapes = ['queue', 'locks', 'readers', 'chain'] as const;
export type CrowdShape = (typeof crowdShapes)[number];

/** The number of waiting lock requests per client. It is below the server's limit for one session. */
const WAITS_PER_CLIENT = 10_000;
/** The tasks that hold and wait for locks are started in batches of this size. */
const BATCH = 500;

export interface CrowdHost {
  connect(name: string): Promise<Client> | Client;
  /** Resolves when at least `count` lock requests are waiting in the cluster. */
  untilWaiting(count: number): Promise<void>;
}

/** A task that holds one lock and can be told to request another. */
export interface Holder {
  /**
   * Makes this task request the lock `key` while it holds its first lock, and then release both. Resolves with the
   * request's error, or with null if the lock was granted.
   */
  waitFor(key: string): Promise<KeyvalError | null>;
}

/** Returns a key in the one partition that holds all locks of this benchmark. */
export function crowdKey(name: string | number): string {
  return `{crowd}${name}`;
}

/** Starts a task that acquires the lock `key`, and resolves when the task holds it. */
export function hold(client: Client, key: string, mode: 'read' | 'exclusive' = 'exclusive'): Promise<Holder> {
  return new Promise((resolve, reject) => {
    const wanted = Promise.withResolvers<string>();
    // Calls in a lock's callback would retry after KV_DEADLOCK.
    const ended = client.flow(async () => {
      await using _held = await client.lock(key, { mode });
      resolve({
        waitFor: (other) => {
          wanted.resolve(other);
          return outcome;
        },
      });
      await using _wanted = await client.lock(await wanted.promise);
    });
    const outcome = ended.then(
      () => null,
      (error: KeyvalError) => error,
    );
    ended.catch(reject);
  });
}

export interface Crowd {
  /**
   * The task that holds the lock for which all waiting tasks are queued, directly or indirectly. If the waiters are
   * spread over many separate locks (the `locks` shape), it holds only the last of those locks.
   */
  readonly blocker: Holder;
  /**
   * The key of the lock that the last waiting task holds. That task waits for the `blocker` task, so `blocker` causes a
   * deadlock if it requests this key.
   */
  readonly lastKey: string;
  /** The errors with which the waiting lock requests have failed. */
  readonly errors: readonly KeyvalError[];
}

/** Creates `waits` waiting lock requests in one partition, without a deadlock. */
export async function formCrowd(host: CrowdHost, shape: CrowdShape, waits: number): Promise<Crowd> {
  const clients: Client[] = [];
  while (clients.length * WAITS_PER_CLIENT < waits) clients.push(await host.connect(`crowd ${clients.length}`));
  const clientOf = (index: number): Client => clients[index % clients.length] as Client;
  const wantedBy = (index: number): string => {
    if (shape === 'locks') return crowdKey(`hot ${index >>> 1}`);
    return crowdKey(shape === 'chain' && index > 0 ? index - 1 : 'hot');
  };
  const blockers = await inBatches(
    shape === 'locks' || shape === 'readers' ? Math.ceil(waits / 2) : 1,
    BATCH,
    (index) => hold(clientOf(index), wantedBy(2 * index), shape === 'readers' ? 'read' : 'exclusive'),
  );
  const flows = await inBatches(waits, BATCH, (index) => hold(clientOf(index), crowdKey(index)));
  const errors: KeyvalError[] = [];
  for (const [index, flow] of flows.entries()) {
    void flow.waitFor(wantedBy(index)).then((error) => error !== null && errors.push(error));
    if ((index + 1) % (4 * BATCH) === 0 || index >= waits - 2) await host.untilWaiting(index + 1);
  }
  return { blocker: blockers.at(-1) as Holder, lastKey: crowdKey(waits - 1), errors };
}

/** Deadlocks two tasks: each holds one of `keys` and requests the other. Resolves with the errors of the requests. */
export async function deadlockPair(client: Client, keys: readonly [string, string]): Promise<KeyvalError[]> {
  const [first, second] = await Promise.all([hold(client, keys[0]), hold(client, keys[1])]);
  const outcomes = await Promise.all([first.waitFor(keys[1]), second.waitFor(keys[0])]);
  return outcomes.filter((error) => error !== null);
}
