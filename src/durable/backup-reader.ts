/**
 * Reads a backup file (backup-format.ts) sequentially and validates all of it. Only one block and one value are held in
 * memory at a time.
 */
import { readBigU64, readU16, readU32, readU48 } from '../base/bytes.ts';
import type { Revision } from '../base/revision.ts';
import { WIRE_ROW_HEAD_BYTES, WireRowReader } from '../base/wire-rows.ts';
import { VALUE_BYTES_MAX } from '../protocol/limits.ts';
import { BackupBlocks, type Block } from './backup-blocks.ts';
import { type BackupHead, BlockKind, END_BYTES, FINISH_BYTES, PARTITION_BYTES } from './backup-format.ts';

export interface BackupPartition extends Revision {
  readonly partition: number;
  readonly unixMs: number;
}

/** Consecutive rows of a backup. A row's revision is 0 if it is unknown, but never above that of its partition. */
export interface BackupRows {
  /** Complete and valid rows in the layout of base/wire-rows.ts. Each TTL is the time that the key had left. */
  readonly bytes: Uint8Array;
  readonly count: number;
  /** True if at least one of the rows has a TTL. */
  readonly hasTtls: boolean;
}

export interface BackupVisitor {
  partition(partition: BackupPartition, head: BackupHead): Promise<void> | void;
  /**
   * Receives rows of the partition that was last passed to `partition()`. `offset` is the number of bytes read from the
   * file so far. The rows are valid only until the returned promise settles.
   */
  rows(rows: BackupRows, offset: number): Promise<void> | void;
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
    await visitor.partition(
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
    const rows = completeRows(block.body);
    const rest = block.body.subarray(rows.bytes.length);
    const longRow = rest.length === 0 ? null : startLongRow(blocks, rest);
    if (rows.count > 0) await visitor.rows(rows, blocks.offset);
    keys += rows.count;
    if (longRow === null) continue;
    await finishLongRow(blocks, longRow, rest.length);
    await visitor.rows(completeRows(longRow), blocks.offset);
    keys += 1;
  }
  const written = readBigU64(bodyOf(blocks, block, 'end', END_BYTES), 0);
  if (written !== BigInt(keys)) throw blocks.corruptionError(`a partition has ${keys} keys instead of ${written}`);
  return keys;
}

/** Returns the rows at the start of `body` that are complete and valid. */
function completeRows(body: Uint8Array): BackupRows {
  const row = new WireRowReader(body);
  let count = 0;
  let hasTtls = false;
  for (; row.next(); count += 1) hasTtls ||= row.ttlMs !== 0;
  return { bytes: body.subarray(0, row.valueEnd), count, hasTtls };
}

/** Validates `first`, the start of a row whose value continues in further blocks. Returns a buffer for the whole row. */
function startLongRow(blocks: BackupBlocks, first: Uint8Array): Uint8Array {
  if (first.length < WIRE_ROW_HEAD_BYTES) throw blocks.corruptionError('truncated row header');
  const keyLength = readU16(first, 0);
  const length = readU32(first, 2);
  const valueAt = WIRE_ROW_HEAD_BYTES + keyLength;
  if (keyLength === 0 || valueAt > first.length || length > VALUE_BYTES_MAX)
    throw blocks.corruptionError(`invalid row with key length ${keyLength} and value length ${length}`);
  const row = new Uint8Array(valueAt + length);
  row.set(first);
  return row;
}

/** Reads the part of `row` from offset `from` on. */
async function finishLongRow(blocks: BackupBlocks, row: Uint8Array, from: number): Promise<void> {
  for (let filled = from; filled < row.length;) {
    const more = bodyOf(blocks, await blocks.next(), 'more');
    if (filled + more.length > row.length)
      throw blocks.corruptionError(`a value exceeds its declared length of ${readU32(row, 2)} bytes`);
    row.set(more, filled);
    filled += more.length;
  }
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
