/**
 * Reads a backup file (backup-format.ts) sequentially and validates all of it. Only one block and one value are held in
 * memory at a time.
 */
import { readBigU64, readU16, readU32, readU48 } from '../base/bytes.ts';
import type { Revision } from '../base/revision.ts';
import { VALUE_BYTES_MAX } from '../protocol/limits.ts';
import { BackupBlocks, type Block } from './backup-blocks.ts';
import {
  type BackupHead,
  BlockKind,
  END_BYTES,
  FINISH_BYTES,
  PARTITION_BYTES,
  ROW_HEAD_BYTES,
} from './backup-format.ts';

export interface BackupPartition extends Revision {
  readonly partition: number;
  readonly unixMs: number;
}

/**
 * One key of a backup. If `epoch` and `operation` are 0, the key's revision is unknown, but it is no higher than the
 * revision of its partition.
 */
export interface BackupRow extends Revision {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** The remaining TTL in milliseconds, or 0 if the key does not expire. */
  readonly ttlMs: number;
}

export interface BackupVisitor {
  partition(partition: BackupPartition, head: BackupHead): void;
  /**
   * Receives rows of the partition that was last passed to `partition()`. `offset` is the number of bytes read from the
   * file so far.
   */
  rows(rows: readonly BackupRow[], offset: number): Promise<void> | void;
}

export interface BackupContents {
  readonly head: BackupHead;
  /** The number of partitions that the file contains. */
  readonly partitions: number;
  readonly keys: number;
}

/**
 * Streams the partitions and rows of a backup file to `visitor`. The file is known to be intact only once the returned
 * promise resolves. `name` identifies the file in error messages.
 * @throws KeyvalError KV_STORE if the file is corrupt, truncated, in a newer format or not a backup. Errors from the
 *   visitor are passed on.
 */
export async function readBackup(
  name: string,
  chunks: AsyncIterable<Uint8Array>,
  visitor: BackupVisitor,
): Promise<BackupContents> {
  const source = chunks[Symbol.asyncIterator]();
  try {
    return await readFile(new BackupBlocks(name, source), visitor);
  } finally {
    await source.return?.();
  }
}

async function readFile(blocks: BackupBlocks, visitor: BackupVisitor): Promise<BackupContents> {
  await blocks.open();
  const head = parseHead(bodyOf(blocks, await blocks.next(), 'head'));
  if (head === null) throw blocks.corruptionError('invalid file header');
  const seen = new Set<number>();
  let keys = 0;
  let block = await blocks.next();
  for (; block.kind !== BlockKind.finish; block = await blocks.next()) {
    const body = bodyOf(blocks, block, 'partition', PARTITION_BYTES);
    const partition = readU16(body, 0);
    if (partition >= head.partitions)
      throw blocks.corruptionError(`partition ${partition} is out of range for ${head.partitions} partitions`);
    if (seen.has(partition)) throw blocks.corruptionError(`duplicate partition ${partition}`);
    seen.add(partition);
    visitor.partition(
      { partition, epoch: readU32(body, 2), operation: readU32(body, 6), unixMs: readU48(body, 10) },
      head,
    );
    keys += await readPartition(blocks, visitor);
  }
  const finish = bodyOf(blocks, block, 'finish', FINISH_BYTES);
  if (readU16(finish, 0) !== seen.size || readBigU64(finish, 2) !== BigInt(keys)) {
    throw blocks.corruptionError(
      `read ${seen.size} partitions with ${keys} keys, which does not match the recorded totals`,
    );
  }
  await blocks.end(finish.subarray(10));
  return { head, partitions: seen.size, keys };
}

/** Passes the rows of one partition to the visitor and returns the number of keys read. */
async function readPartition(blocks: BackupBlocks, visitor: BackupVisitor): Promise<number> {
  let keys = 0;
  let block = await blocks.next();
  for (; block.kind === BlockKind.rows; block = await blocks.next()) {
    const rows = await readRows(blocks, block.body);
    keys += rows.length;
    await visitor.rows(rows, blocks.offset);
  }
  const written = readBigU64(bodyOf(blocks, block, 'end', END_BYTES), 0);
  if (written !== BigInt(keys)) throw blocks.corruptionError(`a partition has ${keys} keys instead of ${written}`);
  return keys;
}

async function readRows(blocks: BackupBlocks, body: Uint8Array): Promise<BackupRow[]> {
  const rows: BackupRow[] = [];
  for (let at = 0; at < body.length; ) {
    const keyAt = at + ROW_HEAD_BYTES;
    if (keyAt > body.length) throw blocks.corruptionError('truncated row header');
    const valueAt = keyAt + readU16(body, at);
    const length = readU32(body, at + 2);
    if (valueAt === keyAt || valueAt > body.length || length > VALUE_BYTES_MAX) {
      throw blocks.corruptionError(`invalid row with key length ${valueAt - keyAt} and value length ${length}`);
    }
    const first = body.subarray(valueAt, valueAt + length);
    rows.push({
      key: body.subarray(keyAt, valueAt),
      value: first.length === length ? first : await readLongValue(blocks, first, length),
      epoch: readU32(body, at + 6),
      operation: readU32(body, at + 10),
      ttlMs: readU48(body, at + 14),
    });
    at = valueAt + length;
  }
  return rows;
}

async function readLongValue(blocks: BackupBlocks, first: Uint8Array, length: number): Promise<Uint8Array> {
  const value = new Uint8Array(length);
  value.set(first);
  for (let filled = first.length; filled < length; ) {
    const more = bodyOf(blocks, await blocks.next(), 'more');
    if (filled + more.length > length)
      throw blocks.corruptionError(`a value exceeds its declared length of ${length} bytes`);
    value.set(more, filled);
    filled += more.length;
  }
  return value;
}

function bodyOf(
  blocks: BackupBlocks,
  { kind, body }: Block,
  expected: keyof typeof BlockKind,
  length: number = body.length,
): Uint8Array {
  if (kind === BlockKind[expected] && body.length === length) return body;
  throw blocks.corruptionError(`expected block '${expected}', got a block of kind ${kind} with ${body.length} bytes`);
}

function parseHead(body: Uint8Array): BackupHead | null {
  try {
    const { cluster, partitions, prefix, begun, version, ttlDowntime } = JSON.parse(new TextDecoder().decode(body));
    const hasTexts = [cluster, prefix, version].every((text) => typeof text === 'string');
    const hasNumbers = [partitions, begun].every(
      (number) => Number.isInteger(number) && number >= 0 && number < 2 ** 48,
    );
    if (!hasTexts || !hasNumbers) return null;
    return { cluster, partitions, prefix, begunMs: begun, version, countsDowntime: ttlDowntime === 'count' };
  } catch {
    return null;
  }
}
