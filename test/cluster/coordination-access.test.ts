/** Transactions, watches, ephemeral keys and messages on a simulated cluster with a restricted user. */
import type { Client } from '../../src/client/client.ts';
import { formatHash } from '../../src/node/access/hash-text.ts';
import { hashPassword } from '../../src/protocol/password-proofs.ts';
import { simCrypto } from '../../src/testing/world/sim-random.ts';
import { nodeOf, Recorder, synced } from '../node/support/coordination.ts';
import { type StoredCluster, scenario } from '../node/support/stored-cluster.ts';

const WITH_SECRET = { secret: Buffer.from('secret') };
const FORBIDDEN = { code: 'KV_FORBIDDEN' };
const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16, 1)));

function grant(c: StoredCluster, read: string[]): void {
  const users = [{ name: 'anna', passwordHash, read, write: ['own/', 'write/'], lock: ['own/', 'lock/'] }];
  for (const seat of c.seats) nodeOf(seat).context.access.replace({ users });
}

function logIn(c: StoredCluster): Client {
  grant(c, ['own/', 'read/']);
  return c.sim.addClient({ user: 'anna', password: 'password' }).client;
}

scenario(
  'C6: a transaction fails with KV_FORBIDDEN if the user lacks permission for any of its operations',
  WITH_SECRET,
  async (t, c) => {
    const anna = logIn(c);
    const allowed = { put: 'own/a', value: '1' };
    for (const forbidden of [
      { check: 'write/a', exists: false },
      { get: 'write/a' },
      { put: 'read/a', value: '1' },
      { delete: 'read/a' },
      { publish: 'read/a', value: '1' },
      { incr: 'read/a' },
      { incr: 'write/a' },
    ]) {
      await t.throwsAsync(anna.atomic([allowed, forbidden]), FORBIDDEN, JSON.stringify(forbidden));
      await t.throwsAsync(anna.atomic([forbidden, allowed]), FORBIDDEN, JSON.stringify(forbidden));
    }
    const { key, token } = await c.client.lock('read/lock');
    await t.throwsAsync(anna.atomic([allowed], { fence: { key, token } }), FORBIDDEN);
    await t.throwsAsync(anna.atomic([allowed, { delete: 'other/a' }]), { message: /'other\/a'; .* file$/ });
    await t.throwsAsync(anna.register('write/a', '1'), FORBIDDEN);
    await t.throwsAsync(anna.register('lock/a', '1'), FORBIDDEN);
    t.deepEqual(await c.content(), {});
    t.not(await c.client.tryLock('lock/a'), null);

    const fence = await anna.lock('lock/b');
    await anna.atomic([{ check: 'read/a', exists: false }, { put: 'write/a', value: '1' }, { incr: 'own/a' }], {
      fence,
    });
    await anna.register('own/service', 'up');
    t.deepEqual(await c.content(), { 'write/a': '1', 'own/a': '1', 'own/service': 'up' });
  },
);

scenario(
  'C13: a watch fails with KV_FORBIDDEN unless the user may read its entire prefix',
  WITH_SECRET,
  async (t, c) => {
    const anna = logIn(c);
    for (const range of [{ prefix: '' }, { prefix: 'own' }, { prefix: 'write/' }, { key: 'write/a' }])
      t.deepEqual(await new Recorder(c, anna, range).through('synced'), ['error KV_FORBIDDEN']);
    const [own, revoked] = [await synced(c, { prefix: 'own/' }, anna), await synced(c, { prefix: 'read/' }, anna)];
    grant(c, ['own/']);
    await c.client.atomic(['own/a', 'read/a'].map((put) => ({ put, value: '1' })));
    t.deepEqual(await revoked.through('error KV_FORBIDDEN'), ['error KV_FORBIDDEN']);
    t.deepEqual(await own.through('write own/a=1'), ['write own/a=1']);
  },
);

scenario(
  'C31: publishing needs write permission, and a subscription fails without read permission',
  WITH_SECRET,
  async (t, c) => {
    const anna = logIn(c);
    for (const range of [{ prefix: '' }, { prefix: 'own' }, { channel: 'write/a' }])
      await t.throwsAsync(anna.subscribe(range), FORBIDDEN);
    await t.throwsAsync(anna.publish('read/a', '1'), FORBIDDEN);
    await anna.publish('write/a', '1');
    const updates = (await anna.subscribe({ prefix: 'read/' }))[Symbol.asyncIterator]();
    await c.client.publish('read/a', 'allowed');
    t.like((await updates.next()).value, { value: 'allowed' });
    const revoked = t.throwsAsync(updates.next(), FORBIDDEN);
    await c.sleep(100);
    grant(c, ['own/']);
    await c.client.publish('read/a', 'secret');
    await revoked;
  },
);
