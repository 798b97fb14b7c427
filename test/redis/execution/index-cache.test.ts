import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { type Element, encodeElements, headerOf, type Packed, pack } from '../../../src/base/packed.ts';
import { ABSENT } from '../../../src/client/transactions/attempt.ts';
import { NodeMemory } from '../../../src/node/node-memory.ts';
import { ProcessBudget } from '../../../src/node/process-budget.ts';
import { Collection } from '../../../src/redis/execution/collection.ts';
import { INDEX_CACHE_BYTES_MAX, INDEXED_ELEMENTS_MIN, IndexCache } from '../../../src/redis/execution/index-cache.ts';
import { GUESSED_REVISION, Overlay } from '../../../src/redis/execution/overlay.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { scenario } from '../../node/support/stored-cluster.ts';
import { SimGateway } from '../support/simulated.ts';

const MIB = 1024 * 1024;

function fieldsOf(length: number): Element[] {
  return Array.from({ length }, (_, at) => ({ member: `field ${at}`, value: `${at}` }));
}

const HASH = pack('hash', fieldsOf(100));
const newCache = (): IndexCache => new IndexCache(new NodeMemory(new Arena(), 0));

test('Y5: copies of one version share an index, and use their own bytes', (t) => {
  const cache = newCache();
  const reused = HASH.slice();
  const first = cache.open('k', 5n, 'hash', reused);
  reused.fill(0);
  const second = cache.open('k', 5n, 'hash', HASH);
  t.is(second.offsets, first.offsets);
  t.deepEqual(new Collection('hash', second).get('field 99'), { member: 'field 99', value: '99' });
  t.not(cache.open('other', 5n, 'hash', HASH).offsets, first.offsets);
});

test('Y4, Y5: a forged version with the same length is rejected every time', (t) => {
  const cache = newCache();
  cache.open('k', 5n, 'hash', HASH);
  const forged = encodeElements('hash', fieldsOf(100).with(1, { member: 'field 0', value: '1' }), headerOf('hash'));
  t.is(forged.length, HASH.length);
  for (let count = 0; count < 2; count += 1)
    t.throws(() => cache.open('k', 6n, 'hash', forged), { message: /a member is repeated/ });
});

test('Y5: a short collection, a guessed one and a replaced one leave no entry', (t) => {
  const indexes = newCache();
  indexes.open('short', 5n, 'hash', pack('hash', fieldsOf(INDEXED_ELEMENTS_MIN - 1)));
  const guess = { ...ABSENT, revision: GUESSED_REVISION, value: HASH, size: HASH.length };
  new Overlay({ indexes, entryOf: () => guess }, 0).open('guessed', 'hash');
  t.is(indexes.bytes, 0);
  for (const value of [null, 'a string']) {
    indexes.open('k', 5n, 'hash', HASH);
    t.true(indexes.bytes > 0);
    indexes.onCommitted('k', 6n, value);
    t.is(indexes.bytes, 0);
  }
});

test('Y5: an edit leaves the cached index unchanged, and its commit yields the next one without parsing', (t) => {
  const cache = newCache();
  const hash = new Collection('hash', cache.open('k', 5n, 'hash', HASH));
  hash.remove(['field 0']);
  t.deepEqual(cache.open('k', 5n, 'hash', HASH).hashes, newCache().open('k', 5n, 'hash', HASH).hashes);
  cache.onCommitted('k', 6n, hash);
  // These bytes could not be parsed.
  const { offsets, hashes } = cache.open('k', 6n, 'hash', new Uint8Array(hash.byteLength));
  const fresh = newCache().open('k', 6n, 'hash', hash.toBytes());
  t.deepEqual([offsets, hashes], [fresh.offsets, fresh.hashes]);
});

test('Y5: the cache stays within its bound, and drops unused indexes first', (t) => {
  const cache = newCache();
  const value = pack('list', new Array(50_000).fill({ member: '' }));
  const open = (key: string): Packed['offsets'] => cache.open(key, 5n, 'list', value).offsets;
  const [hot, cold] = [open('hot'), open('cold')];
  // At 8 bytes for each offset, these indexes exceed the bound.
  for (let at = 0; at * 8 * hot.length <= INDEX_CACHE_BYTES_MAX; at += 1) {
    open(`${at}`);
    t.true(open('hot') === hot && cache.bytes <= INDEX_CACHE_BYTES_MAX);
  }
  t.true(cache.bytes > INDEX_CACHE_BYTES_MAX / 2);
  t.false(open('cold') === cold);
});

for (const [mode, pinnedBytes] of [
  ['evicts keys', 0],
  ['rejects writes', null],
] as const)
  test(`Y5, H9: the cache is empty before a growing process ${mode}, and fills again afterwards`, (t) => {
    const memory = new NodeMemory(new Arena(), 256 * MIB);
    memory.pinnedBytes = pinnedBytes;
    const cache = new IndexCache(memory);
    let [residentBytes, nowMs] = [0, 0];
    const sample = () => ({ residentBytes, bufferBytes: 0 });
    const process = { availableBytes: 512 * MIB, sample, heapBytes: () => 0, collect: () => undefined };
    const budget = new ProcessBudget(process, { monotonicMs: () => nowMs }, memory);
    memory.budget = budget;
    const cachesAt = (bytes: number): boolean => {
      residentBytes = bytes;
      nowMs += 10_000;
      budget.check(nowMs);
      cache.open('k', 5n, 'hash', HASH);
      return cache.bytes > 0;
    };
    t.true(cachesAt(100 * MIB));
    t.is(memory.chargedBytes, 0);
    while (cachesAt(residentBytes + MIB) && residentBytes < 512 * MIB);
    t.false(cachesAt(residentBytes + INDEX_CACHE_BYTES_MAX));
    t.is(memory.withheldBytes, 0);
    t.false(cachesAt(512 * MIB));
    t.true(memory.withheldBytes > 0);
    t.true(cachesAt(100 * MIB));
  });

for (const length of [100, 6000])
  scenario(`Y5: two gateways agree on a hash of ${length} fields after a commit has conflicted`, {}, async (t, c) => {
    const gateway = new SimGateway(c);
    const [redis, other] = [await gateway.connect(), await new SimGateway(c, c.primary).connect()];
    await redis.call('HSET', 'k', ...fieldsOf(length).flatMap(({ member, value = '' }) => [member, value]));
    t.is(await redis.call('HGET', 'k', 'field 50'), '50');
    t.true(nodeOf(c.backups[0]).context.memory.caches.some(({ bytes }) => bytes > 0));
    // Both edits result in the same length.
    const conflict = gateway.duringCommit(() => other.call('HDEL', 'k', 'field 70'));
    t.is(await redis.call('HDEL', 'k', 'field 20'), 1);
    t.is(await conflict, 1);
    for (const client of [redis, other]) {
      const values = await client.call('HMGET', 'k', 'field 20', 'field 21', 'field 70', 'field 99');
      t.deepEqual(values, [null, '21', null, '99']);
    }
  });
