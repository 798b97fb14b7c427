/** An application whose keys share one partition of a sharded cluster, under adverse conditions. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import type { Fence } from '../../src/client/input/fence.ts';
import type { Client } from '../../src/index.ts';
import { bytesOfText } from '../../src/redis/reply.ts';
import type { Seat } from '../../src/testing/cluster/sim-cluster.ts';
import { Certificates } from '../../tools/certificates.ts';
import { RelayNetwork } from '../../tools/chaos/relay.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { RespClient } from '../../tools/resp-client.ts';
import { connect } from '../helpers/connect.ts';
import { readyNode } from '../helpers/node.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';
import { ROUND_TRIP_10_MS, setAside } from '../node/support/conditions.ts';
import { replicaVerdicts } from '../node/support/coordination.ts';
import { type StoredCluster, scenario } from '../node/support/stored-cluster.ts';
import { inTurn, pipelined, redisClient } from '../redis/support/clients.ts';
import { codesOf, SimGateway } from '../redis/support/simulated.ts';

const DATABASE = 'redis/{db1}/';
const SHARDED = { partitions: 4 };
const KEYS = Array.from({ length: 3000 }, (_, index) => `k${index}`);
const LARGE = 'x'.repeat(2 ** 20);
const SCRIPT = "EVAL return(redis.call('incrby',KEYS[1],redis.call('get',KEYS[2]))) 2 k1 k2";

/** Adds 1 to thousands of keys, and writes a value of 1 MiB, in one fenced transaction. */
function incrementAll(kv: Client, fence: Fence): Promise<void> {
  return kv.namespace(DATABASE).transaction(
    async (tx) => {
      const values = await tx.getMany(KEYS);
      for (const [index, key] of KEYS.entries()) tx.put(key, `${Number(values[index]) + 1}`);
      tx.put('large', LARGE);
    },
    { fence },
  );
}

/** Uses database 1 through both protocols. It must be empty before, and it is empty afterwards. */
async function runApplication(t: ExecutionContext, kv: Client, redis: RespClient): Promise<void> {
  t.deepEqual(await inTurn(redis, 'SELECT 1', 'DBSIZE', `MSET ${KEYS.join(' 1 ')} 1`), ['+OK', 0, '+OK']);
  const group = await kv.namespace(DATABASE).lock(['a', 'b']);
  await incrementAll(kv, group);
  await group.release();
  await t.throwsAsync(incrementAll(kv, group), { code: 'KV_FENCED' });
  t.deepEqual(new Set((await redis.call('MGET', ...KEYS)) as string[]), new Set(['2']));
  const replies = await pipelined(redis, 'MULTI', 'INCR k1', 'RENAME large moved', 'EXEC', SCRIPT);
  t.deepEqual(replies.slice(3), [[3, '+OK'], 5]);
  t.true((await kv.namespace(DATABASE).transaction((tx) => tx.get('moved'))) === LARGE);
  t.deepEqual(await inTurn(redis, 'DBSIZE', 'FLUSHDB', 'DBSIZE'), [KEYS.length + 1, '+OK', 0]);
}

/** Returns the error code, or the reply, of an MSET, a script and a MULTI block. */
async function tryWrites(redis: RespClient): Promise<unknown[]> {
  const replies = await inTurn(redis, 'MSET k1 1 k2 1', "EVAL redis.call('mset',KEYS[1],1,KEYS[2],1) 2 k3 k4");
  return codesOf([...replies, (await inTurn(redis, 'MULTI', 'SET k5 1', 'SET k6 1', 'EXEC')).at(-1)]);
}

/** Returns the nodes by their roles for database 1, and a Redis client of the third node. */
async function connectRedis(c: StoredCluster): Promise<{ primary: Seat; backup: Seat; redis: RespClient }> {
  const location = await c.client.locate(DATABASE);
  const primary = c.seats.find(({ address }) => address === location.primary) as Seat;
  const [backup, gateway] = c.seats.filter((seat) => seat !== primary) as [Seat, Seat];
  const redis = await new SimGateway(c, gateway).connect();
  await redis.call('SELECT', 1);
  return { primary, backup, redis };
}

scenario('the application works with a 10 ms round trip', { ...SHARDED, ...ROUND_TRIP_10_MS }, async (t, c) => {
  await runApplication(t, c.client, (await connectRedis(c)).redis);
});

for (const role of ['primary', 'backup'] as const) {
  scenario(`the application works while its ${role} becomes sick and is set aside`, SHARDED, async (t, c) => {
    const { redis, [role]: sick } = await connectRedis(c);
    const [heal] = await Promise.all([setAside(c, sick, 200), runApplication(t, c.client, redis)]);
    await runApplication(t, c.client, redis);
    heal();
    await c.until(() => c.map.partitions.every(({ isr }) => isr.length === 3));
    t.deepEqual(await replicaVerdicts(c), ['same']);
  });
}

scenario(
  'during an outage of 30 s, writes fail atomically, and the same clients work after it',
  SHARDED,
  async (t, c) => {
    const { primary, backup, redis } = await connectRedis(c);
    const group = await c.client.namespace(DATABASE).lock(['a', 'b']);
    await redis.call('SET', 'before', 1);
    for (const { process } of [primary, backup]) process?.pause();
    const outage = c.sleep(30_000);
    const failed = t.throwsAsync(incrementAll(c.client, group));
    await c.sleep(5000);
    // The MSET needs no read, so the gateway may send it before it notices the outage.
    const [mset, ...others] = await tryWrites(redis);
    t.regex(`${mset}`, /^-(AMBIGUOUS|CLUSTERDOWN)$/);
    t.deepEqual(others, ['-CLUSTERDOWN', '-CLUSTERDOWN']);
    t.deepEqual(codesOf(await inTurn(redis, 'FLUSHDB')), ['-CLUSTERDOWN']);
    await Promise.all([outage, failed]);
    for (const { process } of [primary, backup]) process?.resume();
    await c.served();
    await t.throwsAsync(incrementAll(c.client, group), { code: 'KV_FENCED' });
    if (mset === '-AMBIGUOUS') t.regex(`${await redis.call('DEL', 'k1', 'k2')}`, /^[02]$/);
    t.deepEqual(await inTurn(redis, 'KEYS *', 'DEL before'), [['before'], 1]);
    await runApplication(t, c.client, redis);
  },
);

scenario(
  'full nodes reject writes without effect, and still lock, delete and flush',
  { ...SHARDED, memoryBytesMax: 2 ** 24 },
  async (t, c) => {
    const { redis } = await connectRedis(c);
    const app = c.client.namespace(DATABASE);
    let count = 0;
    for (const bytes of [50_000, 1000, 1]) {
      for (let before = -1; count > before; await c.sleep(500)) {
        before = count;
        while ((await redis.call('SET', `f${count}`, 'x'.repeat(bytes))) === '+OK') count++;
      }
    }
    t.deepEqual(await tryWrites(redis), ['-OOM', '-OOM', '-OOM']);
    const fence = await app.lock(['a', 'b']);
    await t.throwsAsync(incrementAll(c.client, fence), { code: 'KV_OUT_OF_MEMORY' });
    await app.transaction((tx) => tx.delete('f0'), { fence });
    await fence.release();
    t.deepEqual(await inTurn(redis, 'DBSIZE', 'FLUSHDB'), [count - 1, '+OK']);
    await c.sleep(500);
    await runApplication(t, c.client, redis);
  },
);

test.serial('the application works over TLS as a user who may access only its database', async (t) => {
  using certificates = new Certificates();
  const users = join(certificates.folder, 'users.json');
  writeFileSync(users, usersText([{ name: 'app', read: [DATABASE], write: [DATABASE], lock: [DATABASE] }]));
  const { address } = await readyNode(t, { ...certificates.options, secret: 'secret', users });
  const tls = { ca: readFileSync(certificates.options.tlsCa) };
  await using kv = await connect(address, { tls, user: 'app', password: PASSWORD });
  const port = Number(address.split(':')[1]);
  using redis = new RespClient(connectTls({ host: '127.0.0.1', port, ...tls }));
  await redis.call('AUTH', 'app', bytesOfText(PASSWORD));
  // The last key is in the same partition, but outside the database.
  const keys = [...KEYS.map((key) => DATABASE + key), '{db1}'];
  await t.throwsAsync(kv.atomic(keys.map((put) => ({ put, value: '' }))), { code: 'KV_FORBIDDEN' });
  await runApplication(t, kv, redis);
});

test.serial(
  'the application works through a port mapping, although the advertised address is unreachable',
  async (t) => {
    const newAddress = async (): Promise<string> => `127.0.0.1:${await reservePort()}`;
    const [listen, advertise, mapped] = [await newAddress(), await newAddress(), await newAddress()];
    await readyNode(t, { listen, advertise });
    const mapping = await RelayNetwork.start([{ listen: mapped, target: listen }]);
    t.teardown(() => mapping.stop());
    await using kv = await connect(mapped);
    await runApplication(t, kv, await redisClient(t, mapped));
  },
);
