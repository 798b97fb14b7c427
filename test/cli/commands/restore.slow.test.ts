/** Tests which backups `keyval restore` rejects and which keys it leaves unchanged. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { scheduleKeys } from '../../../src/client/recipes/schedule-state.ts';
import { type Client, type RunningNode, startNode } from '../../../src/index.ts';
import { fileOf, HEAD, row, saved } from '../../helpers/backups.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { type Ended, keyval } from '../../helpers/processes.ts';
import { inTurn, redisClient } from '../../redis/support/clients.ts';

let node: RunningNode;
let client: Client;

test.before(async () => {
  node = await startNode({ port: 0, logLevel: 'silent', partitions: 2 });
  await node.ready();
  client = await node.client({ timeoutMs: 30_000 });
});

test.after.always(async () => {
  await client.close();
  await node.close();
});

function restore(t: ExecutionContext, file: Uint8Array, ...args: string[]): Promise<Ended> {
  const path = join(folderFor(t), 'some.kvb');
  writeFileSync(path, file);
  return keyval(t, node.address, ['restore', ...args, path]);
}

test.serial('S26: restore writes only missing keys and lists existing keys whose values differ', async (t) => {
  const revision = await client.put('a:same', 'old');
  await client.put('a:changed\n', 'new');
  const rows = ['a:same', 'a:changed\n', 'a:absent', 'b'].map((key) => row(key, 'old'));
  const { code, stdout, stderr } = await restore(t, fileOf([saved(0, rows)]), '--prefix', 'a:', '--output', 'json');
  t.is(code, 4);
  t.like(JSON.parse(stdout), { restored: 1, same: 1, different: 1, skipped: 1 });
  t.regex(
    stderr,
    /^keyval: key 'a:changed\\n' already exists with a different value and was not overwritten\n.* only 1 of the 4 partitions/,
  );
  t.deepEqual(await client.getMany(['a:changed\n', 'a:absent', 'b']), ['new', 'old', null]);
  t.like(await client.getEntry('a:same'), { revision });
});

test.serial(
  'S26: restoring a truncated backup writes nothing from a file, but writes the complete rows from stdin',
  async (t) => {
    const input = fileOf([saved(0, [row('cut', 'v')])]).subarray(0, -1);
    t.regex((await restore(t, input)).stderr, /^keyval: KV_STORE: \S+ is truncated/);
    t.is(await client.get('cut'), null);
    const { code, stderr } = await keyval(t, node.address, ['restore', '-'], { input });
    t.is(code, 1);
    t.regex(stderr, /KV_STORE: standard input is truncated .*retains the 1 key already restored/);
    t.is(await client.get('cut'), 'v');
  },
);

test.serial("S26: after a restore, the cluster's revisions are higher than those in the backup", async (t) => {
  const epochOf = async (key: string): Promise<number> => Number(((await client.getEntry(key))?.revision ?? 0n) >> 32n);
  const epoch = Math.floor(Date.now() / 1000) + 3600;
  t.is((await restore(t, fileOf([saved(0, [row('raised', 'v')]), saved(1, [], epoch)]))).code, 0);
  t.is(await epochOf('raised'), epoch + 1);
  const input = fileOf([saved(0, [row('piped', 'v')], epoch + 10), saved(1, [], epoch + 20)]);
  t.is((await keyval(t, node.address, ['restore', '-'], { input })).code, 0);
  await client.put('later', 'v');
  t.deepEqual([await epochOf('piped'), await epochOf('later')], [epoch + 11, epoch + 21]);
});

test.serial('S26: restore writes nothing if the backup has implausibly high revisions', async (t) => {
  const file = fileOf([saved(0, [row('early', 'v')]), saved(1, [], 2 ** 32 - 1)]);
  t.regex((await restore(t, file)).stderr, /KV_STORE: the revisions of this cluster are not above/);
  t.is((await restore(t, file, '--under', 'x/')).code, 0);
  t.deepEqual(await client.getMany(['early', 'x/early']), [null, 'v']);
});

test.serial('`restore --under PREFIX` writes nothing if prepending the prefix would make a key too long', async (t) => {
  const file = fileOf([saved(0, [row('short', '')]), saved(1, [row('k'.repeat(65_535), '')])]);
  t.regex((await restore(t, file, '--under', 'x')).stderr, /KV_BAD_KEY: .* 65536 bytes/);
  t.is(await client.get('xshort'), null);
});

const HOUR_MS = 3_600_000;

/** A backup made `ageMs` ago with the keys `none` (no TTL), `short` (one hour) and `long` (ten hours). */
function agedBackup(ageMs: number, countsDowntime = true): Buffer {
  const rows = [row('none', 'v'), row('short', 'v', HOUR_MS), row('long', 'v', 10 * HOUR_MS)];
  return fileOf([{ ...saved(0, rows), unixMs: Date.now() - ageMs }], { ...HEAD, partitions: 1, countsDowntime });
}

/** Returns the TTLs of the keys of `agedBackup` in hours: 0 for no TTL, null for an absent key. */
async function hoursLeft(under: string): Promise<(number | null)[]> {
  const entries = await Promise.all(['none', 'short', 'long'].map((key) => client.getEntry(under + key)));
  return entries.map((entry) => entry && Math.round((entry.ttlMs ?? 0) / HOUR_MS));
}

test.serial('S26: restore subtracts the age of the backup from TTLs and skips expired keys', async (t) => {
  const file = agedBackup(3 * HOUR_MS);
  t.regex((await restore(t, file, '--dry-run')).stdout, /; 1 of them expired since\n$/);
  const { code, stdout, stderr } = await restore(t, file, '--under', 'aged/', '--output', 'json');
  t.deepEqual([code, stderr], [0, '']);
  t.like(JSON.parse(stdout), { restored: 2, expired: 1, keptExpired: 0, skipped: 0 });
  t.deepEqual(await hoursLeft('aged/'), [0, null, 7]);
});

test.serial(
  "S26: restore does not subtract the backup's age from TTLs if --keep-expired is given or the backup has an older file format",
  async (t) => {
    const { stdout } = await restore(t, agedBackup(3 * HOUR_MS), '--under', 'kept/', '--keep-expired');
    t.regex(stdout, /^restored 3 keys in .*, 1 kept despite having expired\n$/);
    t.deepEqual(await hoursLeft('kept/'), [0, 1, 10]);
    await restore(t, agedBackup(3 * HOUR_MS, false), '--under', 'old/');
    t.deepEqual(await hoursLeft('old/'), [0, 1, 10]);
  },
);

test.serial('S26: restore fails if the system clock is earlier than the time of the backup', async (t) => {
  const input = agedBackup(-HOUR_MS);
  const advice = /KV_USAGE: the backup was made at .*Correct the clock, or use --keep-expired/;
  t.regex((await restore(t, input, '--under', 'clock/')).stderr, advice);
  t.regex((await keyval(t, node.address, ['restore', '--under', 'clock/', '-'], { input })).stderr, advice);
  t.deepEqual(await hoursLeft('clock/'), [null, null, null]);

  const { stdout, stderr } = await restore(t, agedBackup(365 * 24 * HOUR_MS), '--under', 'clock/');
  t.regex(stdout, /2 expired and skipped \(--keep-expired restores them\)/);
  t.regex(stderr, /If the clock is wrong, correct it and restore again/);
  t.is((await restore(t, input, '--under', 'clock/', '--keep-expired')).code, 0);
  t.deepEqual(await hoursLeft('clock/'), [0, 1, 10]);
});

test.serial('Redis collections retain their elements and TTLs through a backup and a restore', async (t) => {
  const [from, to] = [await readyNode(t), await readyNode(t)];
  const [source, target] = [await redisClient(t, from.address), await redisClient(t, to.address)];
  const items = Array.from({ length: 20_000 }, (_, at) => `item-${at}`);
  await inTurn(source, 'SELECT 1', 'HSET h b 1 a \xff', 'EXPIRE h 3600', 'SADD s y x', 'ZADD z 1.5 a -inf b');
  await inTurn(source, `RPUSH l first ${items.join(' ')}`, 'LPOP l');
  const file = join(folderFor(t), 'all.kvb');
  t.like(await keyval(t, from.address, ['backup', file]), { code: 0 });
  t.like(await keyval(t, to.address, ['restore', file]), { code: 0 });
  await target.call('SELECT', 1);
  t.deepEqual(await inTurn(target, 'HGETALL h', 'SMEMBERS s', 'ZRANGE z 0 -1 WITHSCORES', 'LRANGE l 0 -1'), [
    ['b', '1', 'a', '\xff'],
    ['x', 'y'],
    ['b', '-inf', 'a', '1.5'],
    items,
  ]);
  t.deepEqual(await inTurn(target, 'PERSIST h', 'PERSIST s', 'SADD s x z'), [1, 0, 1]);
});

test.serial(
  'restore names the restored schedules, and --compare accepts the mark that replaced an earlier one',
  async (t) => {
    const { state, restore: mark } = scheduleKeys('{shop}/payout');
    const file = fileOf([saved(0, [row(mark, '5'), row(state, '{}')])]);
    const { code, stdout, stderr } = await restore(t, file, '--output', 'json');
    t.like({ code, ...JSON.parse(stdout) }, { code: 0, restored: 2, schedules: ['{shop}/payout'], oncePerJobs: [] });
    t.regex(stderr, /restored the records of 1 schedule, .*'\{shop\}\/payout'/);
    t.is((await restore(t, file, '--compare')).code, 0);
  },
);
