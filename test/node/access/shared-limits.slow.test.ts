/** In a simulated cluster, one user takes all that it can get of a limit, and another user must still be served. */
import type { Client } from '../../../src/client/client.ts';
import type { KeyvalError } from '../../../src/errors.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

const secret = Buffer.from('secret');
const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16)));

function setUsers(cluster: StoredCluster, names: readonly string[]): void {
  const users = names.map((name) => ({ name, passwordHash, read: [name], write: [name], lock: [name] }));
  for (const { node } of cluster.seats) node?.context.access.replace({ users });
}

function logIn(cluster: StoredCluster, user: string): Client {
  return cluster.sim.addClient({ user, password: 'password' }).client;
}

/** Repeats `call` until it fails. Returns the number of successful calls and the error code. */
async function exhaust(call: (index: number) => Promise<unknown>): Promise<[count: number, code: string]> {
  for (let index = 0; ; index += 1) {
    try {
      await call(index);
    } catch (error) {
      return [index, (error as KeyvalError).code];
    }
  }
}

scenario(
  "one user's locks cannot use up the memory for other users' locks, even after node restarts",
  { secret, memoryBytesMax: 4 * 2 ** 20 },
  async (t, cluster) => {
    setUsers(cluster, ['anna', 'ben']);
    const anna = logIn(cluster, 'anna');
    const hoard = (index: number): Promise<unknown> => anna.lock(`anna/${index}`.padEnd(20_000), { fetch: false });
    const [count, code] = await exhaust(hoard);
    t.is(code, 'KV_OUT_OF_MEMORY');
    for (const index of [0, 1, 2]) {
      const ben = logIn(cluster, 'ben');
      await t.notThrowsAsync(ben.lock(`ben/${index}`.padEnd(5000)));
      await t.throwsAsync(hoard(count + index), {
        code: 'KV_OUT_OF_MEMORY',
        message: /reserve for locks, or this user's share/,
      });
      await ben.close();
      cluster.kill([cluster.seats[index] as Seat]);
      cluster.sim.startNode(cluster.seats[index] as Seat);
      setUsers(cluster, ['anna', 'ben']);
      await cluster.until(() => cluster.seats.every(({ node }) => node?.isServing === true));
      await cluster.until(() => cluster.map.partitions[0]?.isr.length === 3);
      await cluster.sleep(3000);
    }
    for (const { node } of cluster.seats) {
      const attachments = node?.context.replicas[0]?.state.attachments;
      t.deepEqual(
        new Set([...(attachments ?? [])].map(({ slot }) => attachments?.user(slot))),
        new Set([node?.context.access.byName('anna').id]),
      );
    }
  },
);

for (const names of [['anna', 'ben'], ['anna']]) {
  const expected = names.length === 1 ? 8 : 7;
  const setup = { secret, nodes: 1, replicas: 1, connectionsMax: 8 };

  scenario(
    `one user may open ${expected} of a node's 8 client connections if the number of users is ${names.length}`,
    setup,
    async (t, cluster) => {
      setUsers(cluster, names);
      const [count] = await exhaust(() => logIn(cluster, 'anna').get('anna'));
      t.is(count, expected);
      if (names.length > 1) await t.notThrowsAsync(logIn(cluster, 'ben').get('ben'));
    },
  );

  scenario(
    `one user may run ${expected} of a node's 8 concurrent exports if the number of users is ${names.length}`,
    setup,
    async (t, cluster) => {
      setUsers(cluster, names);
      const startExport = (client: Client, prefix: string): Promise<unknown> =>
        client.exportPartition(0, { prefix, pageRows: 1 })[Symbol.asyncIterator]().next();
      const anna = logIn(cluster, 'anna');
      for (let index = 0; index < 10; index += 1) await anna.put(`anna/${index}`, 'value');
      const [count] = await exhaust(() => startExport(anna, 'anna'));
      t.is(count, expected);
      if (names.length > 1) await t.notThrowsAsync(startExport(logIn(cluster, 'ben'), 'ben'));
    },
  );
}
