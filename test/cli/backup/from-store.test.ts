/**
 * Tests which rows a backup reads from a store, and how it reports missing or damaged partitions.
 */
import test from 'ava';
import { backUpStores, type ReadableStore } from '../../../src/cli/backup/from-store.ts';
import { Interruption } from '../../../src/cli/bulk/interruption.ts';
import { StreamOutput } from '../../../src/cli/bulk/output.ts';
import { RowWriter } from '../../../src/durable/stored-rows.ts';
import { HEAD, partitionsIn, row, type Saved, saved } from '../../helpers/backups.ts';

const mark = {
  cluster: 'c',
  epoch: 7,
  operation: 9,
  position: 9,
  logMs: 1000,
  unixMs: HEAD.begunMs + 1,
  keys: 4,
  refused: 0,
};

/** A store that has advanced since it was opened. Its partition 1 is damaged. */
const store: ReadableStore = {
  name: 'sqlite:a',
  cluster: 'c',
  partitions: 4,
  copies: [0, 1].map((partition) => ({
    partition,
    writerEpoch: 0,
    writer: '',
    mark: { ...mark, operation: 1, logMs: 1 },
  })),
  async read(partition, take) {
    const rows = new RowWriter();
    for (const [name, deadlineMs] of Object.entries({ 'a:lasting': 0, 'a:due': 1000, 'a:living': 1500, b: 0 })) {
      rows.entry(Buffer.from(name), 0, name.length, Buffer.from('v'), 0, 1, 7, 2, deadlineMs);
    }
    take(rows.take());
    return { mark, damage: partition === 1 ? 'a row fails its checksum' : null };
  },
};

async function backUp(
  from: ReadableStore | ReadableStore[],
  skipsDamaged: boolean,
  notes: string[] = [],
): Promise<Saved[]> {
  const written: Uint8Array[] = [];
  const output = new StreamOutput(async (bytes) => void written.push(bytes));
  const counters = { rows: 0, failed: 0, done: 0, total: 0, unit: 'partitions' as const };
  await backUpStores([from].flat(), {
    output,
    prefix: 'a:',
    counters,
    interruption: new Interruption(),
    note: (line) => notes.push(line),
    skipsDamaged,
  });
  await output.complete();
  return partitionsIn(Buffer.concat(written));
}

test('S26: backing up a damaged or empty store fails with KV_STORE', async (t) => {
  await t.throwsAsync(backUp(store, false), { code: 'KV_STORE', message: /partition 1 .* checksum; --skip-damaged/ });
  await t.throwsAsync(backUp({ ...store, copies: [] }, true), { code: 'KV_STORE', message: /nothing to back up/ });
});

test('S34: backing up a store fails if its journal file is missing, even with --skip-damaged', async (t) => {
  const truncated: ReadableStore = {
    ...store,
    copies: store.copies.map((copy) => ({ ...copy, isTruncated: true })),
    read: async () => ({ mark, damage: 'the journal is missing' }),
  };
  const message = /^--store sqlite:a: the journal is missing; .*"Journal" in docs\/internals\/store-format\.md$/;
  for (const skipsDamaged of [false, true])
    await t.throwsAsync(backUp(truncated, skipsDamaged), { code: 'KV_STORE', message });
});

test('S26: backup --skip-damaged saves the intact partitions and reports the damaged ones', async (t) => {
  const notes: string[] = [];
  t.deepEqual(await backUp(store, true, notes), [saved(0, [row('a:lasting', 'v'), row('a:living', 'v', 500)])]);
  t.regex(
    notes.join('\n'),
    /^partition 1 .* skipping it\nthe backup lacks 1 damaged partition of 4\nthe store holds only 2 of 4 partitions/,
  );
});

interface Copy {
  readonly epoch?: number;
  readonly operation: number;
  readonly cluster?: string;
  readonly damage?: string;
  readonly isTruncated?: true;
}

/** Creates a store with two partitions. Each copy has the single key `a:NAME`, which shows where a backup took it from. */
function storeOf(name: string, copies: readonly (Copy | null)[]): ReadableStore {
  return {
    name,
    cluster: 'c',
    partitions: 2,
    copies: copies.flatMap((copy, partition) =>
      copy === null ? [] : { ...copy, partition, writerEpoch: 0, writer: '', mark: { ...mark, ...copy } },
    ),
    async read(partition, take) {
      const rows = new RowWriter();
      rows.entry(Buffer.from(`a:${name}`), 0, name.length + 2, Buffer.from('v'), 0, 1, 7, 2, 0);
      take(rows.take());
      return { mark: { ...mark, ...copies[partition] }, damage: copies[partition]?.damage ?? null };
    },
  };
}

async function sourcesOf(stores: ReadableStore[], skipsDamaged = false, notes: string[] = []): Promise<unknown[]> {
  return (await backUp(stores, skipsDamaged, notes)).map(({ rows }) => rows);
}

const from = (...names: string[]): unknown[] => names.map((name) => [row(`a:${name}`, 'v')]);

test('a backup of several stores takes the copy with the highest revision of each partition, in any order', async (t) => {
  const stores = [
    storeOf('x', [null, { operation: 50 }]),
    storeOf('y', [{ operation: 6 }, { operation: 40 }]),
    storeOf('z', [{ operation: 5 }, { epoch: 8, operation: 1 }]),
    storeOf('adopted', [{ cluster: 'previous', epoch: 9, operation: 1 }]),
  ];
  t.deepEqual(await sourcesOf(stores), from('y', 'z'));
  t.deepEqual(await sourcesOf(stores.toReversed()), from('y', 'z'));
});

test('a backup replaces a damaged copy with an equally recent one, and with an older one only with --skip-damaged', async (t) => {
  const damaged = storeOf('x', [{ operation: 6, damage: 'bad checksum' }, { operation: 1 }]);
  const [equal, older] = [storeOf('y', [{ operation: 6 }]), storeOf('z', [{ operation: 5 }])];
  const notes: string[] = [];
  t.deepEqual(await sourcesOf([damaged, older, equal], false, notes), from('y', 'x'));
  await t.throwsAsync(sourcesOf([damaged, older]), { code: 'KV_STORE', message: /--skip-damaged uses an older copy/ });
  t.deepEqual(await sourcesOf([damaged, older], true, notes), from('z', 'x'));
  t.deepEqual(notes, [
    'partition 0 of x is damaged: bad checksum; using an equally recent copy',
    'partition 0 of x is damaged: bad checksum; using an older copy',
  ]);
});

test('backup --skip-damaged does not ask for more stores if the store holds every partition', async (t) => {
  const notes: string[] = [];
  await backUp(storeOf('x', [{ operation: 6, damage: 'bad checksum' }, { operation: 1 }]), true, notes);
  t.deepEqual(notes, [
    'partition 0 of x is damaged: bad checksum; skipping it',
    'the backup lacks 1 damaged partition of 2',
  ]);
});

test('S34: a backup of several stores fails if one lacks its journal, even if its copy looks older', async (t) => {
  const truncated = storeOf('y', [{ operation: 1, isTruncated: true, damage: 'the journal is missing' }]);
  await t.throwsAsync(sourcesOf([storeOf('x', [{ operation: 6 }]), truncated], true), {
    code: 'KV_STORE',
    message: /^--store y: the journal is missing/,
  });
});

test('a backup rejects stores of different clusters or partition counts, but accepts a recovered cluster', async (t) => {
  const [one, other] = [storeOf('x', [{ operation: 1 }]), storeOf('y', [null, { operation: 1 }])];
  for (const difference of [{ cluster: 'd' }, { partitions: 4 }]) {
    await t.throwsAsync(sourcesOf([one, { ...other, ...difference }]), {
      code: 'KV_STORE',
      message: /^x belongs to cluster c with 2 partitions, but y belongs to /,
    });
  }
  t.deepEqual(await sourcesOf([one, { ...other, cluster: 'c~1-4f' }]), from('x', 'y'));
});
