/** Tests scans across failovers on real key tables, whose replicas store the same keys in different slots. */
import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { readU16, readU32 } from '../../../src/base/bytes.ts';
import { Prng } from '../../../src/base/prng.ts';
import { type Page, pagesOf, SeenKeys } from '../../../src/client/requests/unordered-scan.ts';
import { codeOfWire, KeyvalError } from '../../../src/errors.ts';
import { KeyTable } from '../../../src/keyspace/key-table.ts';
import { writeScanPage } from '../../../src/node/partition/scan-page.ts';
import * as codec from '../../../src/protocol/client-codec.ts';
import * as bodies from '../../helpers/bodies.ts';
import fc from '../../helpers/fast-check.ts';
import { Caller } from '../../node/support/caller.ts';

interface Entry {
  readonly keyBytes: Uint8Array;
}

const PARTITION = 3;
const NO_VALUE = new Uint8Array(0);
/** The number of keys that exist throughout the scan. The PASSING keys are created and deleted meanwhile. */
const LASTING = 40;
const PASSING = 60;
const REPLICAS = 3;

const remember = (): SeenKeys => new SeenKeys(new Prng(1));

/** A partition whose replicas all apply every committed write. */
class Partition {
  readonly replicas: KeyTable[] = Array.from({ length: REPLICAS }, () => new KeyTable(new Arena()));
  /** Marks the replicas of the first release, which treat any cursor as a slot number. */
  readonly released: readonly boolean[];
  primary = 0;
  epoch = 1_700_000_000;
  readonly #caller: Caller = new Caller();

  constructor(released: readonly boolean[]) {
    this.released = released;
  }

  put(name: string): void {
    const key = Buffer.from(name);
    for (const table of this.replicas) table.put(key, 0, key.length, NO_VALUE, 0, 0, 1, 1, 0);
  }

  delete(name: string): void {
    const key = Buffer.from(name);
    for (const table of this.replicas) {
      const slot = table.find(key, 0, key.length);
      if (slot >= 0) table.remove(slot);
    }
  }

  /** Makes the replica primary in a new epoch, even if it already was the primary. */
  elect(replica: number): void {
    this.primary = replica;
    this.epoch += 1;
  }

  /** Restarts the replica from a snapshot. If it was the primary, another replica takes over. */
  restart(replica: number): void {
    if (replica === this.primary) this.elect((replica + 1) % REPLICAS);
    const from = this.replicas[this.primary] as KeyTable;
    const table = new KeyTable(new Arena());
    for (let slot = from.next(0); slot >= 0; slot = from.next(slot + 1)) {
      const key = keyIn(from, slot);
      table.put(key, 0, key.length, NO_VALUE, 0, 0, 1, 1, 0);
    }
    this.replicas[replica] = table;
  }

  read(cursor: number, entriesMax: number): Page<Entry> {
    const table = this.replicas[this.primary] as KeyTable;
    if (this.released[this.primary]) return pageOfReleased(table, this.epoch, cursor, entriesMax);
    const body = bodies.scan({ partition: PARTITION, cursor, entriesMax });
    writeScanPage(this.#caller, 1, PARTITION, table, 0, { epoch: this.epoch, operation: 1 }, body, 0);
    const [frame] = this.#caller.takeFrames();
    if (frame?.opcode === 'FAIL') throw new KeyvalError(codeOfWire(readU16(frame.body, 0)), 'refused');
    return pageIn(frame?.body as Uint8Array);
  }
}

function keyIn(table: KeyTable, slot: number): Uint8Array {
  const key = new Uint8Array(table.keyLength(slot));
  table.copyKey(slot, key, 0);
  return key;
}

function pageOfReleased(table: KeyTable, epoch: number, cursor: number, entriesMax: number): Page<Entry> {
  const entries: Entry[] = [];
  let slot = table.next(cursor);
  for (; slot >= 0 && entries.length < entriesMax; slot = table.next(slot + 1))
    entries.push({ keyBytes: keyIn(table, slot) });
  return { epoch, entries, cursor: Math.max(0, slot) };
}

function pageIn(body: Uint8Array): Page<Entry> {
  const entries: Entry[] = [];
  for (let at = codec.SCANNED_ENTRIES, left = readU32(body, codec.SCANNED_COUNT); left > 0; left -= 1) {
    const end = at + 20 + readU16(body, at);
    entries.push({ keyBytes: body.slice(at + 20, end) });
    at = end + readU32(body, at + 2);
  }
  return { epoch: readU32(body, codec.SCANNED_EPOCH), entries, cursor: readU32(body, codec.SCANNED_CURSOR) };
}

const passing = fc.integer({ min: 0, max: PASSING - 1 });
const replica = fc.integer({ min: 0, max: REPLICAS - 1 });
const change = fc.oneof(
  { weight: 8, arbitrary: fc.record({ act: fc.constant('put' as const), on: passing }) },
  { weight: 8, arbitrary: fc.record({ act: fc.constant('delete' as const), on: passing }) },
  { weight: 1, arbitrary: fc.record({ act: fc.constant('elect' as const), on: replica }) },
  { weight: 1, arbitrary: fc.record({ act: fc.constant('restart' as const), on: replica }) },
);

function make(partition: Partition, { act, on }: { readonly act: 'put' | 'delete' | 'elect' | 'restart'; on: number }) {
  if (act === 'put' || act === 'delete') partition[act](`passing-${on}`);
  else partition[act](on);
}

test('a scan returns each unchanged key exactly once despite writes and failovers between pages', async (t) => {
  const anySchedule = fc.record({
    released: fc.array(fc.boolean(), { minLength: REPLICAS, maxLength: REPLICAS }),
    before: fc.array(change, { maxLength: 100 }),
    between: fc.array(fc.array(change, { maxLength: 12 }), { maxLength: 40 }),
    entriesMax: fc.integer({ min: 1, max: 20 }),
  });
  await fc.assert(
    fc.asyncProperty(anySchedule, async ({ released, before, between, entriesMax }) => {
      const partition = new Partition(released);
      for (let index = 0; index < PASSING; index += 1) partition.put(`passing-${index}`);
      for (const one of before.slice(0, 50)) make(partition, one);
      for (let index = 0; index < LASTING; index += 1) partition.put(`lasting-${index}`);
      for (const one of before.slice(50)) make(partition, one);
      const rest = [...between];
      const found: string[] = [];
      const read = async (cursor: number): Promise<Page<Entry>> => {
        for (const one of rest.shift() ?? []) make(partition, one);
        return partition.read(cursor, entriesMax);
      };
      for await (const entries of pagesOf(PARTITION, remember, read))
        found.push(...entries.map(({ keyBytes }) => Buffer.from(keyBytes).toString()));
      const lasting = found.filter((key) => key.startsWith('lasting'));
      t.is(lasting.length, LASTING);
      t.is(new Set(lasting).size, LASTING);
    }),
    { numRuns: 300 },
  );
});

test('a node rejects a scan cursor that it did not issue during its current term as primary', (t) => {
  const partition = new Partition([false, false, false]);
  for (let index = 0; index < LASTING; index += 1) partition.put(`lasting-${index}`);
  const { cursor } = partition.read(0, 10);
  t.is(partition.read(cursor, 10).entries.length, 10);
  for (const foreign of [1, 10, LASTING, cursor - 11, cursor + 1000, 0x7fff_ffff, 0x8000_0000, 0xffff_ffff])
    t.throws(() => partition.read(foreign, 10), { code: 'KV_NOT_FOUND' }, `${foreign}`);
  partition.elect(partition.primary);
  t.throws(() => partition.read(cursor, 10), { code: 'KV_NOT_FOUND' });
});

test('a scan fails with KV_NO_QUORUM after a failover if it has returned too many keys to deduplicate', async (t) => {
  const partition = new Partition([false, false, false]);
  for (let index = 0; index < 2000; index += 1) partition.put(`lasting-${index}`);
  const few = (): SeenKeys => new SeenKeys(new Prng(1), 1024);
  const scan = async (electedAfter: number): Promise<number> => {
    let count = 0;
    const { epoch } = partition;
    const pages = pagesOf(PARTITION, few, async (cursor) => partition.read(cursor, 100));
    for await (const entries of pages) {
      count += entries.length;
      if (count === electedAfter && partition.epoch === epoch) partition.elect(1);
    }
    return count;
  };
  t.is(await scan(-1), 2000, 'without a failover, the number of keys is not limited');
  t.is(await scan(700), 2000);
  await t.throwsAsync(scan(1000), { code: 'KV_NO_QUORUM', message: /partition 3 .* scan again/ });
});

test('a scan fails instead of restarting on an error that is unrelated to its cursor', async (t) => {
  const gone = pagesOf(PARTITION, remember, () => Promise.reject(new KeyvalError('KV_NOT_FOUND', 'there is nothing')));
  await t.throwsAsync(gone.next(), { code: 'KV_NOT_FOUND' });
  const refuse = async (cursor: number): Promise<Page<Entry>> => {
    if (cursor !== 0) throw new KeyvalError('KV_DEADLINE', 'too late');
    return { epoch: 1, entries: [], cursor: 7 };
  };
  const late = pagesOf(PARTITION, remember, refuse);
  t.deepEqual((await late.next()).value, []);
  await t.throwsAsync(late.next(), { code: 'KV_DEADLINE' });
});
