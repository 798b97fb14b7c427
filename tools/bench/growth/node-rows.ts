/**
 * The cases ("rows") of the growth benchmark that run server code inside the measuring process: loading the users file,
 * and simulating cluster members.
 */
import { ok } from 'node:assert/strict';
import { systemClock } from '../../../src/io/process/clock.ts';
import { systemCrypto } from '../../../src/io/process/random.ts';
import { Access } from '../../../src/node/access/access.ts';
import { parseUsers, type UserEntry } from '../../../src/node/access/users-document.ts';
import { defaultSettings } from '../../../src/node/settings.ts';
import { SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import type { ClusterSettings } from '../../../src/testing/cluster/swarm.ts';
import { World } from '../../../src/testing/world/world.ts';
import { SimGossip } from '../../simulate/gossip/sim-gossip.ts';
import { keysOf, type Row } from './row.ts';

/** One run loads the file and then reloads it, which also compares the new permissions with the previous ones. */
function usersRow(about: string, size: number, usersOf: (count: number) => UserEntry[]): Row {
  const prepare: Row['prepare'] = async (count) => {
    const text = JSON.stringify({ users: usersOf(count) });
    return {
      run: async (peak) => {
        const access = new Access(Buffer.from('secret'), { crypto: systemCrypto, clock: systemClock });
        access.replace(parseUsers(text, 'users.json'));
        await peak();
        access.replace(parseUsers(text, 'users.json'));
      },
    };
  };
  return { about, size, inProcess: 'node', prepare };
}

const CLUSTER: Omit<ClusterSettings, 'nodes'> = {
  cluster: 'keyval',
  partitions: 64,
  replicas: 3,
  secret: null,
  memoryBytesMax: 0,
  connectionsMax: 1000,
  busyTurn: 4,
  timersLateMs: 1,
  diskStepMs: 0.5,
  isUpgraded: false,
  isCareful: false,
  expect: 0,
  clusterMap: defaultSettings,
  network: {
    quality: { delayMs: 0.2, jitterMs: 0.05, bytesPerMs: 100_000, tears: 0 },
    roomBytes: 2 ** 20,
    giveUpMs: 2000,
  },
};

export const nodeRows: Readonly<Record<string, Row>> = {
  users: usersRow('users, loaded and reloaded', 1000, (count) =>
    keysOf(count, 'app').map((prefix, index) => ({ name: `u${index}`, certificate: `u${index}`, write: [prefix] })),
  ),

  prefixes: usersRow('prefixes of a user, loaded and reloaded', 2000, (count) => [
    { name: 'app', certificate: 'app', read: keysOf(count, 'read').map((key) => `${key}/`) },
  ]),

  members: {
    about: 'cluster members, 5 idle seconds',
    size: 3,
    inProcess: 'member',
    prepare: async (nodes) => {
      const world = new World(1);
      const ignore = (): void => undefined;
      const cluster = new SimCluster(
        world,
        { ...CLUSTER, nodes },
        { started: ignore, ended: ignore, nodeError: ignore },
      );
      cluster.startAll();
      for (let second = 0; second < 5 || (second < 60 && !cluster.serving); second += 1) await world.run(1000);
      return {
        run: async (peak) => {
          await world.run(5000);
          await peak();
          ok(cluster.serving && world.breach === null, 'the simulated cluster does not serve');
        },
      };
    },
  },

  gossip: {
    about: 'gossip members, 20 seconds with one change',
    size: 20,
    inProcess: 'member',
    prepare: async (count) => {
      const sim = new SimGossip({ secret: 'secret' });
      const [writer] = await sim.grow(count);
      return {
        run: async (peak) => {
          writer?.gossip.set('key', Buffer.from(`${sim.world.nowMs}`));
          await sim.run(20_000);
          await peak();
          ok(sim.members.length === count);
        },
      };
    },
  },
};
