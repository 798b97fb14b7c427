/** Wraps the requests of the chaos workload to record their latency, their errors, and when each partition replied. */
import { createHistogram, type RecordableHistogram } from 'node:perf_hooks';
import { hashSlot, partitionOfSlot } from '../../src/base/hash-slot.ts';
import { KeyvalError, type Lock } from '../../src/index.ts';
import type { Requests } from '../loadgen/requests.ts';
import type { Sightings } from './sightings.ts';

const NS_PER_MS = 1e6;

/** The number of errors that have the same error code. */
export interface ErrorCount {
  readonly code: string;
  count: number;
  /** The number of errors with this code for which it is unknown whether the request took effect. */
  unknown: number;
  /** The message of the first error. */
  readonly message: string;
}

export interface Figures {
  /** The number of operations that received a reply. Their latencies are measured from their scheduled start. */
  readonly operations: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  readonly errors: readonly ErrorCount[];
}

/**
 * These errors count as successful replies, because they are normal results of lock operations: another client holds
 * the lock, or the lease has expired.
 */
const answers: readonly string[] = ['KV_LOCK_BUSY', 'KV_NOT_HELD'];

/** Collects the latencies and errors of all requests that the workload sends from one thread. */
export class Watch {
  readonly sightings: Sightings;
  readonly nowNs: () => number;
  readonly #errors: Map<string, ErrorCount> = new Map();
  readonly #times: RecordableHistogram = createHistogram();

  constructor(sightings: Sightings, nowNs: () => number) {
    this.sightings = sightings;
    this.nowNs = nowNs;
  }

  /** Returns the statistics since the previous call. */
  figures(): Figures {
    const errors = [...this.#errors.values()];
    const { count: operations, max } = this.#times;
    const [p50Ms = 0, p99Ms = 0] = [50, 99].map((percent) => this.#times.percentile(percent) / NS_PER_MS);
    this.#errors.clear();
    this.#times.reset();
    return { operations, p50Ms, p99Ms, maxMs: operations === 0 ? 0 : max / NS_PER_MS, errors };
  }

  took(durationNs: number): void {
    this.#times.record(Math.max(1, Math.round(durationNs)));
  }

  /** Wraps `requests` so that the result of every call is recorded. */
  over(requests: Requests): Requests {
    const noted = async (name: keyof Requests, subject: string | Lock, ...rest: unknown[]): Promise<unknown> => {
      const key = typeof subject === 'string' ? subject : (subject.key as string);
      const calledNs = this.nowNs();
      try {
        const result = await Reflect.apply(requests[name], requests, [subject, ...rest]);
        this.#answered(key, calledNs);
        return result;
      } catch (error) {
        if (!(error instanceof KeyvalError)) throw error;
        if (answers.includes(error.code)) this.#answered(key, calledNs);
        else this.#failed(error);
        throw error;
      }
    };
    return new Proxy(requests, { get: (_, name: keyof Requests) => noted.bind(null, name) });
  }

  #answered(key: string, calledNs: number): void {
    this.sightings.succeeded(partitionOfKey(key, this.sightings.partitions), calledNs, this.nowNs());
  }

  #failed({ code, outcome, message }: KeyvalError): void {
    const isUnknown = outcome === 'unknown';
    this.sightings.failed(isUnknown);
    const known = this.#errors.get(code) ?? { code, count: 0, unknown: 0, message };
    this.#errors.set(code, known);
    known.count += 1;
    if (isUnknown) known.unknown += 1;
  }
}

export function partitionOfKey(key: string, partitions: number): number {
  const bytes = Buffer.from(key);
  return partitionOfSlot(hashSlot(bytes, 0, bytes.length), partitions);
}
