/** Tests that a partition whose read fails halfway leaves no partial data in a backup. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { BackupTarget } from '../../../src/cli/backup/from-cluster.ts';
import { beginBackup } from '../../../src/cli/backup/job.ts';
import { BackupFile, type Output, StreamOutput } from '../../../src/cli/bulk/output.ts';
import { keysIn, partitionsIn } from '../../helpers/backups.ts';
import { wireRows } from '../../helpers/bodies.ts';
import { folderFor } from '../../helpers/notes.ts';

const line = (key: string, length: number): Buffer => wireRows([[key, 'v'.repeat(length)]]);

async function writeWithFailover(output: Output): Promise<void> {
  const writer = await beginBackup({ output, prefix: '' }, 'c', 2);
  const target = new BackupTarget(writer, output);
  await target.append(line('first', 1), { partition: 0, revision: 1n });
  await target.partitionDone();
  await target.append(Buffer.concat([line('written', 300_000), line('buffered', 1)]), { partition: 1, revision: 1n });
  await target.rollBack();
  await target.append(line('anew', 1), { partition: 1, revision: (2n << 32n) + 3n });
  await target.partitionDone();
  writer.finish();
  await output.complete();
}

test('S26: if a failover makes a backup reread a partition, the file contains only the rows of the second read', async (t) => {
  const path = join(folderFor(t), 'all.kvb');
  await using output = await BackupFile.open(path, false);
  await writeWithFailover(output);
  t.deepEqual(await keysIn(readFileSync(path)), ['first', 'anew']);
  t.like((await partitionsIn(readFileSync(path)))[1], { partition: 1, epoch: 2, operation: 3 });
});

test('S26: a backup to a pipe can discard the rows of a partition that it must reread, but only if they are still buffered', async (t) => {
  const written: Uint8Array[] = [];
  const output = new StreamOutput(async (bytes) => void written.push(bytes));
  await writeWithFailover(output);
  t.deepEqual(await keysIn(Buffer.concat(written.splice(0))), ['first', 'anew']);
  output.add(new Uint8Array(65 * 2 ** 20));
  await output.drain();
  t.is(written.length, 1);
  t.false(await output.rollBack());
});
