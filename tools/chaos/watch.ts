/** Wraps the requests of the chaos workload to record their latency, their errors, and when each partition replied. */
import { createHistogram, type RecordableHistogram } from 'node:perf_hooks';
import { hashSlot, partitionOfSlot } from '../../src/base/hash-slot.ts';
import { KeyvalError, type Lock } from '../../src/index.ts';
import type { Requests } from '../loadgen/requests.ts';
import type { Sightings } from './sightings.ts';

const NS_PER_MS = 1e6;

/** Errors of one code. */
export interface ErrorCount {
  readonly code: string;
  count: number;
  /** Of these, how many left it open whether they took effect. */
  unknown: number;
  /** Message of the first. */
  readonly message: string;
}

export interface Figures {
  /** Operations that were answered; their times count from when they were due. */
  readonly operations: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  readonly errors: readonly ErrorCount[];
}

/** Codes that are answers: the lock is somebody else's, the lease had run out. */
const answers: readonly string[] = ['KV_LOCK_BUSY', 'KV_NOT_HELD'];

/** What all loops of a thread share. */
export class Watch {
  readonly sightings: Sightings;
  readonly nowNs: () => number;
  readonly #errors: Map<string, ErrorCount> = new Map();
  readonly #times: RecordableHistogram = createHistogram();

  constructor(sightings: Sightings, nowNs: () => number) {
    this.sightings = sightings;
    this.nowNs = nowNs;
  }

  /** Since the last call. */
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

  /** The same requests, each noted. */
  over(requests: Requests): Requests {
    const noted = async (name: keyof Requests, args: readonly [string | Lock, ...unknown[]]): Promise<unknown> => {
      const [subject] = args;
      const key = typeof subject === 'string' ? subject : (subject.key as string);
      const calledNs = this.nowNs();
      try {
        const result = await (requests[name] as (...args: readonly unknown[]) => Promise<unknown>).apply(requests, [
          ...args,
        ]);
        this.#answered(key, calledNs);
        return result;
      } catch (error) {
        if (!(error instanceof KeyvalError)) throw error;
        if (answers.includes(error.code)) this.#answered(key, calledNs);
        else this.#failed(error);
        throw error;
      }
    };
    return new Proxy(requests, {
      get:
        (_, name: keyof Requests) =>
        (...args: [string | Lock]) =>
          noted(name, args),
    });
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
