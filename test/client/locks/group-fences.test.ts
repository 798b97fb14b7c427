/** Tests on a simulated cluster that the nodes check every lock of a group that fences a write. */
import type { WriteOptions } from '../../../src/client/input/request-options.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { nodeOf, replicaVerdicts } from '../../node/support/coordination.ts';
import { scenario } from '../../node/support/stored-cluster.ts';

const KEYS = ['a', 'b', 'c'];
const FENCED = { code: 'KV_FENCED' };
const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16)));

scenario('L9: writes in flight are rejected if any lock of their group is broken', {}, async (t, c) => {
  const { client: kv, process } = c.sim.addClient({ timeoutMs: 20_000 });
  const writeAll = (options: WriteOptions): Promise<unknown>[] => [
    kv.put('a', 'x', options),
    kv.put('large', 'x'.repeat(100_000), options),
    kv.incr('count', 1, options),
    kv.expire('b', 1000, options),
    kv.delete('c', options),
    kv.atomic([{ incr: 'total' }], options),
  ];
  for (const broken of KEYS) {
    await using fence = await kv.lock(KEYS);
    await Promise.all(writeAll({ fence }));
    c.sim.network.cut(process.host, c.primary.host);
    const rejections = writeAll({ fence }).map((write) => t.throwsAsync(write, FENCED));
    await c.client.admin().breakLock(broken);
    c.sim.network.heal(process.host, c.primary.host);
    await Promise.all(rejections);
  }
  t.deepEqual(await kv.getMany(['count', 'total']), ['3', '3']);
  t.deepEqual(await replicaVerdicts(c), ['same']);
});

scenario('L9: a write that timed out has no effect if it arrives after a lock was released', {}, async (t, c) => {
  const { client: writer, process } = c.sim.addClient();
  await writer.put('a', 'old');
  const fence = await c.client.lock(KEYS);
  c.sim.network.cut(process.host, c.primary.host);
  await t.throwsAsync(writer.atomic([{ put: 'a', value: 'late' }], { fence, timeoutMs: 50 }), { code: 'KV_AMBIGUOUS' });
  await fence.locks[1]?.release({ confirm: true });
  c.sim.network.heal(process.host, c.primary.host);
  const { transactions } = nodeOf(c.primary).context;
  await c.until(() => transactions.committed + transactions.rejected > 0);
  t.is(await c.client.get('a'), 'old');
});

scenario('C20: a group may write the ephemeral keys of its own locks only', {}, async (t, c) => {
  const puts = KEYS.map((put) => ({ put, value: 'up', ephemeral: true }));
  const fence = await c.client.lock(KEYS);
  await c.client.atomic(puts, { fence });
  await t.throwsAsync(c.client.delete('a', { fence: await c.client.lock(['x', 'y']) }), FENCED);
  await fence.locks[1]?.release({ confirm: true });
  t.deepEqual(await c.client.getMany(KEYS), ['up', null, 'up']);
});

scenario('a user needs the permission for every lock of a fence', { secret: Buffer.from('secret') }, async (t, c) => {
  const users = [{ name: 'anna', passwordHash, write: ['a'], lock: ['a', 'c'] }];
  for (const { node } of c.seats) node?.context.access.replace({ users });
  const kv = c.sim.addClient({ user: 'anna', password: 'password' }).client;
  await kv.put('a', '', { fence: await c.client.lock(['a1', 'c1']) });
  await t.throwsAsync(kv.put('a', '', { fence: await c.client.lock(KEYS) }), { code: 'KV_FORBIDDEN' });
});

scenario('a fence of several locks has at most 65,535 bytes', {}, async (t, c) => {
  const put = async (...keys: string[]): Promise<bigint> => c.client.put('k', '', { fence: await c.client.lock(keys) });
  await put('a', 'a'.repeat(65_514));
  await t.throwsAsync(put('b', 'b'.repeat(65_515)), { code: 'KV_TOO_LARGE', message: /65536 bytes/ });
  await put('g');
});

scenario('the fence option has the key and token of the first lock of a group', {}, async (t, c) => {
  const fence = await c.client.namespace('shop/').lock(['b', 'a']);
  const options: WriteOptions = { fence };
  t.deepEqual([options.fence?.key, options.fence?.token], ['b', fence.locks[0]?.token]);
});
