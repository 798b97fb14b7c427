/** How a restore writes batches of rows, and when it falls back to single rows. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { Restorer } from '../../../src/cli/backup/restorer.ts';
import { RowExpiry } from '../../../src/cli/backup/row-expiry.ts';
import { RateLimiter } from '../../../src/cli/bulk/rate-limiter.ts';
import type { BytesClient } from '../../../src/cli/shared/connection.ts';
import { stateKey } from '../../../src/client/input/recipe-names.ts';
import { scheduleKeys } from '../../../src/client/recipes/schedule-state.ts';
import { type RowParts, wireRows } from '../../helpers/bodies.ts';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';

const NONE = { restored: 0, same: 0, different: 0, expired: 0, keptExpired: 0 };
const AGE_MS = 1_000_000;

async function clientOf(t: ExecutionContext, options: Parameters<typeof readyNode>[1] = {}): Promise<BytesClient> {
  const client = await connect((await readyNode(t, { partitions: 1, ...options })).address, { codec: 'buffer' });
  t.teardown(() => client.close());
  return client;
}

/** Restores rows from a backup that is `AGE_MS` old. Returns the counts and the printed notes. */
async function restore(client: BytesClient, rows: readonly RowParts[], keepsExpired = false, retryForMs = 0) {
  const notes: string[] = [];
  const limits = { timeoutMs: 20_000, retryForMs, signal: new AbortController().signal };
  const expiry = new RowExpiry(keepsExpired, () => AGE_MS);
  expiry.onPartition({ unixMs: 0 }, { countsDowntime: true });
  const rateLimiter = new RateLimiter(undefined);
  const restorer = new Restorer(client, { ...limits, rateLimiter, expiry, note: (line) => notes.push(line) });
  await restorer.restore({ bytes: wireRows(rows), count: rows.length, hasTtls: rows.some((row) => row.length > 2) });
  await restorer.settle();
  return { counts: restorer.counts, notes: [...notes, ...restorer.jobs.describe()] };
}

function numbered(count: number, value: string | Uint8Array, prefix = 'key'): RowParts[] {
  return Array.from({ length: count }, (_, index) => [`${prefix}${index}`, value]);
}

test('a restore writes small rows as one batch, and a large value separately', async (t) => {
  const client = await clientOf(t);
  const before = await client.put('marker', Buffer.alloc(0));
  const large = Buffer.alloc(100_000, 1);
  const { counts } = await restore(client, [...numbered(1000, 'v'), ['large', large]]);
  t.deepEqual(counts, { ...NONE, restored: 1001 });
  t.is(await client.put('marker', Buffer.alloc(0)), before + 4n);
  t.true(large.equals((await client.get('large')) as Uint8Array));
});

test('S26: a restore does not overwrite existing keys, and lists at most 100 conflicts', async (t) => {
  const client = await clientOf(t, { partitions: 4 });
  await restore(client, [...numbered(300, 'old'), ...numbered(20, 'new', 'same')]);
  const { counts, notes } = await restore(client, [...numbered(400, 'new'), ...numbered(20, 'new', 'same')]);
  t.deepEqual(counts, { ...NONE, restored: 100, same: 20, different: 300 });
  t.is(notes.pop(), 'further keys with different values are counted but not listed');
  const named = notes.map((note) => Number(/^key 'key(\d+)' already exists with a different value/.exec(note)?.[1]));
  t.is(new Set(named.filter((index) => index < 300)).size, 100);
  t.deepEqual((await restore(client, numbered(1, 'new'))).counts, { ...NONE, different: 1 });
  t.is(Buffer.from((await client.get('key0')) ?? []).toString(), 'old');
});

const WITH_TTLS: readonly RowParts[] = [
  ['none', 'v'],
  ['live', 'v', AGE_MS + 600_000],
  ['expired1', 'v', AGE_MS],
  ['expired2', 'v', AGE_MS],
  ['expired3', 'v', AGE_MS],
];

test('S26: when a restore writes keys in batches, it shortens their TTLs by the age of the backup and skips expired keys', async (t) => {
  const client = await clientOf(t);
  await client.put('expired1', Buffer.from('other'));
  t.deepEqual(await restore(client, WITH_TTLS), { counts: { ...NONE, restored: 2, expired: 3 }, notes: [] });
  t.like(await client.getEntry('none'), { ttlMs: null });
  t.true(((await client.getEntry('live'))?.ttlMs ?? Number.NaN) <= 600_000);
  t.is(await client.get('expired2'), null);
  t.deepEqual((await restore(client, WITH_TTLS.slice(2))).counts, { ...NONE, expired: 3 });
});

test('S26: restore --keep-expired also writes the keys that have expired since the backup', async (t) => {
  const client = await clientOf(t);
  await client.put('expired1', Buffer.from('v'));
  t.deepEqual((await restore(client, WITH_TTLS, true)).counts, { ...NONE, restored: 4, same: 1, keptExpired: 2 });
  t.true(((await client.getEntry('live'))?.ttlMs ?? 0) > AGE_MS);
});

test('a user with write permission but no read permission can restore new keys', async (t) => {
  const users = join(folderFor(t), 'users.json');
  writeFileSync(users, usersText([{ name: 'ada', write: ['key'] }]), { mode: 0o600 });
  const { address } = await readyNode(t, { users, secret: 's', partitions: 1 });
  await using client = await connect(address, { codec: 'buffer', user: 'ada', password: PASSWORD });
  t.deepEqual((await restore(client, numbered(10, 'v'))).counts, { ...NONE, restored: 10 });
  t.deepEqual((await restore(client, [[scheduleKeys('key').state, '{}']])).counts, { ...NONE, restored: 1 });
  await t.throwsAsync(restore(client, numbered(10, 'v', 'other')), { code: 'KV_FORBIDDEN', message: /'write'/ });
});

test('a restore into a node that is out of memory succeeds if all keys already exist, and fails otherwise', async (t) => {
  const client = await clientOf(t, { maxMemoryBytes: 16 * 1024 * 1024 });
  const value = Buffer.alloc(20_000, 1);
  const fill = async (): Promise<never> => {
    for (let index = 0; ; index += 1) await client.put(`key${index}`, value);
  };
  await t.throwsAsync(fill, { code: 'KV_OUT_OF_MEMORY' });
  const other = Buffer.alloc(30_000, 2);
  const { counts } = await restore(client, [...numbered(1, value), ['key1', other]], false, 600_000);
  t.deepEqual(counts, { ...NONE, same: 1, different: 1 });
  await t.throwsAsync(restore(client, numbered(200, other, 'new')), { code: 'KV_OUT_OF_MEMORY' });
});

test('C50: a restore marks and names only the jobs whose records it creates, and replaces an earlier mark', async (t) => {
  const client = await clientOf(t, { partitions: 4 });
  const [created, existing] = [scheduleKeys('{shop}/payout'), scheduleKeys('mail')];
  await client.put(existing.state, Buffer.from('{}'));
  const rows: RowParts[] = [
    [created.restore, '5'],
    [created.state, '{}'],
    [existing.state, '{}'],
    [stateKey('digest', 'period', '1000-7'), 'done', AGE_MS + 600_000],
    [stateKey('expired', 'period', '1000-7'), 'done', AGE_MS],
    ['photos/state/.keep', ''],
  ];
  const startMs = Date.now();
  const { counts, notes } = await restore(client, rows);
  t.deepEqual(counts, { ...NONE, restored: 4, same: 1, expired: 1 });
  t.regex(notes.join('\n'), /^.* 1 schedule, .*: '\{shop\}\/payout'\n.* 1 oncePer job, .*: 'digest'$/);
  const mark = await client.getEntry(created.restore);
  t.true(Number(Buffer.from(mark?.value ?? []).toString()) >= startMs);
  t.is(await client.get(existing.restore), null);
  t.deepEqual(await restore(client, rows), { counts: { ...NONE, same: 5, expired: 1 }, notes: notes.slice(0, 1) });
  t.deepEqual(await client.getEntry(created.restore), mark);
});

test('a restore with --keep-expired names the oncePer jobs whose records had expired', async (t) => {
  const periods = ['a', 'b'].map((name): RowParts => [stateKey(name, 'period', '1000-7'), 'done', AGE_MS / 2]);
  const { counts, notes } = await restore(await clientOf(t), periods, true);
  t.deepEqual(counts, { ...NONE, restored: 2, keptExpired: 2 });
  t.regex(notes.join(), /2 oncePer jobs, .*: 'a', 'b'$/);
});

test('C50: a restore marks a running schedule whose manual request it brings back, and batches oncePer records', async (t) => {
  const client = await clientOf(t);
  const { state, control, restore: mark } = scheduleKeys('mail');
  const before = await client.put(state, Buffer.from('{}'));
  const manual = { requestedAtMs: 1, scheduledAtMs: 1, attempt: 0, result: 'requested', durationMs: null, error: null };
  const periods = ['a', 'b', 'c'].map((name): RowParts => [stateKey(name, 'period', '1000-7'), 'done']);
  t.regex((await restore(client, periods)).notes.join(), /3 oncePer jobs, .*: 'a', 'b', 'c'$/);
  t.is(await client.put(state, Buffer.from('{}')), before + 2n);
  const { notes } = await restore(client, [[control, JSON.stringify({ pausedAtMs: null, failingAtMs: null, manual })]]);
  t.regex(notes.join(), /1 schedule, .*: 'mail'$/);
  t.not(await client.get(mark), null);
});
