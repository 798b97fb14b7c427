/** Converts plain data to backup files, and back. */
import type { Revision } from '../../src/base/revision.ts';
import { WireRowReader } from '../../src/base/wire-rows.ts';
import type { BackupHead } from '../../src/durable/backup-format.ts';
import { type BackupPartition, readBackup } from '../../src/durable/backup-reader.ts';
import { BackupWriter } from '../../src/durable/backup-writer.ts';

export interface BackupRow extends Revision {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly ttlMs: number;
}

export interface Saved extends BackupPartition {
  readonly rows: BackupRow[];
}

export const HEAD: BackupHead = {
  cluster: '0e0f101112131415',
  partitions: 4,
  prefix: '',
  begunMs: 1_700_000_000_000,
  version: '1.2.3',
  countsDowntime: false,
};

export function row(key: string | Uint8Array, value: string | Uint8Array, ttlMs = 0): BackupRow {
  return {
    key: new Uint8Array(Buffer.from(key)),
    value: new Uint8Array(Buffer.from(value)),
    epoch: 7,
    operation: 2,
    ttlMs,
  };
}

export function saved(partition: number, rows: BackupRow[], epoch = 7): Saved {
  return { partition, epoch, operation: 9, unixMs: HEAD.begunMs + 1, rows };
}

/** The file's header, followed by each block. */
export function blocksOf(partitions: readonly Saved[], head: BackupHead = HEAD): Uint8Array[] {
  const blocks: Uint8Array[] = [];
  const writer = new BackupWriter(head, (block) => blocks.push(block));
  for (const one of partitions) {
    writer.partition(one.partition, one, one.unixMs);
    for (const each of one.rows) writer.row(each.key, each.value, each, each.ttlMs);
    writer.endPartition();
  }
  writer.finish();
  return blocks;
}

export function fileOf(partitions: readonly Saved[], head: BackupHead = HEAD): Buffer {
  return Buffer.concat(blocksOf(partitions, head));
}

export async function partitionsIn(file: Uint8Array, pieceBytes = 65_536): Promise<Saved[]> {
  async function* pieces(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < file.length; at += pieceBytes) yield file.subarray(at, at + pieceBytes);
  }
  const found: Saved[] = [];
  await readBackup('the file', pieces(), {
    partition: (one) => void found.push({ ...one, rows: [] }),
    rows: ({ bytes }) => {
      for (const reader = new WireRowReader(bytes.slice()); reader.next();) {
        const { key, value, epoch, operation, ttlMs } = reader;
        found.at(-1)?.rows.push({ key, value, epoch, operation, ttlMs });
      }
    },
  });
  return found;
}

/** The rows as text, in the order of the file. */
export async function keysIn(file: Uint8Array): Promise<string[]> {
  return (await partitionsIn(file)).flatMap(({ rows }) => rows.map(({ key }) => Buffer.from(key).toString()));
}
