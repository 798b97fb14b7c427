/** The exemption of two voters from disk losses, on a commander that never promotes a third voter. */
import test from 'ava';
import type { Seat, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { TwoVoters } from '../../../src/testing/cluster/two-voters.ts';
import { World } from '../../../src/testing/world/world.ts';

const ADDRESSES = ['n1', 'n2', 'n3'];

function clusterWith({ health = 'up', isImpaired = false } = {}) {
  const world = new World(1);
  const status = { voters: ['n1', 'n2'], learners: [] as string[] };
  const members = ADDRESSES.map((address) => ({
    address,
    health: address === 'n3' ? health : 'up',
    drainTo: null,
    absentMs: 0,
    healthSinceMs: 0,
  }));
  const seats = ADDRESSES.map((address) => ({
    address,
    process: { state: 'running' },
    disk: { isImpaired: address === 'n3' && isImpaired },
    node: {
      clusterMap: { members, settings: { replaceAfterMs: 60_000 } },
      controlStatus: () => status,
      context: { control: { isCommander: address === 'n1' }, ports: { clock: { unixMs: () => world.nowMs } } },
    },
  }));
  const twoVoters = new TwoVoters({ world, seats, roundTripMs: 1 } as unknown as SimCluster);
  twoVoters.watch();
  const spared = (): string[] => ADDRESSES.filter((address) => twoVoters.spares({ address } as Seat));
  return { world, status, spared };
}

test('the disks of two voters are spared for only a few seconds if a successor is available', async (t) => {
  const { world, spared } = clusterWith();
  await world.run(4000);
  t.deepEqual(spared(), ['n1', 'n2']);
  await world.run(2000);
  t.deepEqual(spared(), []);
});

test('the disks of two voters stay spared while the successor is down or has a faulty disk', async (t) => {
  for (const { world, spared } of [clusterWith({ health: 'down' }), clusterWith({ isImpaired: true })]) {
    await world.run(60_000);
    t.deepEqual(spared(), ['n1', 'n2']);
  }
});

test('the next replacement of a voter starts a new exemption', async (t) => {
  const { world, status, spared } = clusterWith();
  await world.run(6000);
  status.voters = ADDRESSES;
  await world.run(1000);
  t.deepEqual(spared(), []);
  status.voters = ['n1', 'n3'];
  await world.run(1000);
  t.deepEqual(spared(), ['n1', 'n3']);
});

test('the disks of two of three voters are spared only if a learner is about to replace the third', async (t) => {
  const { world, status, spared } = clusterWith({ health: 'down' });
  Object.assign(status, { voters: ADDRESSES, learners: ['n4'] });
  await world.run(7000);
  t.deepEqual(spared(), []);
  await world.run(2000);
  t.deepEqual(spared(), ['n1', 'n2']);
  status.learners = [];
  t.deepEqual(spared(), []);
});
