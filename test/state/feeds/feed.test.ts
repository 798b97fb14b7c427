import test from 'ava';
import { readU32 } from '../../../src/base/bytes.ts';
import { BATCH_BYTES_MAX, Feed, FeedReader } from '../../../src/state/feeds/feed.ts';
import { FeedBudget, RECENT_TICKS } from '../../../src/state/feeds/feed-budget.ts';
import fc from '../../helpers/fast-check.ts';

const EPOCH = 0xf000_0000;

/** Appends an event that consists of the byte `fill`. */
function append(budget: FeedBudget, feed: Feed, operation: number, size: number, fill: number): void {
  const { bytes } = feed;
  const chunk = feed.append(EPOCH, operation, operation, size);
  chunk?.bytes.fill(fill, chunk.length - size, chunk.length);
  if (chunk !== null) chunk.writtenAt = budget.ticks;
  if (feed.bytes !== bytes) budget.onResized(feed, bytes);
}

function batchesAfter(feed: Feed, operation: number): [number, Buffer][] {
  const batches: [number, Buffer][] = [];
  const reader = new FeedReader().seek(feed, EPOCH, operation);
  do
    batches.push([
      readU32(reader.bytes, reader.start + 4),
      Buffer.from(reader.bytes.subarray(reader.start + 12, reader.end)),
    ]);
  while (reader.next());
  return batches;
}

test('a watch event buffer returns exactly the events after a given position', async (t) => {
  const size = fc.oneof(
    { weight: 6, arbitrary: fc.integer({ min: 1, max: 300 }) },
    fc.integer({ min: 1, max: 20_000 }),
  );
  const entry = fc.tuple(fc.nat(2), fc.array(size, { minLength: 1, maxLength: 5 }));
  const property = fc.property(
    fc.array(entry, { size: 'large' }),
    fc.integer({ min: 0, max: 300_000 }),
    (entries, bytesMax) => {
      const budget = new FeedBudget(bytesMax);
      const feeds = [0, 1, 2].map((id) => ({ feed: new Feed(id, EPOCH, 1, id % 2), model: [] as [number, Buffer][] }));
      for (const [index, [id, sizes]] of entries.entries()) {
        const { feed, model } = feeds[id] as (typeof feeds)[number];
        for (const [fill, length] of sizes.entries()) append(budget, feed, index + 2, length, index + fill);
        model.push([index + 2, Buffer.concat(sizes.map((length, fill) => Buffer.alloc(length, index + fill)))]);
        t.true(budget.bytes <= bytesMax && budget.bytes === feeds.reduce((sum, one) => sum + one.feed.bytes, 0));
      }
      for (const { feed, model } of feeds) {
        t.is(feed.headOperation, model.at(-1)?.[0] ?? 1);
        for (let cursor = feed.floorOperation; cursor < feed.headOperation; cursor += 1) {
          const [found, expected] = [batchesAfter(feed, cursor), model.filter(([operation]) => operation > cursor)];
          const isSame = found.every(
            ([operation, bytes], at) => operation === expected[at]?.[0] && bytes.equals(expected[at][1]),
          );
          t.true(found.length === expected.length && isSame);
        }
      }
    },
  );
  await fc.assert(property, { numRuns: 60 });
});

test('when watch event buffers exceed their memory budget, the largest buffer loses its events first', (t) => {
  const budget = new FeedBudget(200_000);
  const [quiet, busy] = [new Feed(0, EPOCH, 1), new Feed(1, EPOCH, 1)];
  append(budget, quiet, 2, 10, 0);
  for (let operation = 3; operation < 5000; operation += 1) append(budget, busy, operation, 100, 0);
  t.is(quiet.floorOperation, 1);
  t.true(busy.floorOperation > 3000 && busy.floorOperation < 4000, `${busy.floorOperation}`);
});

test('when watch buffers run out of memory, old events are dropped to make room for a new large batch of events', (t) => {
  const budget = new FeedBudget(1_000_000);
  const feeds = Array.from({ length: 1000 }, (_, id) => new Feed(id, EPOCH, 1));
  for (const feed of feeds) append(budget, feed, 2, 1000, 0);
  budget.ticks += RECENT_TICKS;
  const large = feeds.at(-1) as Feed;
  append(budget, large, 3, 20_000, 0);
  t.is(batchesAfter(large, 2).length, 1);
  t.true(budget.bytes <= 1_000_000);
  budget.ticks += RECENT_TICKS;
  append(budget, feeds[0] as Feed, 4, 5000, 0);
  t.deepEqual([large.floorOperation, batchesAfter(feeds[0] as Feed, 2).length], [3, 1]);
});

test("one user's many small watches do not displace the buffered events of another user's watch", (t) => {
  const budget = new FeedBudget(1_000_000);
  const backlog = new Feed(0, EPOCH, 1, 1);
  const others = Array.from({ length: 500 }, (_, id) => new Feed(id, EPOCH, 1, 2));
  for (let operation = 2; operation < 300; operation += 1) append(budget, backlog, operation, 1000, 0);
  budget.ticks += RECENT_TICKS;
  for (let operation = 300; operation < 320; operation += 1)
    for (const feed of others) append(budget, feed, operation, 1000, 0);
  t.is(backlog.floorOperation, 1);
  t.true(budget.bytes > 900_000 && budget.bytes <= 1_000_000);
});

test('when watch event buffers run out of memory, a large new batch of events for one user displaces the old events of other users', (t) => {
  const budget = new FeedBudget(1_000_000);
  const feeds = Array.from({ length: 1000 }, (_, id) => new Feed(id, EPOCH, 1, id));
  for (const feed of feeds) append(budget, feed, 2, 1000, 0);
  budget.ticks += RECENT_TICKS;
  const large = feeds.at(-1) as Feed;
  append(budget, large, 3, 20_000, 0);
  t.is(batchesAfter(large, 2).length, 1);
});

test('watch event buffers that share a small memory budget always retain their latest events', (t) => {
  const budget = new FeedBudget(512 * 1024);
  const feeds = Array.from({ length: 32 }, (_, id) => new Feed(id, EPOCH, 1));
  let fewest = Number.POSITIVE_INFINITY;
  for (let operation = 2; operation < 1000; operation += 1) {
    for (const feed of feeds) append(budget, feed, operation, 100, 0);
    if (operation > 200) fewest = Math.min(fewest, ...feeds.map(({ floorOperation }) => operation - floorOperation));
  }
  t.true(fewest >= 40, `${fewest} batches`);
});

test('a watch event buffer is emptied when a single log entry produces more events than the size limit allows', (t) => {
  const budget = new FeedBudget();
  const feed = new Feed(0, EPOCH, 1);
  append(budget, feed, 2, 10, 0);
  for (let bytes = 0; bytes < BATCH_BYTES_MAX + 200_000; bytes += 60_000) append(budget, feed, 3, 60_000, 0);
  t.deepEqual([feed.floorOperation, feed.headOperation, budget.bytes], [3, 3, 0]);
  append(budget, feed, 4, 1, 9);
  t.deepEqual(batchesAfter(feed, 3), [[4, Buffer.of(9)]]);
});
