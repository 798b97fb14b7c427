/** A key table that a test changes between the pages of a comparison. */
import { Arena } from '../../../../src/base/arena.ts';
import type { Batch } from '../../../../src/durable/store-port.ts';
import { ChangeTracker } from '../../../../src/keyspace/change-tracker.ts';
import { KeyTable } from '../../../../src/keyspace/key-table.ts';
import { TableBatch } from '../../../../src/node/durable/table-batch.ts';
import { EPOCH, markOf, type Row, step } from './stores.ts';

export class LiveTable {
  readonly keys: KeyTable = new KeyTable(new Arena());
  /** The state in which the last comparison started its difference. */
  compared: { rows: Row[]; operation: number } = { rows: [], operation: 0 };
  /** Its position is also the number of the last operation. */
  readonly #notes = new ChangeTracker(2, false);
  readonly #rows = new Map<string, Row>();

  constructor(rows: readonly Row[]) {
    for (const row of rows) this.#write(row);
    this.keys.notes = this.#notes;
  }

  put(key: string, value: string): void {
    this.#write([key, value, ++this.#notes.position]);
  }

  remove(key: string): void {
    this.#notes.position += 1;
    this.keys.remove(this.keys.find(Buffer.from(key), 0, key.length));
    this.#rows.delete(key);
  }

  setDeadline(key: string, deadlineMs: number): void {
    const [, value, operation] = this.#rows.get(key) as Row;
    this.#notes.position += 1;
    this.keys.setDeadline(this.keys.find(Buffer.from(key), 0, key.length), deadlineMs);
    this.#rows.set(key, [key, value, operation, deadlineMs]);
  }

  /** Returns a comparison with a copy at operation 1, which calls `beforePage` before each of its pages. */
  compare(beforePage: (page: number) => void): Batch {
    const mark = () => ({ ...markOf(this.#notes.position, this.keys.size), position: this.#notes.position });
    const batch = new TableBatch(() => true);
    batch.addAll(step(1, [], { isWhole: true, to: mark() }), this.keys, mark);
    let pages = 0;
    const next: Batch['next'] = () => {
      beforePage(pages++);
      const page = batch.next();
      if (page?.compared) {
        const rows = [...this.#rows.values()].sort(([one], [other]) => (one < other ? -1 : 1));
        this.compared = { rows, operation: this.#notes.position };
      }
      return page;
    };
    return { parts: batch.parts, next };
  }

  #write(row: Row): void {
    const [key, value, operation] = row;
    const bytes = Buffer.from(key + value, 'latin1');
    this.keys.put(bytes, 0, key.length, bytes, key.length, bytes.length, EPOCH, operation, 0);
    this.#rows.set(key, row);
  }
}
