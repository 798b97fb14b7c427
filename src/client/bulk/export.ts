/**
 * Exports a consistent snapshot of a partition as pages of NDJSON. The last page carries a checksum over all pages, so
 * the client detects missing, corrupted or reordered pages.
 */
import { createHash } from 'node:crypto';
import { bytesEqual, readBigU64, readU32, writeU16, writeU32 } from '../../base/bytes.ts';
import { bytes, type Kinds, number, OptionTable } from '../../base/option-table.ts';
import type { TimerHandle, Timers } from '../../base/ports.ts';
import { KeyvalError, usage } from '../../errors.ts';
import * as codec from '../../protocol/export-codec.ts';
import { XPRT } from '../../protocol/opcode.ts';
import { NO_LIMIT_MS } from '../../protocol/time-left.ts';
import { type PageReply, Shape } from '../connection/reply-decoders.ts';
import { allPartitions } from '../connection/router.ts';
import type { Key } from '../input/key-buffer.ts';
import { type RequestOptions, requestKinds, validateOptions } from '../input/request-options.ts';
import { requestBody } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { bytesOfPrefix } from '../requests/key-span.ts';

/** The options of `Client.export` and `Client.exportPartition`. `timeoutMs` applies to each page. */
export interface ExportOptions extends RequestOptions {
  /** Exports only the keys that start with this prefix. By default, all keys are exported. */
  readonly prefix?: Key;
  /** The maximum number of rows per page. By default, a page holds as many rows as fit. */
  readonly pageRows?: number;
}

const kinds: Kinds<ExportOptions> = { ...requestKinds, prefix: bytes, pageRows: number };
const exportTable: OptionTable<ExportOptions> = new OptionTable('export', kinds);
const exportPartitionTable: OptionTable<ExportOptions> = new OptionTable('exportPartition', kinds);

/** One page of an export. */
export interface ExportedPage {
  /** The partition that the rows belong to. */
  readonly partition: number;
  /**
   * The revision of the snapshot, which includes every write committed up to it. It is the same for all pages of a
   * partition.
   */
  readonly revision: bigint;
  /** The rows as UTF-8 NDJSON. A page always contains complete lines. */
  readonly text: Uint8Array;
  /** The number of rows in `text`. */
  readonly rows: number;
  /** True on the last page of a partition. The checksum of all of the partition's pages has then been verified. */
  readonly last: boolean;
}

type DeadlineOf = (options: RequestOptions) => number;

/**
 * Yields the pages of a snapshot of one partition. If `format` is `ExportFlag.packed`, their `text` holds packed rows.
 * @throws KeyvalError KV_NOT_FOUND if the node has discarded the snapshot or the primary has changed; restart the
 *   export.
 */
export async function* exportPartition(
  dispatcher: Dispatcher,
  partition: number,
  options: ExportOptions,
  deadlineOf: DeadlineOf,
  format = 0,
): AsyncGenerator<ExportedPage> {
  validateOptions(exportPartitionTable, options);
  const { known, partitions } = dispatcher.router;
  if (!Number.isInteger(partition) || partition < 0 || (known && partition >= partitions))
    throw usage(`partition must be from 0 to ${partitions - 1}, got ${partition}`);
  const check = createHash('sha256');
  let snapshot = 0;
  let firstRevision = 0n;
  const sendFlag = (flag: number, timeout: RequestOptions): Promise<unknown> =>
    requestPage(dispatcher, partition, snapshot, flag, {}, deadlineOf(timeout));
  dispatcher.openExports += 1;
  try {
    for (let last = false; !last;) {
      if (options.signal?.aborted === true) {
        throw new KeyvalError('KV_ABORTED', 'the export was aborted', { cause: options.signal.reason });
      }
      const flags = snapshot === 0 ? format : 0;
      const { head, text } = await requestPage(dispatcher, partition, snapshot, flags, options, deadlineOf(options));
      const revision = readBigU64(head, codec.EXPORTED_EPOCH);
      if (snapshot === 0) firstRevision = revision;
      else if (revision !== firstRevision) {
        snapshot = 0; // On this node the snapshot ID belongs to another export, which must not be closed.
        throw primaryChangedError(partition);
      }
      snapshot = readU32(head, codec.EXPORTED_SNAPSHOT);
      check.update(createHash('sha256').update(text).digest());
      last = ((head[codec.EXPORTED_FLAGS] as number) & codec.ExportedFlag.last) !== 0;
      if (last) {
        snapshot = 0;
        if (!bytesEqual(check.digest(), 0, head, codec.EXPORTED_CHECK, codec.CHECK_BYTES))
          throw checksumError(partition);
      }
      const stop = last ? null : keepExport(dispatcher.ports.timers, () => sendFlag(codec.ExportFlag.keep, {}));
      try {
        yield { partition, revision, text, rows: readU32(head, codec.EXPORTED_ROWS), last };
      } finally {
        stop?.();
      }
    }
  } finally {
    dispatcher.openExports -= 1;
    // If the caller stopped early, free the snapshot now. Should this request fail, the node discards it after a
    // timeout.
    if (snapshot !== 0) sendFlag(codec.ExportFlag.close, options).catch(() => undefined);
  }
}

/** Yields the pages of all partitions, one partition after another. */
export async function* exportAll(
  dispatcher: Dispatcher,
  options: ExportOptions,
  deadlineOf: DeadlineOf,
): AsyncGenerator<ExportedPage> {
  validateOptions(exportTable, options);
  for (const partition of allPartitions(dispatcher.router)) {
    yield* exportPartition(dispatcher, partition, options, deadlineOf);
  }
}

function requestPage(
  dispatcher: Dispatcher,
  partition: number,
  snapshot: number,
  flags: number,
  { pageRows = 0, prefix = '', failFast: failsFast }: ExportOptions,
  deadlineMs: number,
): Promise<PageReply> {
  const prefixBytes = bytesOfPrefix(prefix);
  const body = new Uint8Array(codec.EXPORT_PREFIX + prefixBytes.length);
  writeU32(body, 0, NO_LIMIT_MS);
  body[codec.EXPORT_FLAGS] = flags;
  writeU16(body, codec.EXPORT_PARTITION, partition);
  writeU32(body, codec.EXPORT_SNAPSHOT, snapshot);
  writeU32(body, codec.EXPORT_ROWS_MAX, pageRows);
  writeU16(body, codec.EXPORT_PREFIX_LENGTH, prefixBytes.length);
  body.set(prefixBytes, codec.EXPORT_PREFIX);
  return requestBody(dispatcher, { opcode: XPRT, body, partition, deadlineMs, failsFast, shape: Shape.page });
}

/**
 * Creates the error for a page that belongs to a different snapshot. Each node numbers its exports from a random
 * start, so after a failover the new primary can, rarely, mistake the ID for one of its own exports.
 */
function primaryChangedError(partition: number): KeyvalError {
  const text = `the primary of partition ${partition} changed during the export; restart the export`;
  return new KeyvalError('KV_NOT_FOUND', text);
}

function checksumError(partition: number): KeyvalError {
  return new KeyvalError('KV_INTERNAL', `partition ${partition}: the exported data does not match the node's checksum`);
}

/** The interval between keep-alive requests: a third of the time after which a node discards an idle export. */
const KEEP_PERIOD_MS = 10_000;
/** The maximum number of keep-alive requests between two pages of an export, which covers ten minutes. */
export const KEEPS_MAX = 60;

/**
 * Sends keep-alive requests for an export while its consumer is paused, for example by a slow pipe, so that the node
 * retains the snapshot. The keep-alives eventually stop, because the snapshot uses memory on the node.
 * @param keep Sends one keep-alive request. After a failure no more are sent, and the next page request reports the error.
 * @returns A function that stops the keep-alives.
 */
export function keepExport(timers: Pick<Timers, 'after'>, keep: () => Promise<unknown>): () => void {
  let timer: TimerHandle;
  const stop = (): void => timer.cancel();
  const schedule = (left: number): void => {
    timer = timers.after(KEEP_PERIOD_MS, () => {
      keep().catch(stop);
      if (left > 1) schedule(left - 1);
    });
    timer.keepProcess?.(false);
  };
  schedule(KEEPS_MAX);
  return stop;
}
