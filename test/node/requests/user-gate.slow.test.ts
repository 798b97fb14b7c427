/** Permission checks for each request, on three nodes of which two forward. Port 24150. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { RangeOptions } from '../../../src/index.ts';
import { RIGHTS, type Right } from '../../../src/node/access/user.ts';
import * as b from '../../helpers/bodies.ts';
import { connect } from '../../helpers/connect.ts';
import { keysOf } from '../../helpers/listing.ts';
import { LocalCluster } from '../../helpers/local-cluster.ts';
import { RawClient } from '../../helpers/raw-client.ts';
import { codeIn, nextMessageId, RawSession, revisionIn, type SessionWrite } from '../../helpers/raw-session.ts';
import { PASSWORD, rawUser, userHello, userProof, usersText } from '../../helpers/users.ts';

const folder = mkdtempSync(join(tmpdir(), 'keyval-users-'));
const users = join(folder, 'users.json');
const ALL = { read: [''], write: [''], lock: [''], admin: [''] };
writeFileSync(
  users,
  usersText([
    ...RIGHTS.map((right) => ({ name: `no-${right}`, ...ALL, [right]: ['own/'] })),
    { name: 'tenant', read: ['own/'], write: ['own/'], lock: ['own/'] },
    { name: 'guest' },
  ]),
);
const cluster = await LocalCluster.on(24_150, {
  secret: 's',
  users,
  partitions: 1,
  deadlockPeriodMs: 100,
  deadlockAfterMs: 50,
});
const { addresses } = cluster;
const root = await connect(addresses, { secret: 's', renewal: 'main', name: 'root' });

test.after.always(async () => {
  await root.close();
  await cluster.close();
  rmSync(folder, { recursive: true });
});

async function as(
  t: ExecutionContext,
  name: string,
  address = addresses[0] as string,
  owner?: Buffer,
): Promise<RawClient> {
  const client = await rawUser(address, name, owner);
  t.teardown(() => client.destroy());
  return client;
}

async function answer(client: RawClient, opcode: string, body?: Uint8Array): Promise<string> {
  return codeIn(await client.request(opcode, nextMessageId(), body));
}

const write = (parts: Partial<SessionWrite> = {}): Buffer =>
  b.write({ attachment: 1n, sequence: 1, key: 'k', ...parts });
const clus = (command: string, fields: object = {}): Buffer => Buffer.from(JSON.stringify({ command, ...fields }));
const hash = (kind: number, key: string): Buffer =>
  Buffer.concat([b.u32(1000), b.u8(kind), b.u16(0), b.u64(0n), b.bytes16(Buffer.from(key))]);

const needs: readonly (readonly [what: string, body: Buffer, ...rights: Right[]])[] = [
  ['GETK', b.getk('k'), 'read'],
  ['RNGE', b.range({ partitions: [0], prefix: 'own' }), 'read'],
  ['RNGE below the prefix', b.range({ partitions: [0], prefix: 'own/' })],
  ['RNGE whose bound completes the prefix', b.range({ partitions: [0], prefix: 'own', from: '/' }), 'read'],
  ['RNGE without a prefix', b.range({ partitions: [0], from: 'own/' }), 'read'],
  ['XPRT', Buffer.concat([b.u32(1000), b.u8(0), b.u16(0), b.u32(0), b.u32(0), b.u16(0)]), 'read'],
  ['HASH of a key', hash(0, 'k'), 'read'],
  ['HASH of a partition', hash(1, ''), 'read'],
  ['PUTK', write(), 'write'],
  ['PUTK uploaded', write({ flags: b.UPLOADED, payload: b.uploadReference(1, 1) }), 'write'],
  ['PUTK under its own lock', write({ flags: b.FENCED, payload: b.fence(1n) }), 'write', 'lock'],
  ['PUTK under another lock', write({ key: 'own/k', flags: b.FENCED, payload: b.fence(1n, 'k') }), 'lock'],
  ['CASK', write({ flags: b.IF_REVISION }), 'write'],
  ['DELK', write(), 'write'],
  ['TTLK', write(), 'write'],
  ['INCR', write({ payload: b.i64(0n) }), 'read', 'write'],
  ['LCKK', write(), 'lock'],
  ['LCKK with the value', write({ flags: b.FETCH }), 'lock'],
  ['ULKK', write()],
  ['ULKK that stores', write({ flags: b.STORE }), 'write'],
  ['VINE get', Buffer.from('\x01\0\x01k{}'), 'read'],
  ['VINE set', Buffer.from('\x02\0\x01k{"value":null}'), 'write'],
  ['VINE changes of a key', Buffer.from('\x03\0\x01k{}'), 'read'],
  ['VINE changes', Buffer.from('\x03\0\0{}')],
  ['STAT', b.u8(0)],
  ['STAT of connections', b.u8(1), 'admin'],
  ['CLUS status', clus('status')],
  ['CLUS break-lock', clus('break-lock', { name: { key: 'k' }, tokens: ['1'] }), 'admin'],
  ['CLUS break-lock below the prefix', clus('break-lock', { name: { key: 'own/k' }, tokens: ['1'] })],
  ['CLUS transfer', clus('transfer', { partition: 9 }), 'admin'],
  ['CLUS settings', clus('settings', { replicas: 0 }), 'admin'],
  ['CLUS remove', clus('remove', { address: 'none:1' }), 'admin'],
  ['CLUS load', clus('load', { acceptsLoss: false }), 'admin'],
  ['CLUS reform', clus('reform', { isTrial: true }), 'admin'],
];

for (const right of RIGHTS) {
  test.serial(
    `a user without the ${right} permission is denied exactly the requests that need it, also in a batch`,
    async (t) => {
      for (const address of addresses) {
        const client = await as(t, `no-${right}`, address);
        for (const [what, body, ...rights] of needs) {
          const opcode = what.slice(0, 4);
          client.send('BTCH', 1, b.frame(opcode, 2, body));
          for (const code of [codeIn(await client.reply(2)), await answer(client, opcode, body)])
            t.is(code === 'KV_FORBIDDEN', rights.includes(right), `${what}: ${code}`);
        }
      }
    },
  );
}

test.serial('a range read is allowed only if the user may read every possible key in the range', async (t) => {
  await root.put('own/range/1', 'v');
  await using kv = await connect(addresses, { password: PASSWORD, user: 'tenant' });
  const list = (options: RangeOptions): Promise<string[]> => keysOf(kv.range(options));
  t.deepEqual(await list({ prefix: 'own/range/' }), ['own/range/1']);
  t.deepEqual(await list({ from: 'own/range/0', to: 'own/range/9' }), ['own/range/1']);
  await t.throwsAsync(list({ from: 'own/range/' }), { code: 'KV_FORBIDDEN' });
  await t.throwsAsync(list({ from: 'own/', to: 'own0' }), { code: 'KV_FORBIDDEN' });
});

test.serial('a user can list and inspect only the locks under its prefix', async (t) => {
  const client = await as(t, 'tenant');
  const survey = { from: { partition: 0, slot: 0 }, limit: 10 };
  t.is(await answer(client, 'CLUS', clus('locks', survey)), 'KV_FORBIDDEN');
  t.is(await answer(client, 'CLUS', clus('lock', { name: { key: 'k' } })), 'KV_FORBIDDEN');
  t.is(await answer(client, 'CLUS', clus('locks', { ...survey, prefix: { key: 'own/' } })), 'CLUD');
});

test.serial(
  "when a user lacks permission for one row of a bulk load or for a large put, that user's permitted writes still succeed",
  async (t) => {
    const options = { password: PASSWORD, timeoutMs: 30_000, connectTimeoutMs: 30_000 };
    await using kv = await connect(addresses, { ...options, user: 'tenant' });
    const loaded = await kv.load('{"key":"own/row","value":"1"}\n{"key":"row","value":"2"}');
    t.like(loaded, { rows: 1, failures: [{ line: 2, code: 'KV_FORBIDDEN' }] });
    t.like(await kv.load('{"key":"row","value":"2"}\n'.repeat(100)), { rows: 0, failed: 100 });
    t.deepEqual(await root.getMany(['own/row', 'row']), ['1', null]);
    const large = 'x'.repeat(200_000);
    for (let count = 0; count < 6; count += 1) await t.throwsAsync(kv.put('large', large), { code: 'KV_FORBIDDEN' });
    await kv.put('own/large', large);
    await using guest = await connect(addresses, { ...options, user: 'guest' });
    await t.throwsAsync(guest.put('large', large), {
      code: 'KV_FORBIDDEN',
      message: /does not have the permission .write. for any key/,
    });
  },
);

test.serial('a user cannot use the session of another user, even with its ID', async (t) => {
  const session = new RawSession(await as(t, 'tenant'), 1);
  const key = 'own/held';
  const revision = revisionIn(await session.write('LCKK', { key }));
  const release = await session.body({ key, revision });
  const listed = /"session":"(\w+)"/.exec(
    (
      await Promise.all(
        addresses.map(
          async (address) =>
            (
              await (await as(t, 'tenant', address)).request('CLUS', 1, clus('lock', { name: { key } }))
            ).body,
        ),
      )
    ).join(),
  );
  for (const id of [session.id, Buffer.from(listed?.[1] as string, 'hex')]) {
    for (const address of addresses) {
      const thief = await as(t, 'no-admin', address, id.subarray(0, 8));
      t.is(await answer(thief, 'ULKK', release), 'KV_NO_SESSION');
      await answer(thief, 'CLOS', b.keep(id, [0]));
    }
  }
  t.is(await answer(await as(t, 'tenant', addresses[1]), 'ULKK', release), 'DONE', 'the user itself can, at any node');
});

test.serial(
  'a user cannot read a forbidden key by asking for its value in a lock request, even by retrying the request with a different, readable key',
  async (t) => {
    await root.put('unread', 'classified');
    const session = new RawSession(await as(t, 'no-read'), 1);
    const first = await session.write('LCKK', { key: 'unread', sequence: 1, flags: b.FETCH });
    const again = await session.write('LCKK', { key: 'own/x', sequence: 1, flags: b.FETCH });
    for (const { opcode, body } of [first, again]) t.deepEqual([opcode, body.length], ['LKDK', 8]);
  },
);

test.serial('a deadlock error hides keys that the user may not see, even when it is forwarded', async (t) => {
  for (const [round, address] of addresses.entries()) {
    const victim = await as(t, 'tenant', address);
    const clients = [await as(t, 'no-admin'), await as(t, 'no-read'), victim];
    const sessions = clients.map((client) => new RawSession(client, 1));
    const keys = [`own/a${round}`, `classified${round}`, `own/c${round}`];
    const flow = 2 * (round + 1);
    for (const [at, session] of sessions.entries())
      await session.write('LCKK', { key: keys[at] as string, payload: b.lockOf(5, { flow }) });
    for (const [at, session] of sessions.entries()) {
      await new Promise((resolve) => setTimeout(resolve, 20)); // The delay makes the victim's wait the youngest, which is the one that is aborted.
      await session.write(
        'LCKK',
        { key: keys[(at + 1) % 3] as string, span: 60_000, payload: b.lockOf(5, { flow: flow + 1 }) },
        7,
      );
    }
    const text = (await victim.reply(7)).body.toString();
    t.regex(text, /'own\/a\d'.*'\(hidden\)'/);
    t.notRegex(text, /classified/);
  }
});

test.serial(
  'a user who is restricted to a key prefix can list lock waiters only for keys under that prefix',
  async (t) => {
    const tenant = await connect(addresses, { user: 'tenant', password: PASSWORD, renewal: 'main' });
    t.teardown(() => tenant.close());
    await t.throwsAsync(tenant.admin().waitedLocks(), { code: 'KV_FORBIDDEN' });
    const outcomes: string[] = [];
    for (const address of addresses) {
      const client = await as(t, 'tenant', address);
      const page = (key: string): Buffer => clus('lock', { name: { key }, page: { list: 'waiters' } });
      t.is(await answer(client, 'CLUS', page('classified')), 'KV_FORBIDDEN');
      outcomes.push((await client.request('CLUS', nextMessageId(), page('own/paged'))).opcode);
    }
    t.true(outcomes.includes('CLUD'));
  },
);

test.serial("a user's login proof cannot be replayed or used to log in as a node", async (t) => {
  const attempt = async (hello: Buffer, prove: (challenge: Buffer) => Uint8Array): Promise<string> => {
    const client = await RawClient.connect(addresses[0] as string);
    t.teardown(() => client.destroy());
    return answer(client, 'PROV', prove((await client.request('HELO', 0, hello)).body));
  };
  const hello = userHello('tenant');
  const earlier = await RawClient.connect(addresses[0] as string);
  const proof = userProof(hello, (await earlier.request('HELO', 0, hello)).body);
  t.is((await earlier.request('PROV', 0, proof)).opcode, 'WLCM');
  t.is(await answer(earlier, 'OWNR', b.OWNER), 'KV_UNKNOWN_OPCODE');
  earlier.destroy();
  t.is(await attempt(hello, () => proof), 'KV_UNAUTHORIZED');
  const peer = Buffer.concat([b.peerHello({ address: '127.0.0.9:1', members: [] }), b.text8('tenant')]);
  for (const role of [1, 2, 3]) {
    const ofNode = b.hello({ role, flags: 2, peer });
    t.is(await attempt(ofNode, (challenge) => userProof(ofNode, challenge)), 'KV_UNAUTHORIZED');
  }
});
