/**
 * The chaos scenario for full disks. It runs in private mount and network namespaces, and fills only its own tmpfs
 * mounts.
 */
import { spawnSync } from 'node:child_process';
import { loopbackAddresses } from '../../cluster/addresses.ts';
import { buildEntry } from '../../cluster/checkout.ts';
import { STORE_MODES } from '../../cluster/store.ts';
import { configureNetwork } from '../../hosts/system.ts';
import { integer, oneOf, someOf, type Tool, usage } from '../../options.ts';
import { REQUIREMENTS } from '../../test/requirements.ts';
import { FAULTS, runTrial, type TrialOptions } from '../full-disk/trial.ts';
import type { Outcome } from '../report.ts';

/** Passes the path of the built node program to the process in the namespaces. */
const ENTRY_VARIABLE = 'CHAOS_FULL_DISK_ENTRY';
const PORT = 7000;

interface Options extends Pick<TrialOptions, 'fault' | 'seconds' | 'leaseMs'> {
  readonly storeModes: readonly TrialOptions['mode'][];
  readonly nodes: number;
}

export const fullDiskTool: Tool<Options> = {
  name: 'chaos -- full-disk',
  about:
    "Takes every block and inode of the nodes' disks under load, injects a fault halfway, frees the space and reads the SQLite files.",
  options: {
    storeModes: someOf('store modes to test side by side', STORE_MODES),
    seconds: integer('how long the disks stay full, in addition to the time for the fault', 300, 1, 3600),
    fault: oneOf(
      'kill the commander, restart all nodes, or kill the commander with no space reserved',
      FAULTS,
      'failover',
    ),
    leaseMs: integer('the lease of the locks', 10_000, 1000, 60_000),
    nodes: integer('nodes in each cluster', 3, 1, 3),
  },
};

export async function runFullDisk({ storeModes, nodes, ...trial }: Options): Promise<Outcome> {
  const { fault, seconds } = trial;
  if (nodes < 3 && fault !== 'restart')
    throw usage(`--fault ${fault} needs 3 nodes, got ${nodes}; use --fault restart`);
  const entry = process.env[ENTRY_VARIABLE] ?? process.exit(await rerunInNamespaces());
  configureNetwork(['link set lo up']);
  const results = await Promise.allSettled(
    storeModes.map((mode, index) =>
      runTrial({ ...trial, mode, entry, addresses: loopbackAddresses(nodes, PORT + index) }),
    ),
  );
  return {
    title: `full disks for ${seconds} s, --fault ${fault}`,
    text: results.flatMap((result) => (result.status === 'fulfilled' ? result.value : [])).join('\n'),
    failures: results.flatMap((result) => (result.status === 'rejected' ? `${result.reason}` : [])),
  };
}

/** Runs this command again in private namespaces, and returns its exit code. */
async function rerunInNamespaces(): Promise<number> {
  if (!REQUIREMENTS['user-namespaces'].isMet() || !REQUIREMENTS.ip.isMet())
    throw usage('the full-disk scenario needs Linux, user namespaces and ip');
  const command = process.argv.toSpliced(2, 0, 'full-disk');
  const env = { ...process.env, [ENTRY_VARIABLE]: await buildEntry() };
  return (
    spawnSync('unshare', ['--map-root-user', '--mount', '--net', ...command], { env, stdio: 'inherit' }).status ?? 1
  );
}
