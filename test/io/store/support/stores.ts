/** Real stores, batches and rows for tests. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { Revision } from '../../../../src/base/revision.ts';
import {
  type Batch,
  type BatchPart,
  StoreError,
  type StoreErrorKind,
  type StoreIdentity,
  type StorePort,
  type Watermark,
} from '../../../../src/durable/store-port.ts';
import { parseStoreUrl, type StoreLocation } from '../../../../src/durable/store-url.ts';
import { RowReader, RowWriter } from '../../../../src/durable/stored-rows.ts';
import { JournaledStore } from '../../../../src/io/store/journaled-store.ts';
import { defaultLimits, type StoreLimits } from '../../../../src/io/store/messages.ts';
import { StoreProxy } from '../../../../src/io/store/store-proxy.ts';

export const USER: StoreIdentity = { cluster: 'aa', partitions: 4, address: '127.0.0.1:1', incarnation: 'one' };
/** An epoch above 2^31, as real epochs are, so that a signed 32-bit column would overflow. */
export const EPOCH = 3_000_000_000;

/** An empty database. */
export interface Site {
  readonly url: string;
  /** The folder for the backup files of rescued rows. */
  readonly folder: string;
  /** Runs a statement over a separate connection, and returns the first column as text. */
  sql(text: string): Promise<string[]>;
}

export interface Asked extends Partial<StoreIdentity> {
  readonly adopt?: string;
  readonly limits?: Partial<StoreLimits>;
}

export function folderOf(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-store-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Creates a store whose timeouts are long enough for a busy machine. */
export function proxyOf(url: string, rescueFolder: string, asked: Asked = {}): StoreProxy {
  const limits = { ...defaultLimits, replyMs: 50_000, idleMs: 50_000, ...asked.limits };
  const location = parseStoreUrl(url) as StoreLocation;
  return new (location.kind === 'local' ? JournaledStore : StoreProxy)(
    { location, limits, rescueFolder, adopt: asked.adopt ?? null, version: '1', isReadOnly: false },
    () => {},
  );
}

export function storeOf(t: ExecutionContext, site: Site, asked: Asked = {}): StoreProxy {
  const store = proxyOf(site.url, site.folder, asked);
  t.teardown(() => store.close());
  return store;
}

/** Opens a store. In a shared store, it also claims partitions 0 to 2 in epoch 1. */
export async function opened(t: ExecutionContext, site: Site, asked: Asked = {}): Promise<StoreProxy> {
  const store = storeOf(t, site, asked);
  await store.open({ ...USER, ...asked });
  await marksOf(store);
  return store;
}

/** Claims partitions 0 to 2, and returns the operation number of every watermark. */
export async function marksOf(store: StorePort, epoch = 1): Promise<number[]> {
  const copies = await store.claim(store.kind === 'local' ? [] : [2, 0, 1].map((partition) => ({ partition, epoch })));
  return copies.flatMap(({ mark }) => mark?.operation ?? []);
}

/** A row whose key and value are Latin-1 strings. Operation 0 removes the key. */
export type Row = readonly [key: string, value: string, operation: number, deadlineMs?: number];
export type Part = BatchPart & { readonly rows: readonly Row[] };

export function revision(operation: number): Revision {
  return { epoch: EPOCH, operation };
}

export function markOf(operation: number, keys: number): Watermark {
  return { ...revision(operation), cluster: 'aa', position: 2 ** 40, logMs: 1000, unixMs: 1.8e12, keys, refused: 0 };
}

/** Returns a batch part that advances partition 0 from operation `from` (0 for no watermark) to the next one. */
export function step(from: number, rows: readonly Row[], more: Partial<BatchPart> & { keys?: number } = {}): Part {
  const to = markOf(from + 1, more.keys ?? rows.length);
  return {
    partition: 0,
    writerEpoch: 1,
    from: from === 0 ? null : revision(from),
    to,
    isWhole: false,
    rescueAbove: null,
    rows,
    ...more,
  };
}

export function batchOf(...parts: Part[]): Batch {
  const pages: Uint8Array[] = [];
  const writer = new RowWriter();
  for (const { partition, rows } of parts) {
    writer.partition = partition;
    for (const [key, value, operation, deadlineMs = 0] of rows) {
      const bytes = Buffer.from(key + value, 'latin1');
      if (!writer.entry(bytes, 0, key.length, bytes, key.length, bytes.length, EPOCH, operation, deadlineMs))
        pages.push(writer.take());
    }
  }
  pages.push(writer.take());
  return {
    parts: parts.map(({ rows: _, ...part }) => part),
    next: () => ({ rows: pages.shift() as Uint8Array, isLast: pages.length === 0 }),
  };
}

/** Returns `count` rows with values of `bytes` bytes, sorted by key. */
export function manyRows(count: number, bytes: number): Row[] {
  return Array.from({ length: count }, (_, at) => [`k${1_000_000 + at}`, String(at).padEnd(bytes, '.'), 1]);
}

export async function copyIn(
  store: Pick<StorePort, 'read'>,
  partition = 0,
): Promise<{ rows: Row[]; damage: string | null }> {
  const rows: Row[] = [];
  const { damage } = await store.read(partition, (page) => {
    const bytes = Buffer.from(page.buffer);
    for (const row = new RowReader(page); row.next();) {
      const read = [
        bytes.toString('latin1', row.keyStart, row.keyEnd),
        bytes.toString('latin1', row.keyEnd, row.end),
        row.operation,
      ] as const;
      rows.push(row.deadlineMs === 0 ? read : [...read, row.deadlineMs]);
    }
  });
  return { rows: rows.sort(([one], [other]) => (one < other ? -1 : 1)), damage };
}

/** Asserts that a partition has exactly these rows. `t.deepEqual` would be slow for many rows and large values. */
export async function holds(
  t: ExecutionContext,
  store: Pick<StorePort, 'read'>,
  expected: readonly Row[],
  partition = 0,
): Promise<void> {
  const { rows, damage } = await copyIn(store, partition);
  t.deepEqual([damage, rows.length], [null, expected.length]);
  t.is(
    rows.findIndex((row, at) => [0, 1, 2, 3].some((field) => row[field] !== expected[at]?.[field])),
    -1,
  );
}

export async function fails(
  t: ExecutionContext,
  call: Promise<unknown>,
  category: StoreErrorKind,
  message: RegExp,
): Promise<void> {
  t.is((await t.throwsAsync(call, { instanceOf: StoreError, message })).category, category);
}
