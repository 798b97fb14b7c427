/**
 * Removes the records of keys that now have a history from an import or a restore, and counts them (Q15). They would mix
 * with the cluster's own records, and a rollback could then restore values that the key never had.
 */

import { isRecordName } from '../../base/history-keys.ts';
import { isRecordOfHistory, type Policy } from '../../base/policies.ts';
import { WireRowReader, WireRowWriter } from '../../base/wire-rows.ts';
import { lineOf, parseRows } from '../../bulk/ndjson-rows.ts';
import type { BackupRows } from '../../durable/backup-reader.ts';
import { Attempts, type LoaderOptions } from '../bulk/attempts.ts';
import { endOfLine, type LineChunk } from '../bulk/line-chunks.ts';
import { countText } from '../bulk/progress.ts';
import type { BytesClient } from '../shared/connection.ts';

const EMPTY_LINE: Uint8Array = Uint8Array.of(0x0a);

export class RecordFilter {
  /** The number of records that `filterRows` has left out. */
  count = 0;
  readonly #client: BytesClient;
  readonly #options: LoaderOptions;
  #policies: Promise<readonly Policy[]> | undefined;

  constructor(client: BytesClient, options: LoaderOptions) {
    this.#client = client;
    this.#options = options;
  }

  /** Returns the rows of a backup without those records. */
  async filterRows(rows: BackupRows): Promise<BackupRows> {
    const { bytes } = rows;
    let hasRecord = false;
    for (const row = new WireRowReader(bytes); !hasRecord && row.next();)
      hasRecord = isRecordName(bytes, row.keyStart, row.keyEnd);
    if (!hasRecord) return rows;
    const policies = await this.#readPolicies();
    const others = new WireRowWriter(bytes.length);
    let hasTtls = false;
    for (const row = new WireRowReader(bytes); row.next();) {
      if (isRecordOfHistory(policies, row)) continue;
      others.append(bytes, row.keyStart, row.keyEnd, row.valueEnd, row.ttlMs);
      hasTtls ||= row.ttlMs !== 0;
    }
    this.count += rows.count - others.rows;
    return { count: others.rows, bytes: others.take(), hasTtls };
  }

  /** Returns the chunk with empty lines in place of those records, so that the other lines retain their numbers. */
  async filterChunk(chunk: LineChunk): Promise<LineChunk & { readonly leftOut?: number }> {
    const text = Buffer.from(chunk.text.buffer, chunk.text.byteOffset, chunk.text.length);
    // The name of a record has a zero byte, for which JSON needs an escape or base64.
    if (!text.includes('\\u0000') && !text.includes('"key64"')) return chunk;
    const policies = await this.#readPolicies();
    if (policies.every(({ history }) => history === undefined)) return chunk;
    const leftOut = new Set<number>();
    for (const row = new WireRowReader(parseRows(text).rows); row.next();)
      if (isRecordOfHistory(policies, row)) leftOut.add(lineOf(row));
    if (leftOut.size === 0) return chunk;
    const lines: Uint8Array[] = [];
    for (let start = 0, end = 0; start < text.length; start = end) {
      end = endOfLine(text, start);
      lines.push(leftOut.has(lines.length + 1) ? EMPTY_LINE : text.subarray(start, end));
    }
    return { ...chunk, text: Buffer.concat(lines), leftOut: leftOut.size };
  }

  #readPolicies(): Promise<readonly Policy[]> {
    this.#policies ??= new Attempts(this.#options).run('reading the policies', ({ timeoutMs }) =>
      this.#client.admin({ timeoutMs }).policiesWithoutUse(),
    );
    return this.#policies;
  }
}

export function leftOutText(count: number): string {
  return `${countText(count, 'saved version')} left out, because the cluster records the history of the same keys`;
}
