/** Tests the order of use of one key table, and the division of an eviction among partitions (C37, C38). */
import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { KeyTable } from '../../../src/keyspace/key-table.ts';
import { planLruEviction } from '../../../src/node/eviction/lru-search.ts';
import { IDLE_MS_MAX, UseOrder } from '../../../src/node/eviction/use-order.ts';
import fc from '../../helpers/fast-check.ts';

const DEADLINE_MS = 1000;

class Table {
  readonly keys: KeyTable = new KeyTable(new Arena());
  nowMs = 0;
  epoch = 1;
  #operation = 0;

  track(): UseOrder {
    const order = new UseOrder(this.keys, this);
    this.keys.uses = order;
    return order;
  }

  put(name: string, deadlineMs: number = DEADLINE_MS): void {
    const key = Buffer.from(name);
    this.keys.put(key, 0, key.length, key, 0, key.length, this.epoch, ++this.#operation, deadlineMs);
  }

  read(name: string): number {
    return this.keys.access(Buffer.from(name), 0, name.length);
  }

  victims(idleMs = 0): string[] {
    const { keys } = this;
    const victims = (keys.uses as UseOrder).idleFor(idleMs);
    const names: string[] = [];
    for (let slot = victims.take(); slot >= 0; slot = victims.take()) {
      const start = keys.keyOffset(slot);
      names.push(Buffer.from(keys.keyChunk(slot).subarray(start, start + keys.keyLength(slot))).toString());
    }
    victims.restore();
    return names;
  }
}

test('the LRU index orders keys by last use, even if keys change while it is being built', async (t) => {
  const change = fc.record({
    name: fc.constantFrom(...'abcdefghijkl', 'a/.keep', 'vine/elections/a'),
    action: fc.constantFrom('put', 'put', 'putWithoutTtl', 'read', 'touch', 'persist', 'remove', 'build'),
  });
  const written = fc.array(fc.constantFrom(...'abcdefghijkl'), { maxLength: 20, size: 'max' });
  const property = fc.property(written, fc.array(change, { maxLength: 60, size: 'max' }), (before, changes) => {
    const table = new Table();
    const model = new Set<string>();
    for (const name of before) {
      table.put(name);
      model.delete(name);
      model.add(name);
    }
    const order = table.track();
    for (const { name, action } of changes) {
      if (action === 'build') {
        t.true(order.build(5) <= 5);
        continue;
      }
      if (action === 'put' || action === 'putWithoutTtl') table.put(name, action === 'put' ? DEADLINE_MS : 0);
      const slot = table.read(name);
      if (slot < 0) continue;
      if (action === 'remove') table.keys.remove(slot);
      if (action === 'touch' || action === 'persist') table.keys.setDeadline(slot, action === 'touch' ? 500 : 0);
      model.delete(name);
      if (name.length === 1 && table.keys.deadlineMs(slot) > 0) model.add(name);
    }
    order.build(1000);
    t.deepEqual(table.victims(), [...model]);
    t.is(table.keys.evictableCount, model.size);
  });
  await fc.assert(property);
});

test('when the LRU index is built from existing keys, the keys that were written under an earlier primary become the first to be evicted', (t) => {
  const table = new Table();
  table.epoch = 2 ** 31 + 1;
  table.put('newest');
  table.epoch = 2 ** 31;
  table.put('oldest');
  table.put('older');
  const order = table.track();
  while (!order.isBuilt) {
    t.deepEqual(table.victims(), []);
    order.build(1);
  }
  t.deepEqual(table.victims(), ['oldest', 'older', 'newest']);
});

test('LRU eviction skips recently used keys, even when the timestamp wraps around', (t) => {
  for (const startMs of [0, 10 * 2 ** 31 - 1000, 10 * 2 ** 32 - 1000]) {
    const table = new Table();
    table.nowMs = startMs;
    const order = table.track();
    for (const name of 'abc') {
      table.put(name);
      table.nowMs += 1000;
    }
    t.is(order.oldestIdleMs, 3000);
    t.deepEqual(table.victims(2000), ['a', 'b']);
  }
});

test('when a key has been idle on a backup for longer than any key on the primary, the backup infers a read on the primary and marks the key as recently used', (t) => {
  const table = new Table();
  const order = table.track();
  for (const name of 'abcd') {
    table.put(name);
    table.nowMs += 1000;
  }
  t.is(order.reportedIdleMs, IDLE_MS_MAX);
  order.onPrimaryReport(2000);
  t.deepEqual(table.victims(), ['c', 'd', 'a', 'b']);
  table.nowMs += 500;
  t.is(order.reportedIdleMs, 2500);
});

test('the LRU index needs no memory for keys without a TTL, and under 14 bytes per key with one', (t) => {
  const table = new Table();
  const order = table.track();
  for (let index = 0; index < 5000; index += 1) table.put(`${index}`, 0);
  t.true(order.bytes < 100);
  for (let index = 0; index < 5000; index += 1) table.put(`${index}`);
  t.true(order.bytes < 14 * 5000);
  const { bytes } = table.keys;
  table.keys.uses = null;
  t.is(table.keys.bytes, bytes - order.bytes);
});

function sharesOf(bytes: number, ...sources: [idleMs: number, count: number, keyBytes: number][]): number[][] {
  const all = sources.map(([idleMs, evictableCount, keyBytes], partition) => {
    return { partition, idleMs, keys: { evictableCount, evictableBytes: evictableCount * keyBytes } };
  });
  return [...planLruEviction(all, bytes).shares];
}

test('when the oldest keys of several partitions have been idle about equally long, LRU eviction takes more from the larger partitions', (t) => {
  t.deepEqual(sharesOf(4000, [950, 400, 100], [1000, 240, 100], [500, 9000, 100]), [
    [1, 1500],
    [0, 2500],
  ]);
});

test('when LRU eviction needs to free only a few bytes, it evicts only from the partition with the least recently used key', (t) => {
  t.deepEqual(sharesOf(100, [990, 2, 1e6], [1000, 2, 1e6], [980, 2, 1e6]), [[1, 100]]);
});

test('one round of LRU eviction removes a bounded number of keys, and none if there are no partitions', (t) => {
  t.deepEqual(sharesOf(2 ** 40, [1000, 2 ** 24, 100]), [[0, 2048 * 100]]);
  t.deepEqual(sharesOf(100), []);
});

test('keys that are unused for years retain their order and the longest idle time', (t) => {
  const table = new Table();
  const order = table.track();
  const names = Array.from({ length: 600 }, (_, index) => `${index}`);
  for (const name of [...names, 'recent']) table.put(name);
  for (let day = 50; day < 1100; day += 10) {
    table.nowMs = day * 86_400_000;
    table.read('recent');
    order.capIdleTimes();
    t.is(table.victims(IDLE_MS_MAX).join(), names.join(), `day ${day}`);
  }
});
