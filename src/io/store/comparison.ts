/** S3: what a copy holds, without the values, to tell which rows of a whole state differ and which it lacks. */
import { hashBytes } from '../../base/bytes.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import { checksumOf } from './key-rows.ts';

/** A Map takes 2^24 entries, a partition more. */
const MAPS = 16;

export class Comparison {
  /** By key: where its epoch, operation and checksum stand in `#facts`. */
  readonly #places: Map<string, number>[] = Array.from({ length: MAPS }, () => new Map());
  readonly #facts: number[] = [];
  #page: Uint8Array | null = null;
  #buffer: Buffer = Buffer.alloc(0);

  /** Sound rows of the copy. */
  add(rows: Uint8Array): void {
    for (const row = new RowReader(rows); row.next(); ) {
      this.#placesOf(row).set(this.#keyOf(row), this.#facts.length);
      this.#facts.push(row.epoch, row.operation, checksumOf(row));
    }
  }

  /** Ticks off a row of the state. True: the copy has the same. */
  match(row: RowReader): boolean {
    const facts = this.#facts;
    const at = this.#placesOf(row).get(this.#keyOf(row));
    if (at === undefined) return false;
    const isSame = facts[at] === row.epoch && facts[at + 1] === row.operation && facts[at + 2] === checksumOf(row);
    facts[at] = -1;
    return isSame;
  }

  /** Keys that were not ticked off. */
  *surplus(): Generator<Uint8Array> {
    for (const places of this.#places) {
      for (const [key, at] of places) if (this.#facts[at] !== -1) yield Buffer.from(key, 'latin1');
    }
  }

  #placesOf({ bytes, keyStart, keyEnd }: RowReader): Map<string, number> {
    return this.#places[hashBytes(bytes, keyStart, keyEnd) & (MAPS - 1)] as Map<string, number>;
  }

  #keyOf({ bytes, keyStart, keyEnd }: RowReader): string {
    if (bytes !== this.#page) this.#buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    this.#page = bytes;
    return this.#buffer.toString('latin1', keyStart, keyEnd);
  }
}
