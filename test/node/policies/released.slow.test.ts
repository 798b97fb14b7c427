/** Tests policies with the client of the newest release, and a backup with records on its node. */
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { Client } from '../../../src/client.ts';
import { library, released } from '../../../tools/upgrade/versions.ts';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { keyval } from '../../helpers/processes.ts';
import { countOutcomes, savedValues } from './support.ts';

async function start(t: ExecutionContext): Promise<{ address: string; kv: Client; old: Client }> {
  t.timeout(120_000);
  const version = await released();
  t.teardown(() => version[Symbol.asyncDispose]());
  const node = await readyNode(t, { partitions: 32 });
  const [kv, old] = [await node.client(), await (await library(version)).connect(node.address, { timeoutMs: 60_000 })];
  t.teardown(() => Promise.all([kv.close(), old.close()]));
  return { address: node.address, kv, old };
}

test.serial('a released client obeys a quota, and reads the status', async (t) => {
  const { kv, old } = await start(t);
  await kv.admin().setPolicy('a/first/', { quotaBytes: 16 * 2 ** 20 });
  const puts = Array.from({ length: 2000 }, (_, at) => old.put(`a/first/${at}`, 'v'.repeat(16_000)));
  t.deepEqual(await countOutcomes(puts), { ok: 1043, KV_OUT_OF_MEMORY: 957 });
  t.like((await old.status()).nodes, [{ state: 'up', keys: 1043, memory: { state: 'ok', rejectedRequests: 0 } }]);
});

test.serial(
  'history=off of a released client stores an exemption, and that client lists the new settings',
  async (t) => {
    const { kv, old } = await start(t);
    await kv.admin().setPolicy('app/', { history: 3, quotaBytes: 2 ** 20, eviction: 'lru' });
    await old.admin().setPolicy('app/tokens/', { history: 'off' });
    t.like(await old.admin().policies(), [{ eviction: 'lru' }, { prefix: 'app/tokens/', history: 'off' }]);
    await old.put('app/tokens/a', 'secret');
    t.deepEqual(await savedValues(kv, 'app/tokens/a'), []);
  },
);

test.serial('an exemption and eviction fail with KV_VERSION on a released node and under a hold', async (t) => {
  t.timeout(120_000);
  await using version = await released();
  const old = await library(version);
  await using oldNode = await old.startNode({ port: 0, logLevel: 'silent', data: 'none', new: true, partitions: 1 });
  await oldNode.ready();
  const held = await readyNode(t, { partitions: 1, holdVersion: 9 });
  for (const [address, connectTo] of [
    [oldNode.address, connect],
    [held.address, connect],
    [held.address, old.connect],
  ] as const) {
    await using kv = await connectTo(address, { timeoutMs: 60_000 });
    const admin = kv.admin();
    for (const prefix of ['app/', 'app/tokens/']) await admin.setPolicy(prefix, { history: 3 });
    await t.throwsAsync(admin.setPolicy('app/tokens/', { history: 'off' }), { code: 'KV_VERSION' });
    if (connectTo === connect) {
      await t.throwsAsync(admin.setPolicy('app/', { quotaBytes: 2 ** 20, eviction: 'lru' }), { code: 'KV_VERSION' });
      await admin.setPolicy('app/tokens/', { history: 'inherit' });
    }
    await admin.setPolicy('app/', { history: 'off' });
    t.is((await admin.policies()).length, connectTo === connect ? 0 : 1);
  }
});

test.serial(
  'the writes of a released client are recorded, and a released node restores the records into 4 partitions',
  async (t) => {
    const { address, kv, old } = await start(t);
    const large = 'v'.repeat(2_000_000);
    await kv.admin().setPolicy('c/', { history: 10 });
    await old.put('c/k', '1');
    await old.incr('c/k');
    await old.atomic([{ put: 'c/k', value: '3' }]);
    await (await old.lock('c/k')).release({ value: '4' });
    await old.put('c/k', large);
    await old.delete('c/k');
    const expected = [null, '1', '2', '3', '4', large];
    t.deepEqual(await savedValues(kv, 'c/k'), expected);

    const backup = join(folderFor(t), 'backup');
    t.like(await keyval(t, address, ['backup', backup]), { code: 0 });
    await using version = await released();
    const options = { port: 0, logLevel: 'silent', data: 'none', new: true, partitions: 4 } as const;
    await using target = await (await library(version)).startNode(options);
    await target.ready();
    t.like(await keyval(t, target.address, ['restore', backup]), { code: 0 });
    await using restored = await target.client();
    t.deepEqual(await savedValues(restored, 'c/k'), expected);
  },
);
