/** Compares `RangeMap` and `FeedTable` with simple models. */
import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { readU32 } from '../../../src/base/bytes.ts';
import { WriteKind } from '../../../src/protocol/operations.ts';
import { EntryKind } from '../../../src/replication/entry-kind.ts';
import { Feed, FeedReader } from '../../../src/state/feeds/feed.ts';
import { PrefixIndex } from '../../../src/state/feeds/prefix-index.ts';
import { kindOfId, RangeMap } from '../../../src/state/feeds/range-map.ts';
import * as bodies from '../../helpers/bodies.ts';
import fc from '../../helpers/fast-check.ts';
import { Replica } from '../snapshot/support/history.ts';

const KEYS = ['a', 'ab', 'abc', 'b', '\u0000', 'a'.repeat(65_534), 'a'.repeat(65_535)];
/** Every key as a single key and as a prefix, and the empty prefix. */
const RANGES = [...KEYS.map((key) => [false, key] as const), ...['', ...KEYS].map((key) => [true, key] as const)].map(
  ([isPrefix, text]) => ({ isPrefix, kind: Number(isPrefix), text, bytes: Buffer.from(text) }),
);
type Range = (typeof RANGES)[number];
const anyRange = fc.nat(RANGES.length - 1).map((index) => RANGES[index] as Range);

test('RangeMap lookups of watched keys and prefixes agree with a Map after random additions and removals', async (t) => {
  const property = fc.property(fc.array(anyRange, { maxLength: 40, size: 'max' }), (toggled) => {
    const arena = new Arena();
    const map = new RangeMap<number>(arena);
    const model = new Map<Range, number>();
    for (const range of toggled) {
      const { kind, bytes } = range;
      const id = model.get(range);
      if (id !== undefined) map.remove(id);
      if (!model.delete(range)) model.set(range, map.add(kind, bytes, 0, bytes.length, Number));
    }
    t.deepEqual([map.size, new Set(model.values()).size], [model.size, model.size]);
    for (const range of RANGES) t.is(map.get(range.kind, range.bytes, 0, range.bytes.length), model.get(range) ?? null);
    for (const [{ kind, bytes }, id] of model)
      t.true(id < map.capacity && kindOfId(id) === kind && bytes.equals(map.rangeAt(id)));
    map.discard();
    t.is(arena.usedBytes, 0);
  });
  await fc.assert(property, { numRuns: 50 });
});

test('for any key, PrefixIndex finds exactly the watched prefixes that match it, longest first', async (t) => {
  const text = fc.string({ unit: fc.constantFrom('a', 'b', '\u0000'), maxLength: 4 });
  const property = fc.property(fc.array(text, { maxLength: 80, size: 'max' }), fc.array(text), (toggled, keys) => {
    const map = new RangeMap<Feed>(new Arena());
    const index = new PrefixIndex(map);
    const model = new Set<string>();
    for (const prefix of toggled) {
      const bytes = Buffer.from(prefix);
      if (model.delete(prefix)) {
        const feed = map.get(1, bytes, 0, bytes.length) as Feed;
        index.remove(feed);
        map.remove(feed.id);
      } else {
        model.add(prefix);
        index.add(map.add(1, bytes, 0, bytes.length, (id) => new Feed(id, 1, 1)));
      }
    }
    for (const key of [...keys, ...toggled]) {
      const found: string[] = [];
      for (let feed = index.longestMatch(Buffer.from(`x${key}a`), 1, 1 + key.length); feed; feed = feed.parent)
        found.unshift(Buffer.from(map.rangeAt(feed.id)).toString());
      t.is(JSON.stringify(found), JSON.stringify([...model].filter((prefix) => key.startsWith(prefix)).sort()));
    }
    t.pass();
  });
  await fc.assert(property, { numRuns: 100 });
});

test('PrefixIndex finds all matches while thousands of nested prefixes are added and removed', (t) => {
  const map = new RangeMap<Feed>(new Arena());
  const index = new PrefixIndex(map);
  const scattered = Array.from({ length: 3000 }, (_, at) => Buffer.from(String((at * 1237) % 3000)));
  const sorted = scattered.toSorted(Buffer.compare);
  const isMatched = (key: Buffer): boolean => {
    let found = index.longestMatch(key, 0, key.length);
    for (let end = key.length; end > 0; end -= 1) {
      const feed = map.get(1, key, 0, end);
      if (feed === null) continue;
      if (feed !== found) return false;
      found = feed.parent;
    }
    return found === null;
  };
  for (const [step, bytes] of [...scattered, ...sorted, ...sorted, ...scattered].entries()) {
    const feed = map.get(1, bytes, 0, bytes.length);
    if (feed === null) index.add(map.add(1, bytes, 0, bytes.length, (id) => new Feed(id, 1, 1)));
    else {
      index.remove(feed);
      map.remove(feed.id);
    }
    if (step % 500 === 499) t.true(sorted.every(isMatched), `after step ${step}`);
  }
});

function batchesOf(feed: Feed): number[] {
  if (feed.headOperation === feed.floorOperation) return [];
  const reader = new FeedReader().seek(feed, feed.floorEpoch, feed.floorOperation);
  const operations: number[] = [];
  do operations.push(readU32(reader.bytes, reader.start + 4));
  while (reader.next());
  return operations;
}

/** A replica, and for each registered range the operations that its feed must hold. */
class Subject {
  readonly replica = new Replica();
  readonly model = new Map<Range, number[]>();
  readonly #existing = new Set<string>();
  #operation = 0;

  constructor() {
    this.#apply(EntryKind.attach, bodies.attach({ partition: 0, session: Buffer.alloc(16, 160) }).subarray(4));
  }

  #apply(kind: number, body: Uint8Array): void {
    this.#operation += 1;
    this.replica.apply({ epoch: 1, operation: this.#operation, kind, timeMs: 1, body });
  }

  feed(range: Range, isAdded: boolean): void {
    this.#apply(EntryKind.feed, Buffer.concat([Buffer.of(isAdded ? 1 : 2, range.kind), range.bytes]));
    if (isAdded) this.model.set(range, this.model.get(range) ?? []);
    else this.model.delete(range);
  }

  write(key: string, isAdded: boolean): void {
    const body = bodies.write({ attachment: (1n << 32n) + 1n, sequence: this.#operation, key });
    this.#apply(isAdded ? WriteKind.put : WriteKind.remove, body.subarray(4));
    if (isAdded) this.#existing.add(key);
    else if (!this.#existing.delete(key)) return;
    for (const [{ isPrefix, text }, operations] of this.model)
      if (isPrefix ? key.startsWith(text) : key === text) operations.push(this.#operation);
  }
}

test('the event buffer of a watched key or prefix holds exactly the changes made since watching began', async (t) => {
  const step = fc.tuple(fc.oneof(anyRange, fc.constantFrom(...KEYS)), fc.constantFrom(true, true, false));
  const property = fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
    const subject = new Subject();
    for (const [target, isAdded] of steps) {
      if (typeof target === 'string') subject.write(target, isAdded);
      else subject.feed(target, isAdded);
    }
    const { feeds } = subject.replica.state;
    for (const range of RANGES) {
      const feed = feeds.find(range.kind, range.bytes, 0, range.bytes.length);
      t.deepEqual(feed && batchesOf(feed), subject.model.get(range) ?? null);
    }
    const ranges = [...subject.model.keys()];
    t.is(
      feeds.rangeBytes.used,
      ranges.reduce((sum, { text }) => sum + text.length, 0),
    );
    for (const range of ranges) subject.feed(range, false);
    t.deepEqual([feeds.size, feeds.bytes], [0, 0]);
  });
  await fc.assert(property, { numRuns: 50 });
});
