/**
 * The keys and values of the store benchmark, and the files from which keyval and Redis import them. Keys have 16 bytes
 * and appear in random order. Values have 64 pseudo-random characters, so that no system gains from compression.
 */
import { hash } from 'node:crypto';
import { closeSync, existsSync, openSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { Prng } from '../../../src/base/prng.ts';

const ROWS_PER_WRITE = 10_000;
const SAMPLE_KEYS = 500;

export function keyAt(index: number): string {
  return `key${String(index).padStart(13, '0')}`;
}

export function valueFor(key: string): string {
  return hash('sha384', key, 'base64url');
}

export class DataSet {
  readonly size: number;
  readonly #folder: string;

  constructor(size: number, folder: string) {
    this.size = size;
    this.#folder = folder;
  }

  /** Yields all keys in batches, in the same shuffled order every time. */
  *batches(batchSize: number): Generator<string[]> {
    const order = Uint32Array.from({ length: this.size }, (_, index) => index);
    const random = new Prng(1);
    for (let last = order.length - 1; last > 0; last--) {
      const other = random.below(last + 1);
      [order[last], order[other]] = [order[other] as number, order[last] as number];
    }
    for (let start = 0; start < order.length; start += batchSize) {
      yield Array.from(order.subarray(start, start + batchSize), keyAt);
    }
  }

  /** Returns the path of an NDJSON file for `keyval import`. */
  ndjsonFile(): string {
    return this.#file('ndjson', (key) => `{"key":"${key}","value":"${valueFor(key)}"}\n`);
  }

  /** Returns the path of a file with SET commands for `redis-cli --pipe`. */
  redisCommandsFile(): string {
    return this.#file('resp', (key) => `*3\r\n$3\r\nSET\r\n$16\r\n${key}\r\n$64\r\n${valueFor(key)}\r\n`);
  }

  /** Reads enough keys to reach every partition, and throws if a value is wrong. */
  async verifySample(get: (key: string) => Promise<string | null>): Promise<void> {
    const keys = Array.from({ length: SAMPLE_KEYS }, (_, index) =>
      keyAt(Math.floor((index * this.size) / SAMPLE_KEYS)),
    );
    const values = await Promise.all(keys.map(get));
    const wrong = keys.findIndex((key, index) => values[index] !== valueFor(key));
    if (wrong >= 0) throw new Error(`the key ${keys[wrong]} has the wrong value ${JSON.stringify(values[wrong])}`);
  }

  /** Throws unless `count` is the number of keys in the data set. */
  verifyCount(system: string, count: number): void {
    if (count !== this.size) throw new Error(`${system} has ${count} keys, expected ${this.size}`);
  }

  #file(extension: string, lineOf: (key: string) => string): string {
    const path = join(this.#folder, `${this.size}.${extension}`);
    if (existsSync(path)) return path;
    const file = openSync(path, 'w');
    for (const keys of this.batches(ROWS_PER_WRITE)) writeSync(file, keys.map(lineOf).join(''));
    closeSync(file);
    return path;
  }
}
