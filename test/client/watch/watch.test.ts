import test from 'ava';
import type { Client } from '../../../src/index.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode, readyNode } from '../../helpers/node.ts';
import { lineOf, WatchReader } from './reader.ts';

const file = new FileNode();
let kv: Client;
test.before(async () => {
  kv = await file.client();
});

test.serial('a watch lists the existing keys, and then reports writes, deletes and expiries', async (t) => {
  for (const key of ['life/b', 'life/a', 'life', 'lifeless']) await kv.put(key, '0');
  await using reader = new WatchReader(kv.watch({ prefix: 'life/' }));
  t.deepEqual(await reader.untilSynced(), ['reset start', 'list life/a=0', 'list life/b=0']);
  await kv.put('other', '1');
  const revision = await kv.put('life/c', '1');
  await kv.incr('life/c');
  await kv.expire('life/c', 600_000);
  await kv.delete('life/c');
  await kv.put('life/c', 'brief', { ttlMs: 1 });
  const events = await reader.events(5);
  t.deepEqual(events.map(lineOf), [
    'write life/c=1',
    'write life/c=2',
    'delete life/c',
    'write life/c=brief',
    'expire life/c',
  ]);
  t.like(events, [{ type: 'put', revision, size: 1 }, { type: 'put' }, { type: 'delete', size: null }]);
});

test.serial('a watch receives only the events for its exact key or its prefix', async (t) => {
  await kv.put('nest/a', '0');
  await using key = new WatchReader(kv.watch({ key: 'nest/a' }));
  await using outer = new WatchReader(kv.watch({ prefix: 'nest/' }));
  await using inner = new WatchReader(kv.watch({ prefix: 'nest/a', values: false }));
  t.deepEqual(await key.untilSynced(), ['reset start', 'list nest/a=0']);
  await outer.untilSynced();
  t.deepEqual(await inner.untilSynced(), ['reset start', 'list nest/a']);
  for (const name of ['nest/ab', 'nest/b', 'nest/a']) await kv.put(name, '1');
  t.deepEqual((await key.events(1)).map(lineOf), ['write nest/a=1']);
  t.deepEqual((await inner.events(2)).map(lineOf).sort(), ['write nest/a', 'write nest/ab']);
  t.is((await outer.events(3)).length, 3);
});

test.serial('another client can resume a watch from its cursor without missing or repeating events', async (t) => {
  const first = new WatchReader(kv.watch({ prefix: '{resume}/' }));
  await first.untilSynced();
  await kv.put('{resume}/a', '1');
  await first.events(1);
  await first[Symbol.asyncDispose]();
  await kv.atomic([{ delete: '{resume}/a' }, { put: '{resume}/b', value: '2' }]);
  await using second = new WatchReader((await file.client()).watch({ prefix: '{resume}/', after: first.cursor }));
  t.deepEqual((await second.events(1)).map(lineOf), ['delete {resume}/a', 'write {resume}/b=2']);
  t.deepEqual(await second.untilSynced(), []);
});

test.serial('a watch rejects a corrupt cursor, and starts over if the cursor is from another cluster', async (t) => {
  await using reader = new WatchReader(kv.watch({ prefix: 'cursor/' }));
  const { cursor: listing } = await reader.next();
  await reader.untilSynced();
  const { cursor } = reader;
  const garbled = `${cursor.slice(0, 20)}${cursor[20] === 'A' ? 'B' : 'A'}${cursor.slice(21)}`;
  for (const after of ['', 'x', garbled, cursor.slice(0, -11), 'A'.repeat(10_000_000)])
    t.throws(() => kv.watch({ prefix: 'cursor/', after }), { code: 'KV_USAGE', message: /not a valid watch cursor/ });
  t.throws(() => kv.watch({ prefix: 'cursor', after: cursor }), { message: /another key or prefix/ });
  t.throws(() => kv.watch({ key: 'cursor/', after: cursor }), { message: /another key or prefix/ });
  await using incomplete = new WatchReader(kv.watch({ prefix: 'cursor/', after: listing }));
  t.deepEqual(await incomplete.untilSynced(), ['reset start']);
  for (const partitions of [4, 32]) {
    await using other = await (await readyNode(t, { partitions })).client();
    await using foreign = new WatchReader(other.watch({ prefix: 'cursor/', after: cursor }));
    t.deepEqual(await foreign.untilSynced(), ['reset data-loss']);
  }
});

test.serial('invalid options are rejected when the watch is created', (t) => {
  for (const options of [undefined, {}, { key: 'a', prefix: 'a' }])
    t.throws(() => kv.watch(options as never), { code: 'KV_USAGE', message: /exactly one of key and prefix/ });
  t.throws(() => kv.watch('cfg/' as never), { code: 'KV_USAGE', message: /as in watch\(\{ prefix/ });
  t.throws(() => kv.watch({ key: '' }), { code: 'KV_BAD_KEY' });
  t.throws(() => kv.watch({ key: 'a', timeoutMs: 0 }), { code: 'KV_USAGE' });
});

test.serial(
  'a watch event throws for a value above 64 KiB or an undecodable one, but only when the value is read',
  async (t) => {
    await using json = await connect((await file.node()).address, { codec: 'json' });
    const values = { large: `"${'x'.repeat(65_535)}"`, limit: `"${'x'.repeat(65_534)}"`, text: 'not JSON' };
    for (const [name, value] of Object.entries(values)) await kv.put(`{odd}/${name}`, value);
    await using reader = new WatchReader(json.watch({ prefix: '{odd}/' }));
    await reader.next();
    const listed = await reader.events(3);
    for (const [name, value] of Object.entries(values)) await kv.put(`{odd}/${name}`, value);
    for (const [large, limit, text] of [listed, await reader.events(3)]) {
      t.is(large?.size, 65_537);
      t.throws(() => large?.value, { code: 'KV_TOO_LARGE' });
      t.is((limit?.value as string | undefined)?.length, 65_534);
      t.throws(() => text?.value, { code: 'KV_USAGE', message: /\{odd\}\/text/ });
    }
  },
);

test.serial(
  'a watch delivers a write exactly once and in order if it happens while existing keys are listed',
  async (t) => {
    const keys = Array.from({ length: 2500 }, (_, index) => `race/${`${index}`.padStart(4, '0')}`);
    await Promise.all(keys.map((key) => kv.put(key, 'old')));
    await using reader = new WatchReader(kv.watch({ prefix: 'race/' }));
    await reader.next();
    const firstPage = await reader.events(1);
    await Promise.all([
      kv.put('race/0000', 'new'),
      kv.put('race/2499', 'new'),
      kv.delete('race/0001'),
      kv.delete('race/2498'),
    ]);
    const lines = [...firstPage.map(lineOf), ...(await reader.untilSynced())];
    const about = (key: string): string[] => lines.filter((line) => line.includes(key));
    t.deepEqual(about('0000'), ['list race/0000=old', 'write race/0000=new']);
    t.deepEqual(about('0001'), ['list race/0001=old', 'delete race/0001']);
    t.deepEqual([about('2499'), about('2498')], [['write race/2499=new'], ['delete race/2498']]);
    t.is(lines.length, 2502);
  },
);

test.serial(
  'a watch whose consumer falls too far behind reloads all its keys instead of blocking writers',
  async (t) => {
    await using small = await (await readyNode(t, { maxMemoryBytes: 16 * 1024 * 1024 })).client();
    await using slow = new WatchReader(small.watch({ key: 'flood' }));
    await using quiet = new WatchReader(small.watch({ key: 'quiet' }));
    await Promise.all([slow.untilSynced(), quiet.untilSynced()]);
    await small.put('quiet', '1');
    for (let count = 0; count < 100; count += 1) await small.put('flood', 'x'.repeat(20_000));
    await small.put('flood', 'last');
    await small.put('quiet', '2');
    t.deepEqual((await slow.untilSynced()).slice(-2), ['reset lagged', 'list flood=last']);
    t.deepEqual((await quiet.events(2)).map(lineOf), ['write quiet=1', 'write quiet=2']);
  },
);

test.serial('a watch loop ends normally on close(), but throws on an abort or when the client closes', async (t) => {
  const own = await connect((await file.node()).address);
  const aborter = new AbortController();
  const watches = [
    own.watch({ key: 'end' }),
    own.watch({ key: 'end', signal: aborter.signal }),
    own.watch({ prefix: 'end' }),
  ];
  for (const watch of watches) await new WatchReader(watch).untilSynced();
  const [closed, aborted, orphaned] = watches.map((watch) => Array.fromAsync(watch).catch(({ code }) => code));
  await watches[0]?.close();
  aborter.abort();
  t.deepEqual([await closed, await aborted], [[], 'KV_ABORTED']);
  await own.close();
  t.is(await orphaned, 'KV_CLOSED');
  await t.throwsAsync(Array.fromAsync(own.watch({ key: 'end' })), { code: 'KV_CLOSED' });
  await t.throwsAsync(Array.fromAsync(kv.watch({ key: 'end', signal: aborter.signal })), { code: 'KV_ABORTED' });
});

test.serial('a watch allows one consumer at a time and cannot be iterated after it has ended', async (t) => {
  const watch = kv.watch({ prefix: 'loops/', after: null });
  const second = { code: 'KV_USAGE', message: /another loop/ };
  const first = watch[Symbol.asyncIterator]();
  const reading = first.next();
  t.throws(() => watch[Symbol.asyncIterator](), second);
  t.like((await reading).value, { type: 'reset' });
  for await (const update of watch) {
    t.is(update.type, 'synced');
    await t.throwsAsync(first.next(), second);
    break;
  }
  await t.throwsAsync(Array.fromAsync(watch), { code: 'KV_USAGE', message: /has ended/ });
});

test.serial('watch() rejects a callback argument and suggests a `for await` loop', (t) => {
  t.throws(() => Reflect.apply(kv.watch, kv, [{ prefix: 'p/' }, () => undefined]), { message: /for await/ });
});
