/**
 * Collects the load generator's statistics: latencies, rejected operations and errors by code. Each thread has its own
 * tally, and the tallies are merged at the end.
 */
import { createHistogram, type RecordableHistogram } from 'node:perf_hooks';
import { KeyvalError } from '../../src/errors.ts';
import { type Kind, kinds } from './mix.ts';

/** The number of errors that have the same error code and operation type. */
export interface ErrorCount {
  readonly kind: Kind;
  readonly code: string;
  count: number;
  /** The message of the first error with this code. */
  readonly message: string;
}

/** The statistics of one operation type. This is a plain object, so that it can be sent between threads. */
export interface KindCounts {
  /** The latencies of successful and rejected operations, in nanoseconds. */
  readonly times: RecordableHistogram;
  /** The number of operations whose condition failed or whose lock was busy. */
  refused: number;
}

export interface Counts {
  readonly kinds: Partial<Record<Kind, KindCounts>>;
  readonly errors: ErrorCount[];
}

export class Tally {
  readonly counts: Counts = { kinds: {}, errors: [] };

  /** Counts an operation that received a reply. */
  answered(kind: Kind, durationNs: number, accepted: boolean): void {
    const counts = this.#of(kind);
    counts.times.record(Math.max(1, Math.round(durationNs)));
    if (!accepted) counts.refused += 1;
  }

  /** Counts a failed operation. Any error other than a KeyvalError indicates a bug, and is rethrown. */
  failed(kind: Kind, error: unknown): void {
    if (!(error instanceof KeyvalError)) throw error;
    this.#failed({ kind, code: error.code, count: 1, message: error.message });
  }

  #failed(failure: ErrorCount): void {
    const { errors } = this.counts;
    const known = errors.find(({ kind, code }) => kind === failure.kind && code === failure.code);
    if (known === undefined) errors.push({ ...failure });
    else known.count += failure.count;
  }

  #of(kind: Kind): KindCounts {
    this.counts.kinds[kind] ??= { times: createHistogram(), refused: 0 };
    return this.counts.kinds[kind];
  }

  /** Adds the statistics of another thread. */
  add(other: Counts): void {
    for (const kind of kinds) {
      const counts = other.kinds[kind];
      if (counts === undefined) continue;
      const own = this.#of(kind);
      own.times.add(counts.times);
      own.refused += counts.refused;
    }
    for (const failure of other.errors) this.#failed(failure);
  }

  get operations(): number {
    return kinds.reduce((sum, kind) => sum + (this.counts.kinds[kind]?.times.count ?? 0), 0);
  }

  get errors(): number {
    return this.counts.errors.reduce((sum, { count }) => sum + count, 0);
  }
}
