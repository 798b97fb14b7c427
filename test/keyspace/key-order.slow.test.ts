import test from 'ava';
import { Arena } from '../../src/base/arena.ts';
import { KEY_BYTES_MAX, KeyIndex } from '../../src/base/key-index.ts';
import { Prng } from '../../src/base/prng.ts';
import { KeyOrder, ORDER_BYTES_PER_KEY_MAX } from '../../src/keyspace/key-order.ts';
import fc from '../helpers/fast-check.ts';

/** Counts how often the ordered index reads a key. */
class CountingIndex extends KeyIndex {
  reads = 0;

  override keyChunk(slot: number): Uint8Array {
    this.reads += 1;
    return super.keyChunk(slot);
  }
}

/** An ordered index whose keys are Latin-1 strings, which JavaScript compares in byte order. */
class Subject {
  readonly arena = new Arena();
  readonly index = new CountingIndex(this.arena);
  readonly order = new KeyOrder(this.arena, this.index);
  readonly slots = new Map<string, number>();

  add(key: string): void {
    if (this.slots.has(key)) return;
    const slot = this.index.insert(...rangeOf(key), 0);
    this.order.insert(slot, ...rangeOf(key));
    this.slots.set(key, slot);
  }

  remove(key: string): void {
    const slot = this.slots.get(key);
    if (slot === undefined) return;
    this.order.remove(slot);
    this.index.remove(slot);
    this.slots.delete(key);
  }

  get bytesPerKey(): number {
    return this.order.bytes / this.slots.size;
  }

  /** Throws unless both directions of iteration, and all seeks to `probes`, agree with a sorted array. */
  verify(probes: readonly string[] = []): void {
    const { order } = this;
    const keys = [...this.slots.keys()].sort();
    const expect = (slot: number, at: number): void => {
      if (slot !== (this.slots.get(keys[at] ?? '') ?? -1)) throw new Error(`wrong slot for position ${at}`);
    };
    for (let at = 0; at <= keys.length; at++) expect(at === 0 ? order.seek(...rangeOf('')) : order.next(), at);
    for (let at = keys.length - 1; at >= -1; at--) {
      expect(at === keys.length - 1 ? order.seekLast() : order.previous(), at);
    }
    for (const probe of probes) {
      const less = keys.findLastIndex((key) => key < probe) + 1;
      expect(order.seek(...rangeOf(probe)), less);
      if (less < keys.length) expect(order.previous(), less - 1);
      expect(order.seekBefore(...rangeOf(probe)), less - 1);
      if (less > 0) expect(order.next(), less);
    }
  }
}

/** Surrounds the key with other bytes, which the index must not read. */
function rangeOf(key: string): [Uint8Array, number, number] {
  return [Buffer.from(`\x55${key}\xaa\xaa\xaa\xaa`, 'latin1'), 1, 1 + key.length];
}

function textOf(random: Prng, alphabet: string, length: number): string {
  return Array.from({ length }, () => alphabet[random.below(alphabet.length)]).join('');
}

function shuffled<T>(items: readonly T[], random: Prng): T[] {
  const ranked = items.map((item) => ({ item, rank: random.u32() }));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
}

const SHAPES: Record<string, (random: Prng) => string> = {
  'zeros and prefixes of each other': (random) => textOf(random, '\0\0\x01\xff', 1 + random.below(12)),
  'any bytes': (random) => textOf(random, '\0\x01a\x7f\x80\xfe\xff', 1 + random.below(7)),
  'numbers in namespaces': (random) => `${['user:', 'users/eu/', 'z'][random.below(3)]}${random.below(9000)}:name`,
  'shared prefixes of many lengths': (random) => 'p'.repeat(random.below(8) * 37) + textOf(random, 'opq', 6),
};

/** Alternates between growing and shrinking, with keys in random, ascending and descending order. */
function exercise(seed: number, createKey: (random: Prng) => string, keysPerStep: number): void {
  const random = new Prng(seed);
  const subject = new Subject();
  for (let step = 0; step < 6; step++) {
    const isRemoval = step % 2 === 1;
    const present = shuffled([...subject.slots.keys()], random);
    const keys = isRemoval ? present : Array.from({ length: keysPerStep }, () => createKey(random));
    const direction = random.below(3);
    if (direction > 0) keys.sort();
    if (direction > 1) keys.reverse();
    for (const key of keys.slice(0, 1 + random.below(keys.length))) {
      if (isRemoval) subject.remove(key);
      else subject.add(key);
      if (random.below(20) === 0) subject.add(createKey(random));
    }
    const probes = present.slice(0, 5).flatMap((key) => [key, `${key}\0`, key.slice(0, -1), createKey(random)]);
    subject.verify(['', '\xff'.repeat(20), ...probes]);
  }
  for (const key of shuffled([...subject.slots.keys()], random)) subject.remove(key);
  subject.verify(['a']);
  if (subject.order.bytes !== 0 || subject.arena.usedBytes !== 0) throw new Error('an empty index holds memory');
}

for (const [name, createKey] of Object.entries(SHAPES)) {
  test(`the ordered key index agrees with a sorted array after random inserts and removals: ${name}`, async (t) => {
    const property = fc.property(fc.nat(), fc.constantFrom(100, 1000, 8000), (seed, keys) =>
      exercise(seed, createKey, keys),
    );
    await t.notThrowsAsync(() => fc.assert(property, { seed: 1, numRuns: 4 }));
  });
}

test('the ordered key index correctly sorts keys of up to 65,535 bytes that differ only at the end', async (t) => {
  const lengths = [1, 16_380, KEY_BYTES_MAX - 4, KEY_BYTES_MAX - 4];
  const createKey = (random: Prng): string => 'k'.repeat(lengths[random.below(4)] ?? 0) + textOf(random, '\0jkl', 4);
  const property = fc.property(fc.nat(), (seed) => exercise(seed, createKey, 200));
  await t.notThrowsAsync(() => fc.assert(property, { seed: 1, numRuns: 1 }));
});

const NUMBERED = Array.from({ length: 12_000 }, (_, number) => `key:${String(number).padStart(12, '0')}`);

function filledWith(keys: readonly string[]): Subject {
  const subject = new Subject();
  for (const key of keys) subject.add(key);
  return subject;
}

test('the index needs under 8.7 bytes per key if keys are inserted in ascending order', (t) => {
  t.true(filledWith(NUMBERED).bytesPerKey < 8.7);
});

test('the index needs at most 16 bytes per key in any order of insertion', (t) => {
  const orders = {
    random: shuffled(NUMBERED, new Prng(1)),
    descending: NUMBERED.toReversed(),
    'ascending before another key': ['z', ...NUMBERED],
    'one more key for each full leaf': [...NUMBERED, ...NUMBERED.filter((_, at) => at % 62 === 9).map((k) => `${k}+`)],
  };
  for (const [name, keys] of Object.entries(orders)) {
    t.true(filledWith(keys).bytesPerKey <= ORDER_BYTES_PER_KEY_MAX, name);
  }
});

test('the index shrinks as keys are removed', (t) => {
  const everyOther = [...NUMBERED.filter((_, at) => at % 2 === 0), ...NUMBERED.filter((_, at) => at % 2 === 1)];
  for (const keys of [shuffled(NUMBERED, new Prng(2)), everyOther]) {
    const subject = filledWith(NUMBERED);
    let worst = 0;
    for (const key of keys.slice(0, -1000)) {
      subject.remove(key);
      worst = Math.max(worst, subject.bytesPerKey);
    }
    t.true(worst <= ORDER_BYTES_PER_KEY_MAX, `${worst} bytes per key`);
  }
});

test('inserting a key compares it with few stored keys, even if all share a long prefix', (t) => {
  const keys = NUMBERED.map((key) => 'shared/'.repeat(20) + key);
  // The hash table accounts for one read per insertion.
  t.true(filledWith(keys).index.reads < 2.5 * keys.length);
  t.true(filledWith(shuffled(keys, new Prng(3))).index.reads < 4 * keys.length);
});

test('moving a cursor throws if a key was inserted after the cursor was positioned', (t) => {
  const subject = filledWith(['a', 'b']);
  subject.order.seekLast();
  subject.add('c');
  t.throws(() => subject.order.previous(), { message: /no position/ });
});

test('clear frees every node of the ordered key index', (t) => {
  const subject = filledWith(NUMBERED);
  subject.order.clear();
  subject.index.clear();
  subject.slots.clear();
  t.is(subject.arena.usedBytes, 0);
  subject.add('a');
  t.notThrows(() => subject.verify(['a']));
});
