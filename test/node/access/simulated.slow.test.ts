/** Users in the simulator: across the crash of a primary, and across a change of password. */
import test from 'ava';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import type { UsersDocument } from '../../../src/node/access/users-document.ts';
import { defaultSettings } from '../../../src/node/settings.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { clusterSettings } from '../../../src/testing/cluster/swarm.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { World } from '../../../src/testing/world/world.ts';

async function usersWith(password: string): Promise<UsersDocument> {
  const passwordHash = formatHash(await hashPassword(simCrypto, password, Buffer.alloc(16, password)));
  return { users: [{ name: 'anna', passwordHash, write: ['a/'], lock: ['a/'] }] };
}

for (const seed of [1, 2, 3]) {
  test.serial(
    `seed ${seed}: a user's lock survives a primary crash and is lost when the password changes`,
    async (t) => {
      const [before, after] = [await usersWith('old'), await usersWith('new')];
      const world = new World(seed, {});
      const fixed = {
        nodes: 3,
        partitions: 1,
        replicas: 3,
        memoryBytesMax: 0,
        secret: Buffer.from('s'),
        clusterMap: defaultSettings,
      };
      const cluster = new SimCluster(
        world,
        { ...clusterSettings(world.random('cluster')), ...fixed },
        {
          started: (_, node) => node.context.access.replace(before),
          ended: () => undefined,
          nodeError: (_, event) => t.fail(event),
        },
      );
      const settled = async <T>(call: Promise<T>): Promise<T> => {
        let isOver = false;
        void Promise.allSettled([call]).then(() => {
          isOver = true;
        });
        t.true(await world.run(60_000, () => isOver));
        return call;
      };
      cluster.startAll();
      await world.run(30_000, () => cluster.serving);
      const { client } = cluster.addClient({ user: 'anna', password: 'old' });
      const lock = await settled(client.lock('a/1', { mode: 'read' }));
      await settled(lock.convert('exclusive'));
      for (const seat of cluster.seats.filter(({ node }) => node?.context.primaries[0])) cluster.crashNode(seat, false);
      await world.run(20_000, () => false);
      await settled(client.put('a/1', 'x', { fence: lock }));
      await t.throwsAsync(settled(client.get('a/1')), { code: 'KV_FORBIDDEN' });

      const refusals = new Set<unknown>();
      client.on('status', ({ state, error }) => state === 'refused' && refusals.add(error?.code));
      for (const { node } of cluster.seats) node?.context.access.replace(after);
      await settled(cluster.addClient({ user: 'anna', password: 'new' }).client.lock('a/1', { waitMs: 30_000 }));
      t.false(lock.held);
      t.deepEqual([...refusals], ['KV_UNAUTHORIZED'], 'the outdated client does not use up its guesses');
      t.is(world.breach, null);
    },
  );
}
