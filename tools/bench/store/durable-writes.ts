/** Compares puts on each durable store with those without a store, and synced puts with etcd and Redis. */
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import type { Client } from '../../../src/client.ts';
import { EtcdCluster } from '../../etcd.ts';
import { percentile } from '../../figures.ts';
import { measureLatencies, type Step } from '../../load.ts';
import { untilIdle } from '../../proc.ts';
import { RedisServer } from '../../redis.ts';
import { alternate, alternateAfterWarmUp } from '../sampling.ts';
import type { Comparison, Measurement } from './comparison.ts';
import { DataSet } from './data-set.ts';
import {
  type Cost,
  column,
  LOOPS,
  measureCost,
  measurePacedP99,
  onRandomKey,
  PACED_RATE,
  type WriteSettings,
} from './puts.ts';
import { fillEtcd, fillRedis, KeyvalCluster, type KeyvalOptions } from './systems.ts';

/** A load that starts no deferred merges needs only this share of the warm-up, or of a round. */
const SHORT = 0.15;
const RATE = `puts/s, ${LOOPS} loops`;

interface System {
  readonly put: Step;
  readonly pids: readonly number[];
  readonly warmUpMs: number;
  /** Resolves when the system has finished the background work that would slow down the next one. */
  settle(): Promise<void>;
}

type KeyvalSystem = System & { readonly client: Client };

async function openKeyval(
  stack: AsyncDisposableStack,
  { data, folder, port, warmUpMs }: WriteSettings,
  store: KeyvalOptions['store'],
  database: 'sqlite' | 'postgres' = 'sqlite',
): Promise<KeyvalSystem> {
  const cluster = stack.use(await KeyvalCluster.open({ nodes: 3, store, database, folder, port }));
  await cluster.fill(data);
  const client = stack.use(await cluster.connect());
  return {
    client,
    put: onRandomKey(data, (key, value) => client.put(key, value)),
    pids: cluster.pids,
    warmUpMs: store !== 'none' && database === 'sqlite' ? warmUpMs : SHORT * warmUpMs,
    settle: () => cluster.untilStored(),
  };
}

/** Starts the other systems. etcd holds only a tenth of the keys, because it takes long to fill. */
async function openOthers(
  stack: AsyncDisposableStack,
  { data, folder, warmUpMs }: WriteSettings,
): Promise<[System, System]> {
  const tenth = new DataSet(Math.floor(data.size / 10), folder);
  const etcd = stack.use(await EtcdCluster.start(folder));
  const redisArgs = ['--appendonly', 'yes', '--appendfsync', 'always', '--dir', mkdtempSync(join(folder, 'redis-'))];
  const redis = stack.use(await RedisServer.start(redisArgs));
  await fillEtcd(etcd, tenth);
  await fillRedis(redis, data);
  const systemOf = (pids: readonly number[], put: Step): System => ({
    put,
    pids,
    warmUpMs: SHORT * warmUpMs,
    settle: () => untilIdle(pids),
  });
  return [
    systemOf(
      etcd.pids,
      onRandomKey(tenth, (key, value) => etcd.client.put(key).value(value).exec()),
    ),
    systemOf(
      [redis.pid],
      onRandomKey(data, (key, value) => redis.client.set(key, value)),
    ),
  ];
}

function costOf({ put, pids, warmUpMs, settle }: System, { roundMs }: WriteSettings): () => Promise<Cost> {
  return () => measureCost(put, pids, warmUpMs, roundMs).finally(settle);
}

/** Compares the recommended configuration, SQLite in `behind` mode, with no store. */
export async function compareWriteBehind(settings: WriteSettings): Promise<(Comparison | Measurement)[]> {
  const { data, rounds, roundMs } = settings;
  await using stack = new AsyncDisposableStack();
  const [none, behind] = [await openKeyval(stack, settings, 'none'), await openKeyval(stack, settings, 'behind')];
  const compare = async (
    title: string,
    run: typeof alternate,
    measure: (system: KeyvalSystem) => Promise<number>,
  ): Promise<Comparison> => {
    const results = await run(rounds, { none: () => measure(none), behind: () => measure(behind) });
    return [`SQLite, behind: ${title}`, results.behind, 'no store', results.none];
  };
  const rateOf = async (step: Step): Promise<number> => (await measureCost(step, [], 0, SHORT * roundMs)).perSecond;
  const p99 = await compare(`p99 at ${PACED_RATE} puts/s, ms`, alternate, ({ put, warmUpMs, settle }) =>
    measurePacedP99(put, warmUpMs, roundMs).finally(settle),
  );
  const costs = await alternate(rounds, { none: costOf(none, settings), behind: costOf(behind, settings) });
  return [
    [`SQLite, behind: ${RATE}`, column(costs.behind, 'perSecond'), 'no store', column(costs.none, 'perSecond')],
    ['SQLite, behind: node CPU µs per put', column(costs.behind, 'micros'), 'no store', column(costs.none, 'micros')],
    p99,
    await compare('gets/s', alternateAfterWarmUp, ({ client }) => rateOf(onRandomKey(data, (key) => client.get(key)))),
    await compare('locks/s', alternateAfterWarmUp, ({ client }) =>
      rateOf(async (_, loop) => (await client.lock(`lock${loop}`)).release()),
    ),
    { measure: 'SQLite, behind: bytes written per put', figures: column(costs.behind, 'bytes') },
  ];
}

/** Compares SQLite in `through` mode with etcd and Redis, which also sync before they reply. */
export async function compareDurableWrites(settings: WriteSettings): Promise<(Comparison | Measurement)[]> {
  const { rounds, roundMs } = settings;
  await using stack = new AsyncDisposableStack();
  const [etcd, redis] = await openOthers(stack, settings);
  const keyval = await openKeyval(stack, settings, 'through');
  const costs = await alternate(rounds, {
    keyval: costOf(keyval, settings),
    etcd: costOf(etcd, settings),
    redis: costOf(redis, settings),
  });
  const medianOf = async ({ put, settle }: System): Promise<number> =>
    percentile(await measureLatencies({ loops: 1, durationMs: SHORT * roundMs }, put).finally(settle), 50);
  const medians = await alternateAfterWarmUp(rounds, { keyval: () => medianOf(keyval), etcd: () => medianOf(etcd) });
  const rates = column(costs.keyval, 'perSecond');
  return [
    ['SQLite, through: p50 of one loop, ms', medians.keyval, 'etcd', medians.etcd],
    [`SQLite, through: ${RATE}`, rates, 'etcd', column(costs.etcd, 'perSecond')],
    [`SQLite, through: ${RATE}`, rates, 'Redis, appendfsync always', column(costs.redis, 'perSecond')],
    { measure: 'SQLite, through: bytes written per put', figures: column(costs.keyval, 'bytes') },
  ];
}

export async function comparePostgres(settings: WriteSettings): Promise<Comparison[]> {
  await using stack = new AsyncDisposableStack();
  const costs = await alternate(settings.rounds, {
    none: costOf(await openKeyval(stack, settings, 'none'), settings),
    behind: costOf(await openKeyval(stack, settings, 'behind', 'postgres'), settings),
    through: costOf(await openKeyval(stack, settings, 'through', 'postgres'), settings),
  });
  return (['behind', 'through'] as const).map((mode) => [
    `PostgreSQL, ${mode}: ${RATE}`,
    column(costs[mode], 'perSecond'),
    'no store',
    column(costs.none, 'perSecond'),
  ]);
}
