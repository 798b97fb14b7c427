import assert from 'node:assert/strict';
import test from 'ava';
import { writeU48 } from '../../src/base/bytes.ts';
import { ENTRY_HEAD_BYTES, ReplicationLog } from '../../src/replication/replication-log.ts';
import fc from '../helpers/fast-check.ts';

interface Entry {
  readonly epoch: number;
  readonly operation: number;
  readonly kind: number;
  readonly timeMs: number;
  readonly body: Uint8Array;
  readonly owner: object | null;
  readonly tag: number;
}

function bytesOf(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

/** Encodes an entry as in a replication record: kind, time and body. */
function rawEntry(kind: number, timeMs: number, body: Uint8Array): Uint8Array {
  const raw = new Uint8Array(ENTRY_HEAD_BYTES + body.length);
  raw[0] = kind;
  writeU48(raw, 1, timeMs);
  raw.set(body, ENTRY_HEAD_BYTES);
  return raw;
}

function entryAt(log: ReplicationLog, position: number): Entry {
  const offset = log.offset(position);
  return {
    epoch: log.epoch(position),
    operation: log.operation(position),
    kind: log.kind(position),
    timeMs: log.timeMs(position),
    body: log.data(position).slice(offset + ENTRY_HEAD_BYTES, offset + log.length(position)),
    owner: log.owner(position),
    tag: log.owner(position) === null ? 0 : log.tag(position),
  };
}

/** Applies each change to both the log and a plain array. The entries before index `first` are dropped. */
class Model {
  readonly log = new ReplicationLog();
  readonly entries: Entry[] = [];
  first = 0;

  append(body: Uint8Array, seed: number, raw: boolean): void {
    const entry = {
      epoch: 2 ** 32 - 1 - (seed % 3),
      operation: 2 ** 31 - 1 - seed,
      kind: 1 + (seed % 10),
      timeMs: 2 ** 41 + seed,
      body,
      owner: null,
      tag: 0,
    };
    const { epoch, operation, kind, timeMs } = entry;
    const source = raw ? rawEntry(kind, timeMs, body) : body;
    // The log copies an entry differently if it is part of a large chunk.
    const framed = Uint8Array.of(9, 9, 9, ...source, ...new Uint8Array(seed % 2 === 0 ? 1 : 300).fill(9));
    const [start, end] = [3, 3 + source.length];
    if (raw) this.log.appendRaw(epoch, operation, framed, start, end);
    else this.log.append(epoch, operation, kind, timeMs, framed, start, end);
    this.entries.push(entry);
  }

  dropBefore(count: number): void {
    this.first += count % (this.entries.length - this.first + 1);
    this.log.dropBefore(this.first);
  }

  truncate(count: number): void {
    const kept = this.first + (count % (this.entries.length - this.first + 1));
    this.entries.length = kept;
    this.log.truncate(kept);
  }

  own(at: number, tag: number): void {
    const kept = this.entries.length - this.first;
    if (kept === 0) return;
    const position = this.first + (at % kept);
    const owner = { tag };
    this.log.setOwner(position, owner, tag);
    this.entries[position] = { ...(this.entries[position] as Entry), owner, tag };
  }

  kept(): Entry[] {
    return this.entries.slice(this.first);
  }

  found(): Entry[] {
    const found: Entry[] = [];
    for (let position = this.log.first; position < this.log.next; position += 1)
      found.push(entryAt(this.log, position));
    return found;
  }
}

/** Generates mostly small bodies, and some about as large as the log's initial ring buffer. */
const body = fc.oneof(
  { weight: 8, arbitrary: fc.uint8Array({ maxLength: 300 }) },
  { weight: 1, arbitrary: fc.integer({ min: 1500, max: 5000 }).map((length) => new Uint8Array(length).fill(length)) },
);
const command = fc.oneof(
  { weight: 6, arbitrary: fc.record({ act: fc.constantFrom('append', 'appendRaw'), body, count: fc.nat(1000) }) },
  {
    weight: 4,
    arbitrary: fc.record({
      act: fc.constantFrom('drop', 'drop', 'truncate', 'own'),
      body: fc.constant(new Uint8Array(0)),
      count: fc.nat(1000),
    }),
  },
);

test('the replication log agrees with an array after random appends, drops and truncations', async (t) => {
  const run = fc.property(fc.array(command, { minLength: 20, maxLength: 120 }), (commands) => {
    const model = new Model();
    for (const { act, body: bytes, count } of commands) {
      if (act === 'append' || act === 'appendRaw') model.append(bytes, count, act === 'appendRaw');
      else if (act === 'drop') model.dropBefore(count);
      else if (act === 'truncate') model.truncate(count);
      else model.own(count, count);
      t.is(model.log.first, model.first);
      t.is(model.log.next, model.entries.length);
    }
    t.deepEqual(model.found(), model.kept());
    const used = model.kept().reduce((sum, entry) => sum + ENTRY_HEAD_BYTES + entry.body.length, 0);
    t.is(model.log.usedBytes, used);
  });
  await fc.assert(run, { numRuns: 150 });
});

test('the memory of the log stays constant while old entries are dropped as new ones arrive', (t) => {
  const log = new ReplicationLog();
  const bytesAtFirst = log.bytes;
  const text = bytesOf('x'.repeat(100));
  for (let count = 1; count <= 10_000; count += 1) {
    log.append(1, count, 2, count, text, 0, text.length);
    log.dropBefore(log.next - 10);
  }
  t.is(log.bytes, bytesAtFirst);
  t.is(log.next, 10_000);
  t.is(log.operation(log.first), 9991);
});

test('the log grows to store an entry that is larger than its buffer', (t) => {
  const log = new ReplicationLog();
  const large = new Uint8Array(100_000).fill(7);
  log.append(1, 1, 2, 5, bytesOf('small'), 0, 5);
  log.append(1, 2, 2, 6, large, 0, large.length);
  t.deepEqual(entryAt(log, 0).body, bytesOf('small'));
  t.deepEqual(entryAt(log, 1).body, large);
  t.true(log.bytes > 100_000);
});

test('the log frees the memory of a burst of large entries as they are dropped', (t) => {
  const log = new ReplicationLog();
  const large = new Uint8Array(64 * 1024);
  for (let count = 1; count <= 100; count += 1) log.append(1, count, 2, 6, large, 0, large.length);
  t.true(log.bytes > 100 * large.length);
  log.dropBefore(99);
  t.true(log.bytes < 3 * large.length);
  t.is(log.length(99), ENTRY_HEAD_BYTES + large.length);
  log.dropBefore(100);
  t.true(log.bytes < 100_000);
  t.is(log.append(1, 101, 2, 6, large, 0, large.length), 100);
  t.deepEqual(entryAt(log, 100).body, large);
});

test('append copies the entry, so later changes to the source buffer do not affect it', (t) => {
  const log = new ReplicationLog();
  const source = bytesOf('before');
  log.append(1, 1, 2, 5, source, 0, source.length);
  source.fill(0);
  t.deepEqual(entryAt(log, 0).body, bytesOf('before'));
});

test("when an entry is compacted or truncated, the log drops its reference to the requester that was waiting for the entry's reply", (t) => {
  const log = new ReplicationLog();
  const nothing = new Uint8Array(0);
  for (let count = 1; count <= 3; count += 1) {
    log.setOwner(log.append(1, count, 2, 5, nothing, 0, 0), { count }, count);
  }
  log.dropBefore(1);
  log.truncate(2);
  t.is(log.owner(0), null);
  t.deepEqual(log.owner(1), { count: 2 });
  t.is(log.owner(2), null);
});

test('dropping or truncating at a position outside the log throws an AssertionError', (t) => {
  const log = new ReplicationLog();
  const nothing = new Uint8Array(0);
  for (let count = 1; count <= 3; count += 1) log.append(1, count, 2, 5, nothing, 0, 0);
  log.dropBefore(2);
  t.throws(() => log.dropBefore(4), { name: 'AssertionError' });
  t.throws(() => log.truncate(1), { name: 'AssertionError' });
  t.throws(() => log.truncate(4), { name: 'AssertionError' });
  log.dropBefore(1);
  t.is(log.first, 2);
});

test('after a large entry is dropped, the log keeps its enlarged buffer for reuse until releaseSpareBytes() is called', (t) => {
  const log = new ReplicationLog();
  const bytesAtFirst = log.bytes;
  const batch = new Uint8Array(50_000).fill(7);
  log.append(1, 1, 2, 6, batch, 0, batch.length);
  const data = log.data(0);
  log.dropBefore(1);
  log.append(1, 2, 2, 6, batch, 0, batch.length);
  log.releaseSpareBytes();
  t.true(log.data(1) === data);
  t.deepEqual(entryAt(log, 1).body, batch);
  log.dropBefore(2);
  t.is(log.bytes, bytesAtFirst, 'the postponed release happens when the log is empty');
  log.append(1, 3, 2, 6, batch, 0, batch.length);
  log.dropBefore(3);
  t.true(log.bytes > batch.length);
  log.releaseSpareBytes();
  t.is(log.bytes, bytesAtFirst);
});

test('a log that was long releases its metadata when it is empty, and then grows again', (t) => {
  const log = new ReplicationLog();
  for (const epoch of [1, 2]) {
    for (let at = 1; at <= 50_000; at += 1) log.append(epoch, at, 1, 0, new Uint8Array(8), 0, 8);
    t.deepEqual([log.epoch(log.first), log.operation(log.first), log.operation(log.next - 1)], [epoch, 1, 50_000]);
    log.dropBefore(log.next);
    log.releaseSpareBytes();
    t.true(log.bytes < 100_000, `${log.bytes} bytes`);
  }
});

test('a log of several segments agrees with an array after random appends, drops and truncations', async (t) => {
  const source = Buffer.alloc(5_000_000, 'a pattern whose period is prime');
  const batch = fc.constantFrom([1, 10], [3, 900_000], [100, 50_000], [1, 4_500_000], [40_000, 4]);
  const share = fc.constantFrom(0, 0, 0, 0.01, 0.5, 1);
  const run = fc.property(fc.array(fc.tuple(batch, share, share), { minLength: 8, maxLength: 12 }), (rounds) => {
    const log = new ReplicationLog();
    const model: { readonly start: number; readonly end: number }[] = [];
    for (const [[count, length], dropped, truncated] of rounds) {
      for (let start = 0; start < count; start += 1) {
        const entry = { start, end: start + length };
        log.setOwner(log.append(1, model.push(entry), 2, start, source, start, entry.end), entry, start);
      }
      log.dropBefore(log.first + Math.floor(dropped * (log.next - log.first)));
      model.length -= Math.floor(truncated * (log.next - log.first));
      log.truncate(model.length);
      let bytes = 0;
      for (let position = model.length - 1; position >= log.first; position -= 1) {
        const { start, end } = model[position] as (typeof model)[number];
        const at = log.offset(position);
        bytes += ENTRY_HEAD_BYTES + end - start;
        assert.equal(log.owner(position), model[position]);
        assert.equal(log.operation(position), position + 1);
        assert.equal(log.timeMs(position), start);
        assert.equal(
          source.compare(log.data(position), at + ENTRY_HEAD_BYTES, at + log.length(position), start, end),
          0,
        );
        assert.ok(log.bytesFrom(position) >= bytes && log.bytesFrom(position) < bytes + source.length);
      }
      t.is(log.usedBytes, bytes);
    }
    log.dropBefore(log.next);
    log.releaseSpareBytes();
    t.true(log.bytes < 100_000, `${log.bytes} bytes`);
  });
  await fc.assert(run, { numRuns: 10 });
});

test('a large log grows without moving its entries, and reuses its buffers while its size is constant', (t) => {
  for (const [count, length] of [
    [200, 60_000],
    [150_000, 1],
  ] as const) {
    const log = new ReplicationLog();
    const bytes = new Uint8Array(length);
    const append = (): number => log.append(1, 1, 1, 0, bytes, 0, length);
    while (log.next < count / 2) append();
    const data = log.data(0);
    while (log.next < count) append();
    t.true(log.data(0) === data);
    const buffers = new Set<Uint8Array>();
    while (log.next < 4 * count) {
      buffers.add(log.data(append()));
      log.dropBefore(log.first + 1);
    }
    t.is(buffers.size, 4);
  }
});

test('a log that is never empty leaves the reserve and releases its buffers after a backlog', (t) => {
  for (const backlog of [500, 3000, 10_000]) {
    const log = new ReplicationLog();
    while (log.next < backlog) log.append(1, log.next, 1, log.next, new Uint8Array(1000), 0, 1000);
    log.setOwner(backlog - 1, t, 1);
    log.isInReserve = true;
    log.releaseSpareBytes();
    t.true(log.isInReserve);
    log.dropBefore(backlog - 10);
    t.false(log.isInReserve);
    t.true(log.bytes < 100_000, `${log.bytes} bytes`);
    for (let position = log.first; position < backlog; position += 1) t.is(log.timeMs(position), position);
    t.true(log.owner(backlog - 1) === t);
  }
});

test('the sizes of a log include what its entries build, after random appends, drops and truncations', async (t) => {
  const run = fc.property(fc.array(fc.tuple(fc.array(fc.nat(3)), fc.nat(3), fc.nat(3))), (rounds) => {
    const log = new ReplicationLog();
    const built: number[] = [];
    const builtFrom = (position: number): number => built.slice(position).reduce((sum, bytes) => sum + bytes, 0);
    for (const [sizes, dropped, truncated] of rounds) {
      for (const size of sizes) {
        log.append(1, built.push(size * 1024), 2, 0, new Uint8Array(0), 0, 0);
        log.addBuiltBytes(size * 1024);
      }
      log.dropBefore(Math.min(log.next, log.first + dropped));
      built.length = Math.max(log.first, log.next - truncated);
      log.truncate(built.length);
      for (let at = log.first; at <= log.next; at += 1) t.is(log.builtBytesFrom(at), builtFrom(at));
      t.is(log.usedBytes, builtFrom(log.first) + (log.next - log.first) * ENTRY_HEAD_BYTES);
    }
  });
  await fc.assert(run);
});
