/** PUTS: its modes and checks on a real node, and its behaviour with failovers and stores in the simulator (R26). */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { putRows } from '../../../src/client/bulk/put-rows.ts';
import type { Client } from '../../../src/index.ts';
import { PENDING_ROWS_BYTES_MAX } from '../../../src/node/partition/admission.ts';
import { PUT_ROWS_BYTES_MAX, type PutCounts, PutMode } from '../../../src/protocol/put-rows-codec.ts';
import { type RowParts, rowsPayload, wireRows } from '../../helpers/bodies.ts';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { RawClient } from '../../helpers/raw-client.ts';
import { codeIn, partitionOf, RawSession } from '../../helpers/raw-session.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';
import { EVERY_STORE, LOCAL_BEHIND, SHARED_THROUGH, scenario } from '../../node/support/stored-cluster.ts';

function put(kv: Client, rows: readonly RowParts[], mode: number = PutMode.overwrite): Promise<PutCounts> {
  return putRows(kv.dispatcher, wireRows(rows), mode, 20_000);
}

/** Returns a row with the value `value` for each of the one-letter keys. */
function rowsOf(keys: string, value: string, ttlMs = 0): RowParts[] {
  return [...keys].map((key) => [key, value, ttlMs]);
}

async function clientOf(t: ExecutionContext, options: Parameters<typeof readyNode>[1] = {}): Promise<Client> {
  const kv = await connect((await readyNode(t, { partitions: 1, ...options })).address);
  t.teardown(() => kv.close());
  return kv;
}

test('a batch put writes its entries in order, each with its own TTL, under a single new revision', async (t) => {
  const kv = await clientOf(t);
  const before = await kv.put('a', 'old', { ttlMs: 600_000 });
  const counts = await put(kv, [...rowsOf('ab', 'first'), ...rowsOf('b', 'last', 600_000), ...rowsOf('c', '')]);
  t.deepEqual(counts, { written: 4, same: 0 });
  t.like(await kv.getEntry('a'), { value: 'first', revision: before + 1n, ttlMs: null });
  t.deepEqual(await kv.getMany(['b', 'c']), ['last', '']);
  t.true(((await kv.getEntry('b'))?.ttlMs ?? 0) > 0);
  t.is(await kv.put('c', 'later'), before + 2n);
});

test('a batch put with ifAbsent skips existing keys, and reports how many already had the requested value', async (t) => {
  const kv = await clientOf(t);
  await put(kv, [...rowsOf('ad', 'new'), ...rowsOf('b', 'old'), ...rowsOf('c', 'newer')]);
  t.deepEqual(await put(kv, rowsOf('abcde', 'new'), PutMode.ifAbsent), { written: 1, same: 2 });
  t.deepEqual(await kv.getMany([...'abcde']), ['new', 'old', 'newer', 'new', 'new']);
});

test('a batch put is rejected without any effect if an entry is malformed or belongs to another partition', async (t) => {
  const { address } = await readyNode(t, { partitions: 2 });
  const client = await RawClient.login(address);
  t.teardown(() => client.destroy());
  const session = new RawSession(client, 2);
  const foreign = [...'bcdef'].find((key) => partitionOf(key, 2) !== partitionOf('a', 2)) as string;
  const good: RowParts = ['a', 'v'];
  const payloads = [
    Buffer.alloc(0),
    rowsPayload([]),
    rowsPayload([good], 2),
    rowsPayload([good, good]).subarray(0, -1),
    Buffer.concat([rowsPayload([good]), Buffer.alloc(1)]),
    rowsPayload([good, ['', 'v']]),
    rowsPayload([good, ['a', 'v', 2 ** 47]]),
    rowsPayload([good, ['a', Buffer.alloc(PUT_ROWS_BYTES_MAX)]]),
    rowsPayload([good, [foreign, 'v']]),
  ];
  for (const [index, payload] of payloads.entries())
    t.is(codeIn(await session.write('PUTS', { key: 'a', payload })), 'KV_BAD_REQUEST', `payload ${index}`);
  await using kv = await connect(address);
  t.deepEqual(await kv.getMany(['a', foreign]), [null, null]);
});

test('a batch put needs write permission for every key, and with ifAbsent also read permission', async (t) => {
  const users = join(folderFor(t), 'users.json');
  writeFileSync(users, usersText([{ name: 'ada', write: ['a', 'b'], read: ['a'] }]), { mode: 0o600 });
  const { address } = await readyNode(t, { users, secret: 's', partitions: 1 });
  await using kv = await connect(address, { user: 'ada', password: PASSWORD });
  await t.throwsAsync(put(kv, rowsOf('ac', 'v')), { code: 'KV_FORBIDDEN', message: /'write' for 'c'/ });
  t.is(await kv.get('a'), null);
  await put(kv, rowsOf('ab', 'v'));
  t.like(await put(kv, rowsOf('a', 'v'), PutMode.ifAbsent), { same: 1 });
  await t.throwsAsync(put(kv, rowsOf('ab', 'v'), PutMode.ifAbsent), {
    code: 'KV_FORBIDDEN',
    message: /'read' for 'b'/,
  });
});

scenario(
  'a batch put with ifAbsent overwrites an expired key that has not been removed yet',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await put(c.client, rowsOf('b', 'old', 1));
    await c.sleep(2);
    t.is(c.primary.node?.context.replicas[0]?.state.keys.size, 1);
    t.like(await put(c.client, rowsOf('ab', 'new'), PutMode.ifAbsent), { written: 2 });
    await c.sleep(1000);
    t.deepEqual(await c.content(), { a: 'new', b: 'new' });
  },
);

scenario('a batch put that is retried after a failover is applied once', { stores: EVERY_STORE }, async (t, c) => {
  await c.client.put('a', 'new');
  const { primary, backups } = c;
  const end = primary.node?.context.replicas[0]?.log.next as number;
  // The backups receive the entry, but the primary dies without their acknowledgements.
  for (const { host } of backups) c.sim.network.cut(host, primary.host);
  const counts = put(c.client, rowsOf('abc', 'new'), PutMode.ifAbsent);
  await c.until(() => backups.every(({ node }) => (node?.context.replicas[0]?.log.next as number) > end));
  c.kill([primary]);
  for (const { host } of backups) c.sim.network.heal(host, primary.host);
  t.deepEqual(await counts, { written: 2, same: 1 });
  await c.start([primary]);
  await c.stored();
  await c.killAndStart();
  t.deepEqual(await c.content(), { a: 'new', b: 'new', c: 'new' });
});

scenario(
  'S13: a batch put fails with KV_AMBIGUOUS if the store rejects one of its rows',
  { store: SHARED_THROUGH },
  async (t, c) => {
    c.sim.database.refuses = (key) => key === 'b';
    await t.throwsAsync(put(c.client, rowsOf('abc', 'v')), { code: 'KV_AMBIGUOUS', message: /^'b' is in memory only/ });
    t.like(await put(c.client, rowsOf('de', 'v')), { written: 2 });
    t.deepEqual(c.storedKeys(), ['a', 'c', 'd', 'e']);
  },
);

scenario(
  'while a primary cannot commit, it limits how many bytes of batch puts it appends to its log, and the remaining batches succeed later',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await c.client.put('a', 'v');
    const { primary, backups } = c;
    for (const { host } of backups) c.sim.network.cut(host, primary.host);
    const batches = Array.from({ length: 30 }, () => put(c.client, rowsOf('ab', 'v'.repeat(30_000))));
    await c.sleep(300);
    const usedBytes = primary.node?.context.replicas[0]?.log.usedBytes as number;
    t.true(usedBytes > PENDING_ROWS_BYTES_MAX && usedBytes < PENDING_ROWS_BYTES_MAX + 70_000, `${usedBytes}`);
    for (const { host } of backups) c.sim.network.heal(host, primary.host);
    for (const counts of await Promise.all(batches)) t.is(counts.written, 2);
  },
);

scenario('an import writes one log entry per batch of rows', { store: LOCAL_BEHIND }, async (t, c) => {
  const before = await c.client.put('a', 'v');
  const text = Array.from({ length: 200 }, (_, at) => `{"key":"k${at}","value":"v"}\n`).join('');
  t.like(await c.client.load(text), { rows: 200, failed: 0 });
  // The other entry attaches the session of the node's own client.
  t.is(await c.client.put('a', 'v'), before + 3n);
});

test('an import that runs out of memory reports the line number and key of the entries that failed', async (t) => {
  // The empty node has memory for the text of the chunk, but not for all its keys. With several chunks, the node could
  // become full between two of them and reject the second as a whole.
  const kv = await clientOf(t, { maxMemoryBytes: 2 * 1024 * 1024 });
  const lines = 36_000;
  const text = Array.from({ length: lines }, (_, at) => `{"key":"k${at}","value":""}\n`).join('');
  const { rows, failed, failures } = await kv.load(text);
  t.true(rows > 0 && failures.length > 0);
  t.is(rows + failed, lines);
  for (const { line, code, message } of failures) {
    t.is(code, 'KV_OUT_OF_MEMORY');
    t.true(message.endsWith(` (key 'k${line - 1}')`), message);
    t.is(await kv.get(`k${line - 1}`), null);
  }
});
