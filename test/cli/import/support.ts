/** Reads inputs as `keyval import` does, without a cluster. */
import { WireRowReader } from '../../../src/base/wire-rows.ts';
import { parseRows } from '../../../src/bulk/ndjson-rows.ts';
import type { InputOptions } from '../../../src/cli/import/options.ts';
import { ImportSource } from '../../../src/cli/import/source.ts';

/** Bytes that are not valid UTF-8 are shown as `0x…`. */
export type StoredRow = readonly [key: string, value: string, ttlMs?: number];

export interface ReadOptions extends InputOptions {
  readonly path?: string;
  /** Deliver the input like a pipe, in chunks of this size. */
  readonly chunkBytes?: number;
}

export interface ReadResult {
  readonly format: string;
  readonly rows: StoredRow[];
  readonly invalidLines: number[];
  readonly report: string[];
}

export function sourceOf(input: string | Buffer, options: ReadOptions = {}, report: string[] = []): ImportSource {
  const bytes = Buffer.from(input);
  const { path = '-', chunkBytes } = options;
  const step = chunkBytes ?? bytes.length;
  async function* open(start: number): AsyncGenerator<Uint8Array> {
    for (let at = start; at < bytes.length; at += step) yield bytes.subarray(at, at + step);
  }
  const size = chunkBytes === undefined ? bytes.length : null;
  return new ImportSource({ path, size, open }, options, (message) => report.push(message));
}

export async function readText(source: ImportSource, offset = 0): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of source.read(offset)) chunks.push(chunk);
  return Buffer.concat(chunks);
}

export async function read(input: string | Buffer, options: ReadOptions = {}): Promise<ReadResult> {
  const report: string[] = [];
  const source = sourceOf(input, options, report);
  const parsed = parseRows(await readText(source));
  const row = new WireRowReader(parsed.rows);
  const show = (start: number, end: number): string => {
    const bytes = Buffer.from(row.bytes.subarray(start, end));
    return Buffer.from(bytes.toString()).equals(bytes) ? bytes.toString() : `0x${bytes.toString('hex')}`;
  };
  const rows: StoredRow[] = [];
  while (row.next()) {
    const pair = [show(row.keyStart, row.keyEnd), show(row.keyEnd, row.valueEnd)] as const;
    rows.push(row.ttlMs === 0 ? pair : [...pair, row.ttlMs]);
  }
  return { format: source.format, rows, invalidLines: parsed.errors.map(({ line }) => line), report };
}
