import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { type Client, startNode } from '../../../src/index.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode, readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';
import { lineOf } from './reader.ts';

const file = new FileNode();
let kv: Client;
test.before(async () => {
  kv = await file.client();
});

test.serial('a mirror (a read-only local copy of keys) contains every acknowledged write after sync()', async (t) => {
  await kv.put('map/a', '1');
  await using mirror = await kv.mirror('map/');
  t.deepEqual([[...mirror], mirror.size, mirror.stale], [[['map/a', '1']], 1, false]);
  await Promise.all(
    Array.from({ length: 50 }, async (_, index) => {
      const revision = await kv.put(`map/${index}`, `${index}`);
      await mirror.sync({ timeoutMs: 60_000 });
      t.like(mirror.getEntry(`map/${index}`), { value: `${index}`, revision });
    }),
  );
  await kv.delete('map/a');
  await mirror.sync();
  t.deepEqual([mirror.has('map/a'), mirror.get('map/a'), [...mirror.values()].length], [false, undefined, 50]);
  await mirror.close();
  t.true(mirror.stale);
  await t.throwsAsync(mirror.sync(), { code: 'KV_CLOSED' });
});

test.serial("a mirror's change listener never sees a partly applied transaction", async (t) => {
  await using mirror = await kv.mirror('{pair}/');
  const seen = new Set<boolean>();
  mirror.on('change', () => seen.add(mirror.get('{pair}/a') === mirror.get('{pair}/b')));
  await Promise.all(Array.from({ length: 200 }, () => kv.atomic([{ incr: '{pair}/a' }, { incr: '{pair}/b' }])));
  await mirror.sync();
  t.deepEqual([[...seen], mirror.get('{pair}/a')], [[true], '200']);
});

test.serial('a mirror (a local copy of keys) does not confuse different keys that are not valid UTF-8', async (t) => {
  const keys = [Buffer.from('bin/\xfe', 'latin1'), Buffer.from('bin/\xff', 'latin1'), 'bin/\ufffd'];
  await using mirror = await kv.mirror('bin/');
  for (const key of keys) await kv.put(key, '1');
  await kv.delete(keys[0] as Buffer);
  await mirror.sync();
  t.deepEqual([...mirror.keys()].sort(), ['bin/\udcff', 'bin/\ufffd']);
});

test.serial(
  'a mirror (a local copy of keys) serves stale data in an outage, then drops keys that the node lost',
  async (t) => {
    const options = { port: await reservePort(), logLevel: 'silent', data: 'none', new: true } as const;
    const first = await startNode(options);
    await first.ready();
    await using client = await connect(first.address);
    await client.put('loss/a', '1');
    await using mirror = await client.mirror('loss/');
    const stale = once(mirror, 'stale');
    await first.close();
    await stale;
    t.deepEqual([[...mirror], mirror.stale], [[['loss/a', '1']], true]);
    await t.throwsAsync(mirror.sync({ timeoutMs: 50 }), { code: 'KV_DEADLINE' });
    const changed = once(mirror, 'change');
    await readyNode(t, options);
    t.deepEqual((await changed)[0].map(lineOf), ['reset loss/a']);
    t.deepEqual([mirror.size, mirror.stale], [0, false]);
  },
);

test.serial('a watch requires permission for its entire prefix and ends when the permission is revoked', async (t) => {
  const users = join(folderFor(t), 'users.json');
  const grant = (...list: Parameters<typeof usersText>[0]) => writeFileSync(users, usersText(list), { mode: 0o600 });
  grant({ name: 'anna', read: ['a/', 'b/'] }, { name: 'bob', read: ['a/'] });
  const { address } = await readyNode(t, { secret: 's', users });
  const login = { password: PASSWORD, connectTimeoutMs: 60_000, timeoutMs: 60_000 };
  await using anna = await connect(address, { ...login, user: 'anna' });
  await using bob = await connect(address, { ...login, user: 'bob' });
  await t.throwsAsync(anna.mirror('a'), { code: 'KV_FORBIDDEN', message: /'read' for 'a'/ });
  const [revoked, kept, removed] = await Promise.all([anna.mirror('a/'), anna.mirror('b/'), bob.mirror('a/')]);
  const errors = [revoked, removed].map(
    (mirror) => new Promise((resolve) => mirror.on('error', ({ code }) => resolve(code))),
  );
  grant({ name: 'anna', read: ['b/'] });
  t.deepEqual(await Promise.all(errors), ['KV_FORBIDDEN', 'KV_UNAUTHORIZED']);
  t.true(revoked.stale);
  await t.notThrowsAsync(kept.sync());
});

test.serial('a mirror can look up a key that is passed as bytes', async (t) => {
  const binary = Buffer.from('bytes/\xff', 'latin1');
  await Promise.all([kv.put(binary, 'binary'), kv.put('bytes/\ufffd', 'text')]);
  await using mirror = await kv.mirror('bytes/');
  const keys = [binary, 'bytes/\udcff', Buffer.from('bytes/\ufffd')];
  t.deepEqual(
    keys.map((key) => mirror.get(key)),
    ['binary', 'binary', 'text'],
  );
  t.deepEqual([mirror.has(binary), mirror.has(Buffer.from('bytes/'))], [true, false]);
  await t.throwsAsync(Reflect.apply(mirror.close, mirror, [{ timeoutMs: 1 }]), { code: 'KV_USAGE' });
  await t.throwsAsync(kv.mirror({ prefix: 'a' } as never), { message: /as in mirror\('cfg\/'\)/ });
});
