/** S36: a differential snapshot turns any base copy into the primary's keys, and reports exactly what it changed. */
import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import type { Watermark } from '../../../src/durable/store-port.ts';
import { RowWriter } from '../../../src/durable/stored-rows.ts';
import { BucketDigest, bucketCountFor } from '../../../src/keyspace/bucket-digest.ts';
import { REMOVAL_KEY, removalEnd } from '../../../src/keyspace/change-tracker.ts';
import { contentDigest } from '../../../src/keyspace/content-digest.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import type { BaseOffer } from '../../../src/state/snapshot/base-comparison.ts';
import { BaseCopy } from '../../../src/state/snapshot/base-copy.ts';
import { StateLoader } from '../../../src/state/snapshot/state-loader.ts';
import { StateSnapshot } from '../../../src/state/snapshot/state-snapshot.ts';
import fc from '../../helpers/fast-check.ts';
import { emptyState } from './support/history.ts';

type Entry = readonly [value: string, operation: number, deadlineMs: number];
type Keys = ReadonlyMap<string, Entry>;

const EPOCH = 3_000_000_000;
const HEAD = { partition: 0, epoch: EPOCH, operation: 10, position: 10, timeMs: 1, epochs: [] };
const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text);

function put(into: Pick<RowWriter, 'entry'> | PartitionState['keys'], name: string, [text, ...numbers]: Entry): void {
  const [key, value] = [bytesOf(name), bytesOf(text)];
  const fields = [key, 0, key.length, value, 0, value.length, EPOCH, ...numbers] as const;
  if ('put' in into) into.put(...fields);
  else into.entry(...fields);
}

function stateOf(keys: Keys): PartitionState {
  const state = emptyState(new Arena({ low: 1, high: 2 }));
  for (const [name, entry] of keys) put(state.keys, name, entry);
  state.restoredAt(HEAD.epoch, HEAD.operation, HEAD.timeMs);
  return state;
}

function baseOf(arena: Arena, keys: Keys): BaseCopy {
  const base = new BaseCopy(arena, { keys: keys.size } as Watermark, true);
  const rows = new RowWriter();
  for (const [name, entry] of keys) put(rows, name, entry);
  base.add(rows.take());
  return base;
}

function offerOf({ keys, digest }: BaseCopy): BaseOffer {
  return { keys: keys.size, digest: BucketDigest.decode((digest as BucketDigest).encode()) as BucketDigest };
}

/** Returns the slices of a snapshot. `meanwhile` is called before every step. */
function slicesOf(state: PartitionState, offer: BaseOffer, meanwhile = (): void => undefined): Uint8Array[] {
  const snapshot = new StateSnapshot(state, HEAD, () => true, offer);
  for (; snapshot.isPreparing; snapshot.prepare()) meanwhile();
  const slices: Uint8Array[] = [];
  for (let slice = snapshot.next(4096); slice !== null; slice = snapshot.next(4096)) {
    slices.push(slice);
    meanwhile();
  }
  return slices;
}

function load(arena: Arena, base: BaseCopy | null, slices: readonly Uint8Array[]): PartitionState {
  const loader = new StateLoader(arena, emptyState, () => base);
  for (const slice of slices) loader.take(slice);
  return loader.state();
}

const manyKeys = (count: number): Map<string, Entry> =>
  new Map(Array.from({ length: count }, (_, index) => [`k${index}`, ['value', 1, 0]]));

const name = fc.nat(120).map((index) => `k${index}`);
const entry: fc.Arbitrary<Entry> = fc.tuple(
  fc.constantFrom('', 'value', 'other', 'l'.repeat(40_000), 'm'.repeat(40_000)),
  fc.constantFrom(1, 2),
  fc.constantFrom(0, 5, 2 ** 32 + 5),
);
const changes = fc.array(fc.tuple(name, fc.option(entry, { freq: 3 })), { maxLength: 20 });

function changed(keys: Keys, list: readonly (readonly [string, Entry | null])[]): Keys {
  const result = new Map(keys);
  for (const [key, value] of list) value === null ? result.delete(key) : result.set(key, value);
  return result;
}

test('an incremental snapshot brings any outdated replica up to date, even during writes', async (t) => {
  const property = fc.property(changes, changes, fc.array(name), (first, second, later) => {
    const before = changed(manyKeys(100), first);
    const after = changed(before, second);
    const arena = new Arena();
    const base = baseOf(arena, before);
    const primary = stateOf(after);
    const digest = contentDigest(primary.keys);
    const slices = slicesOf(primary, offerOf(base), () => put(primary.keys, later.pop() ?? 'k0', ['later', 11, 0]));
    const { keys, storedDifference } = load(arena, base, slices);
    t.is(contentDigest(keys), digest);
    t.is(primary.keys.watchedBytes, 0);

    const slots = storedDifference?.slots;
    const removals = Buffer.concat(storedDifference?.removals ?? []);
    const written = [...after].filter(([key, value]) => before.get(key)?.join() !== value.join());
    t.deepEqual(slots, Int32Array.from(written, ([key]) => keys.find(bytesOf(key), 0, key.length)).sort());
    const removed = new Set<string>();
    for (let at = 0; at < removals.length; at = removalEnd(removals, at))
      removed.add(new TextDecoder().decode(removals.subarray(at + REMOVAL_KEY, removalEnd(removals, at))));
    t.deepEqual(removed, new Set([...before.keys()].filter((key) => !after.has(key))));
  });
  await fc.assert(property, { seed: 1, numRuns: 100 });
});

test('an incremental snapshot stays small when one of 20,000 keys has changed', (t) => {
  const before = manyKeys(20_000);
  const slices = slicesOf(stateOf(changed(before, [['k7', null]])), offerOf(baseOf(new Arena(), before)));
  t.true(Buffer.concat(slices).length < bucketCountFor(20_000) / 8 + 1000);
});

test('an incremental snapshot is rejected if the receiver no longer has the base data that it was computed against', (t) => {
  const keys = manyKeys(100);
  const slices = slicesOf(stateOf(keys), offerOf(baseOf(new Arena(), keys)));
  const others = [changed(keys, [['k1', ['other', 1, 0]]]), manyKeys(1000), null];
  const messages = [/not the one that the sender compared/, /another number of buckets/, /no longer has the base copy/];
  for (const [index, other] of others.entries()) {
    const arena = new Arena();
    t.throws(() => load(arena, other && baseOf(arena, other), slices), { message: messages[index] as RegExp });
    t.is(arena.usedBytes, 0);
  }
});

test('a large base copy is replaced by a full snapshot only if more than a quarter of its buckets differ', (t) => {
  const isIncremental = (remaining: number): boolean => {
    const arena = new Arena();
    const base = baseOf(arena, manyKeys(100));
    const slices = slicesOf(stateOf(manyKeys(remaining)), { ...offerOf(base), keys: 10_000_000 });
    return load(arena, base, slices).storedDifference !== null;
  };
  t.deepEqual([98, 80].map(isIncremental), [true, false]);
});

test('an incremental snapshot removes more than 100,000 keys in small steps', (t) => {
  const arena = new Arena();
  const base = baseOf(arena, manyKeys(150_000));
  const primary = stateOf(manyKeys(3));
  const loader = new StateLoader(arena, emptyState, () => base);
  const offer = { ...offerOf(base), keys: 1 }; // With the true number, the primary would send a full snapshot.
  const sizes = [base.keys.size];
  for (const slice of slicesOf(primary, offer)) loader.take(slice);
  for (sizes.push(base.keys.size); loader.isFinishing; sizes.push(base.keys.size)) loader.finishStep();
  t.true(sizes.every((size, step) => size - (sizes[step + 1] ?? 3) <= 2000));
  const { keys, storedDifference } = loader.state();
  t.is(contentDigest(keys), contentDigest(primary.keys));
  t.is(storedDifference, null);
});

test('a base copy does not allocate memory for all the keys that a corrupt watermark claims', (t) => {
  t.true(new BaseCopy(new Arena(), { keys: 2 ** 40 } as Watermark, true).bytes < 2 ** 30);
});

test('`BucketDigest`, the checksum that replicas use to compare their keys, matches a known test vector and rejects encodings of invalid length', (t) => {
  const digest = new BucketDigest(8);
  put(digest, 'key', ['value', 7, 2 ** 40]);
  t.deepEqual([digest.lastBucket, ...digest.total()], [0, 976_015_331, 1_591_322_024]);
  for (const length of [0, 7, 32, 65, 96, 2 ** 20]) t.is(BucketDigest.decode(new Uint8Array(length)), null);
});
