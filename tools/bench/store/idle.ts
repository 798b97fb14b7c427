/** Measures the CPU usage of idle three-node clusters. All clusters run at the same time. */
import { setTimeout as delay } from 'node:timers/promises';
import { EtcdCluster } from '../../etcd.ts';
import type { Comparison, Settings } from './comparison.ts';
import { threadsCpuMs } from './cpu-time.ts';
import { KeyvalCluster } from './systems.ts';

/** An idle round lasts this many normal rounds, so that it includes infrequent background work. */
const ROUND_FACTOR = 5;
/** The number of idle rounds to wait first, while the servers finish starting and Node.js compiles their code. */
const WARM_UP_ROUNDS = 3;

export async function compareIdleCpu({ folder, port, rounds, roundMs }: Settings): Promise<Comparison[]> {
  await using etcd = await EtcdCluster.start(folder);
  await using plain = await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port });
  await using stored = await KeyvalCluster.open({ nodes: 3, store: 'behind', folder, port });
  const idleMs = ROUND_FACTOR * roundMs;
  await delay(WARM_UP_ROUNDS * idleMs);
  const percents = async ({ pids }: { readonly pids: readonly number[] }): Promise<number[]> => {
    const all: number[] = [];
    while (all.length < rounds) {
      const [cpuMs, startMs] = [threadsCpuMs(pids), performance.now()];
      await delay(idleMs);
      all.push((100 * (threadsCpuMs(pids) - cpuMs)) / (performance.now() - startMs) / pids.length);
    }
    return all;
  };
  const [referenceFigures, withoutStore, withStore] = await Promise.all([
    percents(etcd),
    percents(plain),
    percents(stored),
  ]);
  return [
    { measure: 'idle node: % of a core', keyval: withoutStore, reference: 'etcd', referenceFigures },
    { measure: 'idle node with SQLite: % of a core', keyval: withStore, reference: 'etcd', referenceFigures },
  ];
}
