/**
 * Measures gets, puts and locks on three configurations of keyval, on etcd and on Redis, at full load and at fixed
 * rates. Every system has three servers and the same keys, and they take turns.
 */
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises';
import type { ChainableCommander, Redis } from 'ioredis';
import { EtcdCluster } from '../../etcd.ts';
import { digits, medianOf, ratiosOf, rounded, spreadOf, spreadText, table } from '../../figures.ts';
import { runLoops, type Step } from '../../load.ts';
import { RedisServer, Redlock } from '../../redis.ts';
import { alternate } from '../sampling.ts';
import { type FullCost, measureCycle } from './cycles.ts';
import { type Cost, column, costOf, measurePaced, onRandomKey, type PacedCost, type WriteSettings } from './puts.ts';
import { type Configuration, type FilledCluster, fillEtcd, fillRedis, openFilled, RECOMMENDED } from './systems.ts';

/** Enough calls in flight to saturate the systems across a round trip of 1 ms. */
const FULL_LOOPS = 256;
/** A system holds a rate if it completes this share of it. */
const HELD_SHARE = 0.9;
const TIMEOUT_MS = 60_000;
const WAIT_CONNECTIONS = 16;
const DEFAULT = 'keyval';
const BEHIND = '`behind`';
const LEGEND = `keyval has its default store, and like etcd syncs before the reply. \`behind\` syncs after it.
Redis: two asynchronous replicas, appendfsync everysec. redlock: three such primaries.
Redis, synced: appendfsync always, and WAIT for both replicas.
keyval's costs at fixed rates can miss merges that it defers beyond a round. The group steady counts those.
A lock includes its release, and keyval's runs an empty callback.
Full load is ${FULL_LOOPS} loops. Ratios divide the first row by the other.`;

interface System extends Partial<Record<'get' | 'put' | 'lock', Step>> {
  readonly pids: readonly number[];
  /** The cluster, if it has a change log. */
  readonly logged?: FilledCluster;
}

async function openKeyval(
  stack: AsyncDisposableStack,
  settings: WriteSettings,
  options: Configuration,
): Promise<System> {
  const filled = await openFilled(stack, settings, options);
  const { cluster, client, put } = filled;
  const get = onRandomKey(settings.data, (key) => client.get(key));
  const lock: Step = (index) => client.lock(`lock${index}`, async () => undefined);
  return { pids: cluster.pids, get, put, lock, ...(options.mergeBySize && { logged: filled }) };
}

/**
 * Starts and fills an etcd cluster. All locks share one lease, as in etcd's Go client. The `lock` of etcd3 would spend
 * a third write on a lease.
 */
async function openEtcd(stack: AsyncDisposableStack, { data, folder }: WriteSettings): Promise<System> {
  const etcd = stack.use(await EtcdCluster.start(folder));
  await fillEtcd(etcd, data);
  const { client, pids } = etcd;
  const { ID } = await client.leaseClient.leaseGrant({ TTL: 86_400 });
  const lock: Step = async (index) => {
    const key = `lock${index}`;
    const { succeeded } = await client.if(key, 'Create', '==', 0).then(client.put(key).lease(ID)).commit();
    if (!succeeded) throw new Error(`etcd did not grant ${key}`);
    await client.delete().key(key);
  };
  const get = onRandomKey(data, (key) => client.get(key).string());
  return { pids, lock, get, put: onRandomKey(data, (key, value) => client.put(key).value(value).exec()) };
}

async function openRedis(
  stack: AsyncDisposableStack,
  { data, folder }: WriteSettings,
): Promise<Record<string, System>> {
  const start = async (...args: string[]): Promise<RedisServer> =>
    stack.use(await RedisServer.start(['--appendonly', 'yes', '--dir', mkdtempSync(join(folder, 'redis-')), ...args]));
  const startReplicated = async (appendfsync: string): Promise<{ primary: RedisServer; pids: number[] }> => {
    const primary = await start('--appendfsync', appendfsync, '--repl-diskless-sync-delay', '0');
    const replica = ['--appendfsync', appendfsync, '--replicaof', '127.0.0.1', `${primary.port}`];
    const pids = [primary, await start(...replica), await start(...replica)].map(({ pid }) => pid);
    await fillRedis(primary, data);
    return { primary, pids };
  };
  const [plain, synced] = [await startReplicated('everysec'), await startReplicated('always')];
  const lockServers = [await start(), await start(), await start()];
  // Automatic pipelining sends one pipeline at a time, which would make a call wait for the previous round trip.
  const connect = ({ client }: RedisServer): Redis =>
    stack.adopt(client.duplicate({ enableAutoPipelining: false }), (copy) => copy.disconnect());
  const pipelined = (waits: boolean, add: (pipeline: ChainableCommander, key: string, value: string) => void): Step => {
    // WAIT blocks its connection, so the calls of one event-loop turn share a WAIT, and the next turn uses another one.
    const clients = Array.from({ length: waits ? WAIT_CONNECTIONS : 1 }, () =>
      connect((waits ? synced : plain).primary),
    );
    let batch: { readonly pipeline: ChainableCommander; readonly sent: Promise<void> } | null = null;
    let batches = 0;
    const send = async (pipeline: ChainableCommander): Promise<void> => {
      await nextTurn();
      batch = null;
      const replies = (await (waits ? pipeline.wait(2, TIMEOUT_MS) : pipeline).exec()) ?? [];
      for (const [error] of replies) if (error) throw error;
      if (waits && replies.at(-1)?.[1] !== 2) throw new Error('the Redis replicas did not acknowledge a write');
    };
    return onRandomKey(data, (key, value) => {
      const pipeline = batch?.pipeline ?? (clients[batches++ % clients.length] as Redis).pipeline();
      batch ??= { pipeline, sent: send(pipeline) };
      add(pipeline, key, value);
      return batch.sent;
    });
  };
  const put = (waits: boolean): Step => pipelined(waits, (pipeline, key, value) => pipeline.set(key, value));
  const locking = (clients: readonly Redis[]): System => {
    const redlock = new Redlock(clients);
    const lock: Step = async (index) => (await redlock.lock(`lock${index}`, TIMEOUT_MS)).unlock();
    return { pids: lockServers.map(({ pid }) => pid), lock };
  };
  return {
    Redis: { pids: plain.pids, get: pipelined(false, (pipeline, key) => pipeline.get(key)), put: put(false) },
    'Redis, synced': { pids: synced.pids, put: put(true) },
    redlock: locking(lockServers.map(connect)),
    'redlock, pipelined': locking(lockServers.map(({ client }) => client)),
  };
}

function costCells(rounds: readonly Cost[]): string[] {
  return [digits(medianOf(column(rounds, 'micros'))), rounded(medianOf(column(rounds, 'bytes')))];
}

function ratioCell<Name extends string>(
  all: Record<string, Record<Name, number>[]>,
  system: string,
  name: Name,
): string {
  if (system === DEFAULT) return '';
  return spreadText(spreadOf(ratiosOf(column(all[DEFAULT] ?? [], name), column(all[system] ?? [], name))));
}

/** Yields one Markdown table for each operation and load. */
export async function* compareSystems(settings: WriteSettings): AsyncGenerator<string> {
  const { rounds, rates, roundMs, warmUpMs } = settings;
  process.setMaxListeners(20); // Each server that is not keyval's has an exit listener.
  await using stack = new AsyncDisposableStack();
  const systems: Record<string, System> = {
    [DEFAULT]: await openKeyval(stack, settings, { store: 'through', mergeBySize: true }),
    [BEHIND]: await openKeyval(stack, settings, RECOMMENDED),
    'No store': await openKeyval(stack, settings, { store: 'none' }),
    etcd: await openEtcd(stack, settings),
    ...(await openRedis(stack, settings)),
  };
  yield LEGEND;
  for (const operation of settings.operations) {
    const inTurns = <R>(
      count: number,
      measure: (step: Step, system: System, name: string) => Promise<R>,
    ): Promise<Record<string, R[]>> => {
      const entries = Object.entries(systems).flatMap(([name, { [operation]: step, pids, logged }]) => {
        const system = operation === 'put' && logged ? { pids, logged } : { pids };
        return step ? [[name, () => measure(step, system, name)] as const] : [];
      });
      return alternate(count, Object.fromEntries(entries));
    };
    // In `behind` mode, the backups' stores start to write only some seconds after the load.
    const leadInMs = (name: string): number => (name === BEHIND && operation === 'put' ? warmUpMs : 0);
    const saturate = (count: number, durationMs: number): Promise<Record<string, FullCost[]>> =>
      inTurns(count, (step, { pids, logged }, name) =>
        logged
          ? measureCycle(logged, { ...settings, warmUpMs: leadInMs(name) }, FULL_LOOPS).finally(() =>
              logged.cluster.untilStored(),
            )
          : costOf(pids, () => runLoops({ loops: FULL_LOOPS, durationMs }, step)),
      );
    await saturate(1, warmUpMs / 2);
    const full = await saturate(rounds, roundMs);
    yield table(
      [`${operation}, full load`, 'Calls/s', 'CPU, µs', 'Disk bytes', 'Merge cycles', 'Rate ratio'],
      Object.entries(full).map(([name, costs]) => {
        const [rate, cycles] = [medianOf(column(costs, 'perSecond')), costs.filter((cost) => cost.cycles).length];
        return [name, rounded(rate), ...costCells(costs), `${cycles}`, ratioCell(full, name, 'perSecond')];
      }),
    );
    for (const rate of rates) {
      const paced = await inTurns<PacedCost>(rounds, async (step, { pids, logged }, name) => {
        const measure = (ms: number): Promise<PacedCost> => measurePaced(step, pids, rate, delay(ms));
        await measure(leadInMs(name));
        return await measure(logged ? Math.max(roundMs, warmUpMs) : roundMs);
      });
      yield table(
        [`${operation}, ${rounded(rate)}/s`, 'p50, ms', 'p99, ms', 'CPU, µs', 'Disk bytes', 'p50 ratio', 'CPU ratio'],
        Object.entries(paced).map(([name, costs]) => {
          const reached = medianOf(column(costs, 'perSecond'));
          if (reached < HELD_SHARE * rate) return [name, `only ${rounded(reached)}/s`, '', ...costCells(costs)];
          const latencies = [column(costs, 'p50'), column(costs, 'p99')].map((all) => digits(medianOf(all)));
          return [
            name,
            ...latencies,
            ...costCells(costs),
            ratioCell(paced, name, 'p50'),
            ratioCell(paced, name, 'micros'),
          ];
        }),
      );
    }
  }
}
