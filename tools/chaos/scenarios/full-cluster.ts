/**
 * The chaos scenario for a cluster at its memory limit, which must recover from restarts and lost nodes without operator
 * intervention. With `--eviction`, it checks that a cache accepts many times its memory limit, and that its resident
 * memory reaches a plateau. A failed check throws, because each step depends on the previous one.
 */

import { mebibytesText } from '../../../src/base/quantities.ts';
import { STORE_KINDS } from '../../cluster/store.ts';
import { bytes, flag, integer, someOf, type Tool, text } from '../../options.ts';
import { present, released } from '../../upgrade/versions.ts';
import { type EvictionOptions, overfillCache, type Round } from '../full-cluster/eviction.ts';
import { type RecoveryOptions, recoverFullCluster, type Step } from '../full-cluster/recovery.ts';
import { checkResidentMemory, ROUNDS_MIN } from '../full-cluster/resident-memory.ts';
import type { Outcome } from '../report.ts';

const MIB = 1024 * 1024;

interface Options extends Omit<EvictionOptions, 'onRound'> {
  readonly stores: readonly RecoveryOptions['store'][];
  readonly filledBy: string | null;
  readonly eviction: boolean;
}

export const fullClusterTool: Tool<Options> = {
  name: 'chaos -- full-cluster',
  about:
    'Fills three nodes to --max-memory, then restarts them one by one, kills all, replaces one and takes a backup. Reads every key after each step.',
  options: {
    stores: someOf('stores to test', STORE_KINDS),
    maxMemory: bytes('memory limit of each node', 256 * MIB, 16 * 1024 * MIB),
    filledBy: text('fill the cluster with the release at this commit, then upgrade it by a full restart', null),
    eviction: flag('instead, write keys with a TTL to nodes with --eviction ttl and no store, and check their memory'),
    rounds: integer('with --eviction, how many times to write the limit', 30, ROUNDS_MIN, 100),
    port: integer('the first port to try', 25_300, 1, 65_000),
  },
};

export async function runFullCluster(options: Options): Promise<Outcome> {
  const { stores, maxMemory, filledBy, eviction, rounds, port } = options;
  const title = `${eviction ? '--eviction ttl' : 'a full cluster'}, --max-memory ${maxMemory / MIB} MiB`;
  if (eviction) {
    const results = await overfillCache({ maxMemory, rounds, port, onRound: printRound });
    const resident = results.map(({ residentBytes }) => residentBytes);
    const { earlierBytes, lastBytes } = checkResidentMemory(resident, maxMemory);
    const text = `No write was rejected, and no lock or key without a TTL was lost.
Resident memory is flat: at most ${mebibytesText(lastBytes)} in the last third, and ${mebibytesText(earlierBytes)} before.`;
    return { title, text, failures: [] };
  }
  await using release = filledBy === null ? null : await released(filledBy);
  for (const store of stores) {
    console.log(`\n${store}`);
    await recoverFullCluster({ store, maxMemory, port, filledBy: release ?? present, onStep: printStep });
  }
  return { title, text: 'Every key was intact after every step.', failures: [] };
}

function printRound({ valueBytes, writes, seconds, fullest, peak, residentBytes, evictedKeys }: Round): void {
  const rate = `${Math.round(writes / seconds)}`.padStart(7);
  const used = `${(100 * fullest).toFixed(1)} % of the limit (peak ${(100 * peak).toFixed(1)} %)`;
  const resident = `${mebibytesText(residentBytes)} resident`;
  console.log(
    `  ${`${valueBytes}`.padStart(8)} B values ${rate} writes/s; ${used}, ${resident}; ${evictedKeys} evicted`,
  );
}

function printStep({ name, seconds, keys, fullest, residentBytes }: Step): void {
  const memory = `${(100 * fullest).toFixed(1)} % of the limit, ${mebibytesText(residentBytes)} resident`;
  console.log(`  ${name.padEnd(20)}${seconds.toFixed(1).padStart(6)} s; ${keys} keys read; fullest node ${memory}`);
}
