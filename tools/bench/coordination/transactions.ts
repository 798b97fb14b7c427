/**
 * Measures the speed of transactions with and without conflicts, and of barriers (which block each participant until
 * all have arrived). The clients in the conflict and barrier measurements use the default options.
 */
import type { Etcd3, IKeyValue } from 'etcd3';
import { type Client, connect } from '../../../src/client.ts';
import { EtcdCluster } from '../../etcd.ts';
import { runLoops } from '../../load.ts';
import { processCpuMs, untilIdle } from '../../proc.ts';
import { alternateAfterWarmUp } from '../sampling.ts';
import { byMeasure, type Comparison, type Figures, type Measurement } from '../store/comparison.ts';
import { KeyvalCluster } from '../store/systems.ts';
import type { Settings } from './coordination-bench.ts';

const LOOPS = 64;

interface Pair {
  readonly keys: readonly [string, string];
  /**
   * The number of transactions that have committed on this pair of keys. Each increments both keys, so both must have
   * this value.
   */
  count: number;
}

/** A system under test. Its methods that increment a pair of keys throw if the transaction does not commit. */
interface System {
  get(key: string): Promise<string | null>;
  put(key: string, value: string): Promise<unknown>;
  /**
   * Increments both keys of `pair` in one round trip, with a transaction that first checks that they have the expected
   * values.
   */
  checkAndWrite(pair: Pair): Promise<unknown>;
  /** Increments both keys in two round trips: reads them, and then writes them if they have not changed. */
  readModifyWrite(pair: Pair): Promise<unknown>;
}

/**
 * Compares the throughput of two-key transactions in keyval and etcd. Each concurrent request loop increments its own
 * pair of keys, so there is no contention.
 */
export async function compareTransactions(settings: Settings): Promise<Comparison[]> {
  const { folder, etcdFolder, port, rounds, roundMs } = settings;
  await using etcd = await EtcdCluster.start(etcdFolder);
  await using cluster = await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port });
  await using client = await cluster.connect();
  const comparisons: Comparison[] = [];
  const methods = [
    ['checkAndWrite', 'check and write two keys'],
    ['readModifyWrite', 'read, modify and write two keys'],
  ] as const;
  for (const [method, title] of methods) {
    const rate = (system: System) => async (): Promise<number> => {
      await untilIdle([...etcd.pids, ...cluster.pids]);
      return await measureRate(system, system[method], roundMs);
    };
    const rates = await alternateAfterWarmUp(rounds, {
      keyval: rate(keyvalSystem(client)),
      etcd: rate(etcdSystem(etcd.client)),
    });
    comparisons.push([`${title}, ${LOOPS} loops: per second`, rates.keyval, 'etcd', rates.etcd]);
  }
  return comparisons;
}

/** Returns the transactions per second. Throws unless every key has been incremented once per transaction. */
async function measureRate(system: System, increment: System['checkAndWrite'], durationMs: number): Promise<number> {
  const pairs = Array.from({ length: LOOPS }, (_, loop): Pair => ({ keys: [`{${loop}}/a`, `{${loop}}/b`], count: 0 }));
  await Promise.all(pairs.flatMap(({ keys }) => keys.map((key) => system.put(key, '0'))));
  const startMs = performance.now();
  const transactions = await runLoops({ loops: LOOPS, durationMs }, async (_, loop) => {
    const pair = pairs[loop] as Pair;
    await increment(pair);
    pair.count += 1;
  });
  const seconds = (performance.now() - startMs) / 1000;
  for (const { keys, count } of pairs) {
    const values = await Promise.all(keys.map(system.get));
    if (values.some((value) => value !== `${count}`)) {
      throw new Error(`the keys ${keys.join(' and ')} hold ${values.join(' and ')} after ${count} transactions`);
    }
  }
  return transactions / seconds;
}

function keyvalSystem(client: Client): System {
  return {
    get: (key) => client.get(key),
    put: (key, value) => client.put(key, value),
    checkAndWrite: ({ keys: [a, b], count }) =>
      client.atomic([
        { check: a, value: `${count}` },
        { check: b, value: `${count}` },
        { put: a, value: `${count + 1}` },
        { put: b, value: `${count + 1}` },
      ]),
    readModifyWrite: ({ keys }) =>
      client.transaction(async (tx) => {
        const values = await tx.getMany(keys);
        for (const [index, key] of keys.entries()) tx.put(key, `${Number(values[index]) + 1}`);
      }),
  };
}

function etcdSystem(client: Etcd3): System {
  const expectSuccess = ({ succeeded }: { succeeded: boolean }): void => {
    if (!succeeded) throw new Error('an etcd transaction failed its checks, although no other loop writes its keys');
  };
  return {
    get: (key) => client.get(key).string(),
    put: (key, value) => client.put(key).value(value).exec(),
    checkAndWrite: async ({ keys: [a, b], count }) => {
      const checks = client.if(a, 'Value', '==', `${count}`).and(b, 'Value', '==', `${count}`);
      const next = `${count + 1}`;
      expectSuccess(await checks.then(client.put(a).value(next), client.put(b).value(next)).commit());
    },
    // One request reads both keys. The etcd client's transaction helper, `stm`, would send one request per key.
    readModifyWrite: async ({ keys }) => {
      const reads = keys.map((key) => ({ request_range: { key: Buffer.from(key) } }));
      const { responses } = await client.kv.txn({ success: reads });
      const entries = responses.map(({ response_range }) => response_range.kvs[0] as IKeyValue);
      const reply = await client.kv.txn({
        compare: entries.map(({ key, mod_revision }) => ({ key, target: 'Mod', result: 'Equal', mod_revision })),
        success: entries.map(({ key, value }) => ({
          request_put: { key, value: Buffer.from(`${Number(value.toString()) + 1}`) },
        })),
      });
      expectSuccess(reply);
    },
  };
}

const CLIENTS = 8;
const RUNS_PER_COMMIT_MAX = 3;

/**
 * Starts a three-node cluster, calls the measuring function `round` repeatedly, and returns its results. The first call
 * is a warm-up, whose result is dropped.
 */
async function measureRounds(
  { folder, port, rounds }: Settings,
  round: (index: number, cluster: KeyvalCluster, clients: readonly Client[]) => Promise<Figures>,
): Promise<Measurement[]> {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port }));
  const clients: Client[] = [];
  while (clients.length < CLIENTS) clients.push(stack.use(await connect(cluster.endpoints)));
  const results: Figures[] = [];
  for (let index = 0; index <= rounds; index += 1) results.push(await round(index, cluster, clients));
  return byMeasure(results.slice(1));
}

export async function measureBursts(settings: Settings): Promise<Measurement[]> {
  const { burst } = settings;
  return await measureRounds(settings, async (round, cluster, clients) => {
    const figures: Figures = {};
    for (const count of [1, CLIENTS]) {
      await untilIdle(cluster.pids);
      const { runs, ms } = await runBurst(clients.slice(0, count), `{burst-${round}-${count}}`, burst);
      const title = `${burst} transactions on one pair of keys, ${count === 1 ? '1 client' : `${count} clients`}`;
      figures[`${title}: runs per commit`] = runs / burst;
      figures[`${title}: ms until all have committed`] = ms;
    }
    return figures;
  });
}

/** Runs `size` transactions on the same keys concurrently. Throws if an update is lost or retries are excessive. */
async function runBurst(clients: readonly Client[], tag: string, size: number): Promise<{ runs: number; ms: number }> {
  const keys = [`${tag}/a`, `${tag}/b`];
  let runs = 0;
  const increment = (_: unknown, index: number): Promise<void> =>
    (clients[index % clients.length] as Client).transaction(async (tx) => {
      runs += 1;
      const values = await tx.getMany(keys);
      for (const [at, key] of keys.entries()) tx.put(key, `${Number(values[at]) + 1}`);
    });
  const startMs = performance.now();
  await Promise.allSettled(Array.from({ length: size }, increment));
  const ms = performance.now() - startMs;
  const values = await (clients[0] as Client).getMany(keys);
  if (values.some((value) => value !== `${size}`) || runs > RUNS_PER_COMMIT_MAX * size) {
    const expected = `${size} commits in at most ${RUNS_PER_COMMIT_MAX * size} runs`;
    throw new Error(`expected ${expected}, but the keys hold ${values.join(' and ')} after ${runs} runs`);
  }
  return { runs, ms };
}

export async function measureBarriers(settings: Settings): Promise<Measurement[]> {
  const { participants } = settings;
  return await measureRounds(settings, async (round, cluster, clients) => {
    const figures: Figures = {};
    for (const count of [Math.ceil(participants / 8), participants]) {
      await untilIdle(cluster.pids);
      const [clientsBefore, nodesBeforeMs] = [process.cpuUsage(), processCpuMs(cluster.pids)];
      const startMs = performance.now();
      const wait = (_: unknown, index: number): Promise<void> =>
        (clients[index % CLIENTS] as Client).barrier(`barrier-${round}-${count}`, count).wait({ waitMs: 120_000 });
      await Promise.all(Array.from({ length: count }, wait));
      const { user, system } = process.cpuUsage(clientsBefore);
      const title = `a barrier of ${count} participants in ${CLIENTS} clients`;
      figures[`${title}: ms until all have passed`] = performance.now() - startMs;
      figures[`${title}: CPU ms of the clients`] = (user + system) / 1000;
      figures[`${title}: CPU ms of the nodes`] = processCpuMs(cluster.pids) - nodesBeforeMs;
    }
    return figures;
  });
}
