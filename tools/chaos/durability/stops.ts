/**
 * Stops all nodes with SIGTERM under load, in random order and with random gaps, and restarts them. In every second
 * round, the durable store is unavailable from shortly before the first signal until the last node has exited. Every
 * acknowledged write must survive.
 */

import { setTimeout } from 'node:timers/promises';
import { Prng } from '../../../src/base/prng.ts';
import type { ProcessCluster } from '../../cluster/cluster.ts';
import type { ClusterNode } from '../../cluster/cluster-node.ts';
import { TestStore } from '../../cluster/store.ts';
import { startLoops } from '../../load.ts';
import { until } from '../../until.ts';
import { checkPartitions } from '../one-partition.ts';
import {
  faultOf,
  isAnswered,
  lostOf,
  nowMs,
  PATIENT,
  read,
  type Values,
  type Write,
  writeRandomKey,
} from './crashes.ts';
import { type ClusterSetup, fill, keyOf, loadsOf, STOP_GRACE_MS, startStoredCluster, untilStored } from './filling.ts';

const KEYS = 2048;
const LOOPS = 16;
const PAUSE_MS_MAX = 40;
const FAILURE_MS_MAX = 60_000;
const LOAD_MS = 700;
/** The longest delay between stopping two nodes. Delays are log-uniform, so both very short and long ones occur. */
const GAP_MS_MAX = 3000;

export interface StopOptions extends ClusterSetup {
  readonly rounds: number;
  readonly seed: number;
  /** Whether the first node to go down gets SIGKILL instead of SIGTERM. The other two nodes still hold every write. */
  readonly killFirst: boolean;
}

export interface StopRound {
  readonly isOutage: boolean;
  readonly acknowledged: number;
  readonly lost: number;
  /** The exit codes of the nodes that received SIGTERM, in the order of the signals. */
  readonly exitCodes: readonly (number | null)[];
  /** The longest time from a signal to the exit of that node. */
  readonly slowestStopMs: number;
  readonly rescueFilesApplied: number;
  /** Whether the restarted nodes logged that the durable store held all writes of every partition. */
  readonly isKnownComplete: boolean;
  readonly faults: readonly string[];
}

/** Stops and restarts the whole cluster under load once per round, and calls `onRound` with each round's result. */
export async function stops(options: StopOptions, onRound?: (round: StopRound) => void): Promise<StopRound[]> {
  const random = new Prng(options.seed);
  await using store = await TestStore.prepare(options, { syncs: true });
  await using cluster = await startStoredCluster(store, options);
  let kv = await cluster.connect(PATIENT);
  checkPartitions(kv, options);
  await fill(kv, KEYS);
  const keys = Array.from({ length: KEYS }, (_, index) => keyOf(index));
  let before = await read(kv, keys);
  const rounds: StopRound[] = [];
  while (rounds.length < options.rounds) {
    const isOutage = rounds.length % 2 === 1;
    const writes: Write[] = [];
    const load = startLoops(LOOPS, async (_, loop) => {
      // A write that fails stays unacknowledged, so it may or may not take effect.
      await writeRandomKey(kv, keys, writes, { round: rounds.length, loop, loops: LOOPS }).catch(() =>
        setTimeout(LOAD_MS),
      );
      await setTimeout(Math.random() * PAUSE_MS_MAX);
    });
    await setTimeout(LOAD_MS);
    const endOutage = isOutage ? await store.startOutage(cluster) : null;
    if (isOutage && options.store === 'sqlite' && options.mode === 'through') await untilJournalsFail(cluster);
    const outageMs = nowMs();
    await setTimeout(LOAD_MS * (0.5 + random.float()));
    const ends = await stopAll(cluster, random, options.killFirst);
    await Promise.all([load.stop(), kv.close()]);
    await endOutage?.();

    await cluster.start();
    kv = await cluster.connect(PATIENT);
    const after = await read(kv, keys);
    const loads = await loadsOf(cluster, kv);
    const round = judgeRound({ isOutage, outageMs, before, writes, after, ends, loads });
    rounds.push(round);
    onRound?.(round);
    before = after;
    await untilStored(kv);
  }
  await kv.close();
  return rounds;
}

/** Returns the faults of all rounds, and a failure if they had no acknowledged write that could have been lost. */
export function stopFailures(rounds: readonly Pick<StopRound, 'acknowledged' | 'faults'>[]): string[] {
  const faults = rounds.flatMap((round) => round.faults);
  return rounds.some(({ acknowledged }) => acknowledged > 0) ? faults : [...faults, 'no write was acknowledged'];
}

/** The record of one stop and restart of the cluster, with the values of all keys before and after it. */
interface Recording {
  readonly isOutage: boolean;
  readonly outageMs: number;
  readonly before: Values;
  readonly writes: readonly Write[];
  readonly after: Values;
  readonly ends: Awaited<ReturnType<typeof stopAll>>;
  readonly loads: Awaited<ReturnType<typeof loadsOf>>;
}

function judgeRound({ isOutage, outageMs, before, writes, after, ends, loads }: Recording): StopRound {
  const exitCodes = ends.map(({ code }) => code);
  const faults = [faultOf(before, writes, after, Number.POSITIVE_INFINITY) ?? []].flat();
  if (exitCodes.some((code) => code !== 0 && code !== 1)) faults.push(`the exit codes were ${exitCodes}`);
  const hasUnstored = isOutage && writes.some((write) => write.calledMs > outageMs && isAnswered(write));
  if (hasUnstored && exitCodes.every((code) => code === 0))
    faults.push('every node exited with 0, although writes were acknowledged during the outage');
  return {
    isOutage,
    acknowledged: writes.filter(isAnswered).length,
    lost: lostOf(writes, after).length,
    exitCodes,
    slowestStopMs: Math.max(...ends.map(({ tookMs }) => tookMs)),
    rescueFilesApplied: new Set(loads.flatMap(({ rescueFiles }) => rescueFiles)).size,
    isKnownComplete: loads.every(({ loss }) => loss === 'none'),
    faults,
  };
}

async function stopAll(
  cluster: ProcessCluster,
  random: Prng,
  killFirst: boolean,
): Promise<{ readonly code: number | null; readonly tookMs: number }[]> {
  const remaining = [...cluster.nodes];
  const takeOne = (): ClusterNode => remaining.splice(random.below(remaining.length), 1)[0] as ClusterNode;
  if (killFirst) await takeOne().kill();
  const ends = [];
  while (remaining.length > 0) {
    const signalledMs = nowMs();
    const stopping = takeOne().stop(STOP_GRACE_MS);
    ends.push(stopping.then(({ code }) => ({ code, tookMs: nowMs() - signalledMs })));
    await setTimeout(GAP_MS_MAX ** random.float());
  }
  return Promise.all(ends);
}

/**
 * Waits until every node logs that writes to its durable store fail. The test causes the failure by locking the SQLite
 * tables. A node notices the lock only after a delay, because it writes to a journal file before it writes to SQLite
 * (rule S34 in docs/internals/store.md).
 */
async function untilJournalsFail(cluster: ProcessCluster): Promise<void> {
  await until(() => cluster.logged('store fails').length >= cluster.nodes.length, {
    goal: 'all stores with locked tables fail',
    timeoutMs: FAILURE_MS_MAX,
    intervalMs: 100,
  });
}
