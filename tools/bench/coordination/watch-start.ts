/** Measures how the cost of starting a watch on 10 keys depends on the number of keys in the cluster. */

import type { Client } from '../../../src/client.ts';
import { percentile } from '../../figures.ts';
import { alternateAfterWarmUp, secondsFor } from '../sampling.ts';
import type { Comparison } from '../store/comparison.ts';
import { threadsCpuMs } from '../store/cpu-time.ts';
import { keyAt } from '../store/data-set.ts';
import { type FilledCluster, openLargeAndSmall } from '../store/systems.ts';
import type { Settings } from './settings.ts';

const PREFIX_KEYS = 10;
const STARTS_PER_ROUND = 200;

interface Cost {
  readonly medianMs: number;
  /** The CPU time of the client and all nodes per start. */
  readonly cpuMs: number;
}

export async function compareWatchStart(settings: Settings): Promise<Comparison[]> {
  const { rounds } = settings;
  await using stack = new AsyncDisposableStack();
  const [large, small] = await openLargeAndSmall(stack, settings);
  const starts = Math.min(STARTS_PER_ROUND, Math.floor(small.size / PREFIX_KEYS / (rounds + 1)));

  const round = ({ cluster, client, size }: FilledCluster): (() => Promise<Cost>) => {
    // No prefix is used twice, because a later watch would find its feeds already registered.
    const stride = PREFIX_KEYS * Math.floor(size / PREFIX_KEYS / (starts * (rounds + 1)));
    let used = 0;
    return async () => {
      const pids = [process.pid, ...cluster.pids];
      const cpuBeforeMs = threadsCpuMs(pids);
      const seconds: number[] = [];
      while (seconds.length < starts) {
        const prefix = keyAt(stride * used++).slice(0, -1);
        seconds.push(await secondsFor(() => startWatch(client, prefix)));
      }
      return { medianMs: 1000 * percentile(seconds, 50), cpuMs: (threadsCpuMs(pids) - cpuBeforeMs) / starts };
    };
  };
  const costs = await alternateAfterWarmUp(rounds, { large: round(large), small: round(small) });
  const row = (unit: string, field: keyof Cost): Comparison => ({
    measure: `start a watch on ${PREFIX_KEYS} of ${large.size.toLocaleString('en')} keys: ${unit}`,
    keyval: costs.large.map((cost) => cost[field]),
    reference: `${small.size.toLocaleString('en')} keys`,
    referenceFigures: costs.small.map((cost) => cost[field]),
  });
  return [row('p50, ms', 'medianMs'), row('CPU ms', 'cpuMs')];
}

/** Reads a new watch up to its first `synced` update, and closes it. */
async function startWatch(client: Client, prefix: string): Promise<void> {
  let count = 0;
  for await (const update of client.watch({ prefix })) {
    if (update.type === 'synced') break;
    if (update.type === 'changes') count += update.events.length;
  }
  if (count !== PREFIX_KEYS) throw new Error(`the watch of ${prefix} listed ${count} keys, expected ${PREFIX_KEYS}`);
}
