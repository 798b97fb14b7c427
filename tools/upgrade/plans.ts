/** The sequences of rolling restarts that `npm run upgrade` plays under load. */

import { globSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { PROTOCOL_VERSION, PROTOCOL_VERSION_OLDEST } from '../../src/protocol/limits.ts';
import type { ClusterNode } from '../cluster/cluster-node.ts';
import { TestStore } from '../cluster/store.ts';
import { until } from '../until.ts';
import type { Operator, Plan } from './rolling.ts';
import { StateDisk } from './state-disk.ts';
import { HOLD, present } from './versions.ts';

const MIB = 1024 * 1024;
/** This is less than the reserve that a node requires for its default store. */
const TOO_LITTLE_BYTES = 40 * MIB;

export const PLAN_NAMES = [
  'no-store',
  'sqlite',
  'postgres',
  'unsuitable-disks',
  'disk-fills-up',
  'default-to-none',
  'default-to-postgres',
] as const;

export const PLANS: Readonly<Record<(typeof PLAN_NAMES)[number], Plan>> = {
  'no-store': { from: 'released', endsDurable: true, play: rollBackAndUpgrade },
  sqlite: { from: 'released', store: 'sqlite', runsCommands: true, endsDurable: true, play: rollBackAndUpgrade },
  postgres: { from: 'released', store: 'postgres', endsDurable: true, play: rollBackAndUpgrade },
  'unsuitable-disks': { from: 'released', mounts: true, endsDurable: true, play: upgradeOnUnsuitableDisks },
  'disk-fills-up': {
    from: 'released',
    mounts: true,
    bulkBytes: 40 * MIB,
    endsDurable: true,
    play: upgradeWhileDiskFillsUp,
  },
  'default-to-none': { from: 'present', endsDurable: false, play: removeStore },
  'default-to-postgres': { from: 'present', endsDurable: true, play: moveToPostgres },
};

/** Upgrades with the hold, rolls back, and upgrades without it. */
async function rollBackAndUpgrade(operator: Operator): Promise<void> {
  await operator.restartAll(present, { env: HOLD });
  await operator.untilVersion(PROTOCOL_VERSION_OLDEST);
  await operator.until(
    'every node explains the hold',
    ({ store, notDurableBecause = '' }) => store?.mode !== 'through' && notDurableBecause.includes('--hold-version'),
  );
  await operator.restartAll(operator.released);
  await operator.restartAll(present);
  await operator.untilVersion(PROTOCOL_VERSION);
}

/** Upgrades with one state directory on a small disk and one on tmpfs, and then follows the advice in the status. */
async function upgradeOnUnsuitableDisks(operator: Operator): Promise<void> {
  const [small, volatile, third] = operator.nodes as [ClusterNode, ClusterNode, ClusterNode];
  const [disk, memory] = [diskFor(operator, small), diskFor(operator, volatile)];
  await operator.restart(small, present, { whileStopped: () => disk.mount('ext4', TOO_LITTLE_BYTES) });
  await operator.restart(volatile, present, { whileStopped: () => memory.mount('tmpfs') });
  await operator.restart(third, present);
  await operator.untilVersion(PROTOCOL_VERSION);
  await untilBlocked(operator, small, /free, but the store needs .*; enlarge the disk/);
  await untilBlocked(operator, volatile, /is on tmpfs; move it to a disk/);
  await operator.restart(volatile, present, { whileStopped: () => memory.unmount() });
  await untilBlocked(operator, small, /enlarge the disk/);
  disk.free();
}

/** Takes all free space of one disk while its node fills its store, and later frees it again. */
async function upgradeWhileDiskFillsUp(operator: Operator): Promise<void> {
  const [victim, ...others] = operator.nodes as [ClusterNode, ...ClusterNode[]];
  const disk = diskFor(operator, victim);
  await operator.restart(victim, present, { whileStopped: () => disk.mount('ext4') });
  const fillUp = async (): Promise<void> => {
    await until(() => storeBytes(victim) > 2 * MIB, { goal: 'the node fills its store', timeoutMs: 180_000 });
    disk.fill(0);
  };
  const upgrade = async (): Promise<void> => {
    for (const node of others) await operator.restart(node, present);
  };
  await Promise.all([fillUp(), upgrade()]);
  await untilBlocked(operator, victim, /has failed .*; free space on its disk or repair it, and restart that node/);
  disk.free();
  await operator.restart(victim, present);
}

async function removeStore(operator: Operator): Promise<void> {
  await operator.restartAll(present, { args: ['--store', 'none'] });
  await operator.until('no node uses a store', ({ store }) => store === undefined);
}

async function moveToPostgres(operator: Operator): Promise<void> {
  const postgres = operator.resources.use(await TestStore.prepare({ store: 'postgres', mode: 'through' }));
  await operator.restartAll(present, { args: ['--store', postgres.urlOf('')] });
  await operator.until('every node uses PostgreSQL', ({ store }) => store?.name.startsWith('postgres') === true);
}

function diskFor({ resources, options }: Operator, node: ClusterNode): StateDisk {
  return resources.use(new StateDisk(node.directory, 512 * MIB + 4 * options.bulkBytes));
}

/** Waits until no node uses a store or spends disk space on one, and the status of `blocker` gives the reason. */
function untilBlocked(operator: Operator, blocker: ClusterNode, reason: RegExp): Promise<void> {
  return operator.until(
    `no node uses a store because of ${blocker.address}`,
    ({ store, notDurableBecause = '' }, node) =>
      (store?.mode ?? 'off') === 'off' &&
      storeBytes(node) < MIB &&
      (node !== blocker || reason.test(notDurableBecause)),
  );
}

function storeBytes({ directory }: ClusterNode): number {
  const sizes = globSync(join(directory, 'keys.db*')).map(
    (path) => statSync(path, { throwIfNoEntry: false })?.size ?? 0,
  );
  return sizes.reduce((sum, size) => sum + size, 0);
}
