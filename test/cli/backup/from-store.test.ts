/**
 * Tests which rows a backup reads from a store, and how it reports missing or damaged partitions.
 */
import test from 'ava';
import { backUpStore, type ReadableStore } from '../../../src/cli/backup/from-store.ts';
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

async function backUp(from: ReadableStore, skipsDamaged: boolean, notes: string[] = []): Promise<Saved[]> {
  const written: Uint8Array[] = [];
  const output = new StreamOutput(async (bytes) => void written.push(bytes));
  const counters = { rows: 0, failed: 0, done: 0, total: 0, unit: 'partitions' as const };
  await backUpStore(from, {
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
  const message = /^the journal is missing; .*"Journal" in docs\/internals\/store-format\.md$/;
  for (const skipsDamaged of [false, true])
    await t.throwsAsync(backUp(truncated, skipsDamaged), { code: 'KV_STORE', message });
});

test('S26: backup --skip-damaged saves the intact partitions and reports the damaged ones', async (t) => {
  const notes: string[] = [];
  t.deepEqual(await backUp(store, true, notes), [saved(0, [row('a:lasting', 'v'), row('a:living', 'v', 500)])]);
  t.regex(notes.join('\n'), /^partition 1 .* skipping it\nthe store holds only 1 of 4 partitions/);
});
