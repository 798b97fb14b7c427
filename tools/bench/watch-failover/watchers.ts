/** The child process of the failover benchmark. It runs all watchers on one client, and reports what they receive. */

import { type Client, connect } from '../../../src/client.ts';
import { answerQuestions } from '../../child.ts';
import { poll } from '../../until.ts';

const STARTING_MAX = 64;
const TIMEOUT_MS = 120_000;
/**
 * A watcher that cannot reconnect emits a `stale` event after 0.5 s. If it emits none for this long after a failover,
 * it must have reconnected.
 */
const QUIET_MS = 1000;

export type WatchersRequest =
  /** Starts one watcher per prefix. The child replies when all watchers have caught up with the existing keys. */
  | { readonly type: 'start'; readonly endpoints: readonly string[]; readonly prefixes: readonly string[] }
  /** Asks for a reply as soon as every watcher is up to date. The parent sends it once the failover has finished. */
  | { readonly type: 'recover' }
  /**
   * Asks the child process to reply with its failover statistics once every watcher is up to date and has received
   * exactly `count` events.
   */
  | { readonly type: 'receive'; readonly count: number };

export interface Recovery {
  /** The number of watchers that fell out of date (a `stale` update) and then caught up (a `synced` update). */
  readonly resynced: number;
  /**
   * The last time at which any watcher reported that it had caught up (`synced`). It is in milliseconds of
   * `process.hrtime`, a clock that all processes share.
   */
  readonly lastSyncedMs: number;
}

interface Watcher {
  readonly prefix: string;
  state: 'starting' | 'live' | 'stale';
  hasResynced: boolean;
  events: number;
}

const watchers: Watcher[] = [];
let lastSyncedMs = 0;
let failure: unknown = null;

async function follow(client: Client, watcher: Watcher, onStarted: () => void): Promise<void> {
  const { prefix } = watcher;
  for await (const update of client.watch({ prefix })) {
    if (update.type === 'stale') watcher.state = 'stale';
    else if (update.type === 'reset') {
      if (watcher.state !== 'starting') throw new Error(`the watch of ${prefix} was reset (${update.reason})`);
    } else if (update.type === 'changes') {
      for (const { key, value } of update.events) {
        if (value !== key) throw new Error(`the watch of ${prefix} received the wrong value ${value} for ${key}`);
        watcher.events += 1;
      }
    } else if (watcher.state === 'starting') {
      watcher.state = 'live';
      onStarted();
    } else {
      watcher.state = 'live';
      watcher.hasResynced = true;
      lastSyncedMs = Number(process.hrtime.bigint()) / 1e6;
    }
  }
}

async function start(endpoints: readonly string[], prefixes: readonly string[]): Promise<void> {
  const client = await connect([...endpoints], { timeoutMs: TIMEOUT_MS });
  const startNext = (): void => {
    const watcher = pending.next().value;
    if (watcher === undefined) return;
    follow(client, watcher, startNext).catch((error) => {
      failure ??= error;
    });
  };
  for (const prefix of prefixes) watchers.push({ prefix, state: 'starting', hasResynced: false, events: 0 });
  const pending = watchers.values();
  for (let count = 0; count < STARTING_MAX; count++) startNext();
  await untilAll('started', ({ state }) => state === 'live');
}

/** Waits until every watcher meets the condition. Throws if a watch has failed or the wait times out. */
async function untilAll(goal: string, condition: (watcher: Watcher) => boolean): Promise<void> {
  const findLate = (): Watcher[] => {
    if (failure !== null) throw failure;
    return watchers.filter((watcher) => !condition(watcher));
  };
  const late = await poll(findLate, ({ length }) => length === 0, { timeoutMs: TIMEOUT_MS });
  if (late.length > 0)
    throw new Error(`${late.length} watchers have not ${goal}, for example ${JSON.stringify(late[0])}`);
}

answerQuestions(async (request: WatchersRequest): Promise<Recovery> => {
  if (request.type === 'start') await start(request.endpoints, request.prefixes);
  else if (request.type === 'receive') {
    const { count } = request;
    await untilAll(`received ${count} events`, ({ state, events }) => state === 'live' && events === count);
  } else {
    const quietAtMs = performance.now() + QUIET_MS;
    await untilAll('recovered', (one) => one.state === 'live' && (one.hasResynced || performance.now() > quietAtMs));
  }
  return { resynced: watchers.filter(({ hasResynced }) => hasResynced).length, lastSyncedMs };
});
