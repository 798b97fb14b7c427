/** Draws a store's limits and batches from a seed, with sizes on both sides of its thresholds. */
import type { Prng } from '../../../../../src/base/prng.ts';
import type { BatchPart, Page, Watermark } from '../../../../../src/durable/store-port.ts';
import { PAGE_BYTES, ROW_BYTES_MAX, ROW_HEAD_BYTES, RowWriter } from '../../../../../src/durable/stored-rows.ts';
import { HALF_BYTES } from '../../../../../src/io/store/journal-format.ts';
import { defaultLimits, type StoreLimits } from '../../../../../src/io/store/messages.ts';
import { KEY_BYTES_MAX, KEY_START_BYTES, PIECE_BYTES } from '../../../../../src/io/store/tables.ts';
import { USER } from '../stores.ts';

/** The model of a partition: its watermark, and the encoded row of each Latin-1 key. */
export interface Copy {
  readonly mark: Watermark;
  readonly rows: ReadonlyMap<string, Uint8Array>;
}

export interface Change {
  readonly part: BatchPart;
  readonly rows: readonly Uint8Array[];
  readonly after: Copy;
}

const around = (...limits: number[]): number[] => limits.flatMap((limit) => [limit - 1, limit, limit + 1]);

const LONG_KEY_BYTES = around(KEY_START_BYTES, KEY_BYTES_MAX);
const HUGE_VALUE_BYTES = [...around(PAGE_BYTES, 2 * PAGE_BYTES, PIECE_BYTES), HALF_BYTES - 2000, HALF_BYTES];
/** The limits of the insertion sort, of one statement and of a scan's first range. */
const ROW_COUNTS = [0, 1, 1, 3, ...around(12, 32, 256), 1000];
/** The limits of a journal record and of one offer to the log. */
const PAGE_COUNTS = [1, 1, 1, 1, 4, 5, 32, 33];

export class Workload {
  readonly limits: StoreLimits;
  readonly partitions: readonly number[];
  readonly #random: Prng;
  readonly #keys: readonly string[];
  readonly #largeShare: number;
  /** True if the rows fill the journal's halves, and key ranges whose merge takes several slices. */
  readonly #isBulky: boolean;

  constructor(random: Prng) {
    this.#random = random;
    this.#isBulky = this.chance(0.4);
    this.limits = {
      ...defaultLimits,
      // The sizes of the log's ranges, runs and chunks are shares of this one.
      logBytes: 2 ** this.pick(this.#isBulky ? [21, 22] : [16, 18, 19, 20, 22, 28]),
      burstRows: this.pick([-Infinity, -Infinity, 100, defaultLimits.burstRows]),
      sliceMs: this.#isBulky ? 0 : this.pick([0, 5, defaultLimits.sliceMs]),
    };
    this.partitions = this.pick([[0], [0, 1], [0, 1, 255, 256]]);
    this.#largeShare = this.pick([0, 0.03, 0.2]);
    const longShare = this.pick([0, 0, 0.01, 0.2]);
    this.#keys = Array.from({ length: this.#isBulky ? 400 : this.pick([5, 100, 600, 2000]) }, (_, index) => {
      const filler = this.pick(['\x00', 'k', '\xff']);
      if (!this.chance(longShare)) return `${filler}${index}`;
      return `${index}`[this.pick(['padStart', 'padEnd'] as const)](this.pick(LONG_KEY_BYTES), filler);
    });
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.#random.below(choices.length)] as T;
  }

  chance(share: number): boolean {
    return this.#random.float() < share;
  }

  /** Draws the next change of a partition. Without `count`, it may be of any size, or a comparison. */
  change(partition: number, before: Copy | undefined, count?: number): Change {
    const next = this.#nextMark(before?.mark);
    const isLarge = count === undefined && this.chance(this.#largeShare);
    const isWhole = count === undefined && this.chance(0.03);
    const length = count ?? this.pick(isLarge ? [1, 1, 4] : ROW_COUNTS);
    const removedShare = this.pick([0, 0, 0.2, 0.2, 0.9]);
    const rows = new Map(before?.rows);
    const [removals, puts]: [Uint8Array[], Uint8Array[]] = [[], []];
    const writer = new RowWriter();
    writer.partition = partition;
    for (const name of new Set(Array.from({ length }, () => this.pick(this.#keys)))) {
      const key = Buffer.from(name, 'latin1');
      if (this.chance(removedShare)) {
        writer.removal(key, 0, key.length);
        removals.push(writer.last.slice());
        rows.delete(name);
        // A difference may also remove a key and then write it.
        if (this.chance(0.9)) continue;
      }
      const value = Buffer.allocUnsafe(this.#valueBytes(key, isLarge)).fill(`${this.#random.u32()}\0é`);
      const deadlineMs = this.pick([0, 0, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 48 - 1]);
      writer.entry(key, 0, key.length, value, 0, value.length, next.epoch, next.operation, deadlineMs);
      const row = writer.last.slice();
      puts.push(row);
      rows.set(name, row);
    }
    const mark = { ...next, keys: rows.size };
    return {
      part: { partition, writerEpoch: 0, from: before?.mark ?? null, to: mark, isWhole, rescueAbove: null },
      rows: isWhole ? [...rows.keys()].sort().map((key) => rows.get(key) as Uint8Array) : [...removals, ...puts],
      after: { mark, rows },
    };
  }

  #valueBytes(key: Uint8Array, isLarge: boolean): number {
    if (!isLarge) return this.pick(this.#isBulky ? [20, 1000, 1800] : [0, 1, 20, 20, 127, 128]);
    // A value above 8192 bytes is stored in pieces.
    return this.pick(this.chance(0.1) ? HUGE_VALUE_BYTES : around(ROW_BYTES_MAX - ROW_HEAD_BYTES - key.length, 8192));
  }

  /** Each counter starts young, or so that a run takes it across 2^31 or 2^32. Epochs stay below 2^32. */
  #nextMark(mark: Watermark | undefined): Watermark {
    if (mark === undefined) {
      const age = (): number => this.pick([50, 2 ** 31, 2 ** 32]) - 1 - this.#random.below(40);
      const counters = { operation: age(), position: age(), logMs: age(), unixMs: 1.8e12 };
      return {
        ...counters,
        epoch: this.pick([1, 2 ** 31 - 1, 2 ** 32 - 200]),
        cluster: USER.cluster,
        keys: 0,
        refused: 0,
      };
    }
    const { epoch, operation, position, logMs, unixMs } = mark;
    const isNewEpoch = operation === 2 ** 32 - 1 || this.chance(0.01);
    const revision = isNewEpoch ? { epoch: epoch + 1, operation: 1 } : { operation: operation + 1 };
    return { ...mark, ...revision, position: position + 1, logMs: logMs + 1, unixMs: unixMs + 1 };
  }

  /** Divides the rows of a batch into pages, of which some may be empty. */
  pagesOf(changes: readonly Change[]): Page[] {
    const rows = changes.flatMap((change) => change.rows);
    const length = this.pick(PAGE_COUNTS);
    const startOf = (page: number): number => Math.ceil((page * rows.length) / length);
    return Array.from({ length }, (_, page) => ({
      rows: new Uint8Array(Buffer.concat(rows.slice(startOf(page), startOf(page + 1)))),
      isLast: page === length - 1,
    }));
  }
}
