/**
 * Repeatedly kills all nodes under load and restarts them from the durable store. The writes before each crash and the
 * reads after it form one history, which must be linearizable. In write-behind mode, the nodes log the time up to which
 * the loaded data is complete, and writes acknowledged after that time are treated as unacknowledged.
 */

import { setTimeout } from 'node:timers/promises';
import type { StoreMerge } from '../../../src/base/merge-delay.ts';
import type { Client, ConnectOptions } from '../../../src/index.ts';
import { formatVerdict, judgeHistory } from '../../../src/testing/checkers/index.ts';
import type { ProcessCluster } from '../../cluster/cluster.ts';
import { TestStore } from '../../cluster/store.ts';
import { forEachItem, startLoops } from '../../load.ts';
import { until } from '../../until.ts';
import { checkPartitions } from '../one-partition.ts';
import {
  type ClusterSetup,
  FILL_LOOPS,
  fill,
  keyOf,
  loadsOf,
  STOP_GRACE_MS,
  startStoredCluster,
  untilStored,
  valueFor,
} from './filling.ts';

const LOOPS = 64;
/** The workload writes and checks at most this many of the preloaded keys. The remaining keys must not change. */
const WRITTEN_KEYS_MAX = 20_000;
/** The settings that `changesMerge` cycles through. In five rounds, each is in force at one kill. */
const MERGE_CYCLE: readonly StoreMerge[] = ['size', 1000, 'size', 0, 30_000];
const CHANGES_PER_ROUND = 3;
export const PATIENT: ConnectOptions = { timeoutMs: 120_000, connectTimeoutMs: 60_000 };

export interface CrashOptions extends ClusterSetup {
  readonly keys: number;
  readonly rounds: number;
  readonly seconds: number;
  /** True to change `store-merge` under load in every round. */
  readonly changesMerge?: boolean;
}

export interface Round {
  readonly answered: number;
  /** The number of acknowledged writes that were lost, and the age of the oldest of them at the time of the kill. */
  readonly lost: number;
  readonly oldestLostMs: number;
  /** The time from the start of the processes until every partition serves reads. */
  readonly startMs: number;
  /** True if the kill left a SQLite store with a change log (S38). */
  readonly hasLog: boolean;
  /** True if rows have reached the tables of a SQLite store since the previous kill. */
  readonly hasMerged: boolean;
}

export interface CrashReport {
  readonly rounds: readonly Round[];
  /** The number of rows that the durable store must hold at the end. The actual rows are read with SQL and compared. */
  readonly rows: number;
  readonly faults: readonly string[];
}

export interface Write {
  readonly key: string;
  /** The value, or null for a deletion. */
  readonly value: string | null;
  /**
   * When the write was sent (`calledMs`) and acknowledged (`answeredMs`), in fractional Unix milliseconds. `answeredMs`
   * is Infinity if the write was never acknowledged.
   */
  readonly calledMs: number;
  answeredMs: number;
}

export type Values = ReadonlyMap<string, string | null>;

export const nowMs = (): number => performance.timeOrigin + performance.now();

export async function crashes(options: CrashOptions): Promise<CrashReport> {
  await using store = await TestStore.prepare(options, { syncs: true });
  await using cluster = await startStoredCluster(store, options);
  let kv = await cluster.connect(PATIENT);
  checkPartitions(kv, options);
  await fill(kv, options.keys);
  const count = Math.min(options.keys, WRITTEN_KEYS_MAX);
  const keys = Array.from({ length: count }, (_, index) => keyOf(index * Math.floor(options.keys / count)));
  let before = await read(kv, keys);
  const rounds: Round[] = [];
  const faults: string[] = [];
  const digests = [store.digestOfTables(cluster)];
  while (rounds.length < options.rounds) {
    const { writes, killedMs } = await writeUntilKilled(kv, cluster, keys, options, rounds.length);
    const hasLog = store.hasChangeLog(cluster);
    digests.push(store.digestOfTables(cluster));
    const hasMerged = digests.at(-1) !== digests.at(-2);
    const startedMs = nowMs();
    await cluster.start();
    kv = await cluster.connect(PATIENT);
    const after = await read(kv, keys);
    const startMs = nowMs() - startedMs;
    const promisedMs = options.mode === 'through' ? Number.POSITIVE_INFINITY : await completeUntil(cluster, kv);
    const fault = faultOf(before, writes, after, promisedMs);
    if (fault !== null) faults.push(`round ${rounds.length + 1}: ${fault}`);
    const lost = lostOf(writes, after);
    const oldestLostMs = lost.reduce((oldest, { answeredMs }) => Math.max(oldest, killedMs - answeredMs), 0);
    rounds.push({
      answered: writes.filter(isAnswered).length,
      lost: lost.length,
      oldestLostMs,
      startMs,
      hasLog,
      hasMerged,
    });
    before = after;
  }
  await untilStored(kv);
  if (options.mergeBySize || options.changesMerge) {
    // With `size`, a stop leaves the log unmerged, and plain SQL would read outdated rows.
    await kv.admin().changeSettings({ storeMergeMs: 0 });
    await until(() => !store.hasChangeLog(cluster), {
      goal: 'the logs are merged',
      timeoutMs: STOP_GRACE_MS,
      intervalMs: 250,
    });
  }
  await kv.close();
  await cluster.stop(STOP_GRACE_MS);
  const expected = expectedRows(options.keys, before);
  for (const rows of await store.rows(cluster)) {
    const wrong = rows.filter((row) => !expected.has(row)).length;
    if (wrong > 0 || rows.length !== expected.size)
      faults.push(`a store has ${rows.length} rows of ${expected.size}, ${wrong} of them wrong`);
  }
  return { rounds, rows: expected.size, faults };
}

export async function read(kv: Client, keys: readonly string[]): Promise<Values> {
  const values = new Map<string, string | null>();
  await forEachItem(keys, FILL_LOOPS, async (key) => values.set(key, (await kv.get(key)) ?? null));
  return values;
}

/**
 * Puts or deletes a random key, and appends the write to `writes`. Each of the `loops` loops has its own keys, so the
 * writes of one key never overlap.
 */
export async function writeRandomKey(
  kv: Client,
  keys: readonly string[],
  writes: Write[],
  { round, loop, loops }: { readonly round: number; readonly loop: number; readonly loops: number },
): Promise<void> {
  const key = keys[Math.floor(Math.random() * Math.floor(keys.length / loops)) * loops + loop] as string;
  const value = Math.random() < 0.2 ? null : valueFor(`${round}-${writes.length}`);
  const write: Write = { key, value, calledMs: nowMs(), answeredMs: Number.POSITIVE_INFINITY };
  writes.push(write);
  await (value === null ? kv.delete(key) : kv.put(key, value));
  write.answeredMs = nowMs();
}

/** Writes for about `seconds`, counted from when the cluster acknowledges writes, and then kills all nodes. */
async function writeUntilKilled(
  kv: Client,
  cluster: ProcessCluster,
  keys: readonly string[],
  { seconds, changesMerge }: CrashOptions,
  round: number,
): Promise<{ writes: Write[]; killedMs: number }> {
  const writes: Write[] = [];
  const { promise: isServing, resolve: serves } = Promise.withResolvers<void>();
  const load = startLoops(LOOPS, async (_, loop) => {
    await writeRandomKey(kv, keys, writes, { round, loop, loops: LOOPS });
    if (writes.length > 4 * LOOPS) serves();
  });
  const runRound = async (): Promise<void> => {
    const changes = changesMerge ? CHANGES_PER_ROUND : 0;
    const pauseMs = (seconds * 1000 * (0.75 + Math.random() / 2)) / (changes + 1);
    await setTimeout(pauseMs);
    for (let change = round * changes; change < (round + 1) * changes; change += 1) {
      await kv.admin().changeSettings({ storeMergeMs: MERGE_CYCLE[change % MERGE_CYCLE.length] as StoreMerge });
      await setTimeout(pauseMs);
    }
  };
  await Promise.race([isServing.then(runRound), load.done]);
  const killedMs = nowMs();
  await cluster.kill();
  await kv.close();
  await load.stop().catch(() => undefined); // Closing the client has rejected the writes in flight.
  return { writes, killedMs };
}

async function completeUntil(cluster: ProcessCluster, kv: Client): Promise<number> {
  const times = (await loadsOf(cluster, kv)).map((line) => line.completeUntil);
  if (times.every((time) => time !== null)) return Math.min(...times);
  throw new Error('a node loaded a damaged or incomplete copy after a kill');
}

export function isAnswered({ answeredMs }: Write): boolean {
  return answeredMs < Number.POSITIVE_INFINITY;
}

/**
 * Checks that the writes before a crash and the values read after the restart are linearizable. Returns the violation,
 * or null. `promisedMs` is the time up to which the store guarantees durability: a write that was acknowledged at or
 * after that time may be lost.
 */
export function faultOf(before: Values, writes: readonly Write[], after: Values, promisedMs: number): string | null {
  const beganMs = writes[0]?.calledMs ?? 0;
  const stamp = (ms: number): number => Math.round((ms - beganMs) * 1e6);
  const lines: object[] = [
    { t: 'meta', fmt: 'kvh/1', init: Object.fromEntries([...before].filter(([, value]) => value !== null)) },
  ];
  for (const [id, { key: k, value: v, calledMs, answeredMs }] of writes.entries()) {
    lines.push({
      t: 'call',
      id,
      p: `${id}`,
      ts: stamp(calledMs),
      k,
      ...(v === null ? { f: 'del', a: {} } : { f: 'put', a: { v } }),
    });
    if (answeredMs < promisedMs) lines.push({ t: 'ret', id, ts: stamp(answeredMs), r: 'ok', o: {} });
  }
  const ts = stamp(nowMs());
  for (const [index, [k, v]] of [...after].entries()) {
    const id = writes.length + index;
    lines.push(
      { t: 'call', id, p: `${id}`, ts, f: 'get', k, a: {}, lvl: 'lin' },
      { t: 'ret', id, ts: ts + 1, r: 'ok', o: { v } },
    );
  }
  const verdict = judgeHistory(lines.map((line) => JSON.stringify(line)));
  return verdict.verdict === 'linearizable' ? null : formatVerdict(verdict);
}

/** Returns the lost writes: acknowledged writes that are newer than the value that their key has after the restart. */
export function lostOf(writes: readonly Write[], after: Values): Write[] {
  return [...Map.groupBy(writes, ({ key }) => key)].flatMap(([key, own]) => {
    return own.slice(own.findLastIndex(({ value }) => value === after.get(key)) + 1).filter(isAnswered);
  });
}

function expectedRows(keys: number, written: Values): Set<string> {
  const rows = new Set<string>();
  for (let index = 0; index < keys; index += 1) {
    const value = written.get(keyOf(index));
    if (value !== null) rows.add(`${keyOf(index)}|${value ?? valueFor(index)}`);
  }
  return rows;
}
