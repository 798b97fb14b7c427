/**
 * `npm run full-cluster`: checks that a cluster at its memory limit recovers from restarts and lost nodes without
 * operator intervention.
 */
import { machineFacts, machineText } from '../figures.ts';
import { bytes, runTool, someOf, text, whole } from '../options.ts';
import { present, released } from '../upgrade/versions.ts';
import { recoverFullCluster, type Step } from './recovery.ts';

const MIB = 1024 * 1024;

await runTool(
  {
    name: 'full-cluster',
    about:
      'Fills three nodes to --max-memory, then restarts them one by one, kills all, replaces one and takes a backup. Reads every key after each step.',
    options: {
      stores: someOf('stores to test', ['sqlite', 'postgres'] as const),
      maxMemory: bytes('memory limit of each node', 256 * MIB, 16 * 1024 * MIB),
      filledBy: text('fill the cluster with the release at this commit, then upgrade it by a full restart', null),
      port: whole('the first port to try', 25_300, 1, 65_000),
    },
  },
  async ({ stores, maxMemory, filledBy, port }) => {
    await using release = filledBy === null ? null : await released(filledBy);
    console.log(machineText(machineFacts()));
    for (const store of stores) {
      console.log(`\n${store}, --max-memory ${maxMemory / MIB} MiB`);
      await recoverFullCluster({ store, maxMemory, port, filledBy: release ?? present, onStep: printStep });
    }
    return 0;
  },
);

function printStep({ name, seconds, keys, fullest, residentBytes }: Step): void {
  const memory = `${(100 * fullest).toFixed(1)} % of the limit, ${Math.round(residentBytes / MIB)} MiB resident`;
  console.log(`  ${name.padEnd(20)}${seconds.toFixed(1).padStart(6)} s; ${keys} keys read; fullest node ${memory}`);
}
