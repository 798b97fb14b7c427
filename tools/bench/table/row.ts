/** Defines a row of the table: a job for keyval, and the job with which it is compared. */
import { root } from '../../cluster/checkout.ts';
import type { Etcd, Keyval, System, Systems } from './systems.ts';

/**
 * Repeats an operation for about `durationMs`, but at least once, and returns how many operations it ran. A job that
 * starts its own servers also returns their CPU time.
 */
export type Run = (durationMs: number) => Promise<number | { readonly count: number; readonly serverMs: number }>;

/** Prepares a system for an operation, for example by storing the keys that it reads. That is not measured. */
export type Job<S = System> = (system: S) => Run | Promise<Run>;

/** A job and the system that runs it, which is one side of a comparison. */
export interface Side {
  readonly name: string;
  /** The program that must be installed. */
  readonly requires?: 'redis' | 'etcd';
  /** Whether the servers run JavaScript, which needs a longer warm-up. */
  readonly isCompiledLate: boolean;
  /** Returns null if the system lacks the row's feature. */
  prepare(systems: Systems, stack: AsyncDisposableStack): Promise<{ pids: readonly number[]; run: Run } | null>;
}

export interface RowOptions {
  readonly hasTls?: boolean;
  /** Whether the job also works between its slices, so that the sides must be measured one after the other. */
  readonly isContinuous?: boolean;
  /** Returns false for a checkout that is older than the feature. */
  readonly isSupported?: (keyval: Keyval) => boolean;
}

export interface Row extends RowOptions {
  readonly name: string;
  readonly job: Job<Keyval>;
  readonly reference: Side;
}

export function row(name: string, job: Job<Keyval>, reference: Side, options: RowOptions = {}): Row {
  return { name, job, reference, ...options };
}

/** Returns a row whose job uses a Redis client, and so runs unchanged on both systems. */
export function redisRow(name: string, job: Job): Row {
  return row(name, job, onRedis(job));
}

export function onRedis(job: Job): Side {
  const prepare: Side['prepare'] = async (systems, stack) => prepareJob(job, await systems.redis(stack));
  return { name: 'Redis', requires: 'redis', isCompiledLate: false, prepare };
}

export function onEtcd(job: Job<Etcd>): Side {
  const prepare: Side['prepare'] = async (systems, stack) => prepareJob(job, await systems.etcd(stack));
  return { name: 'etcd', requires: 'etcd', isCompiledLate: false, prepare };
}

export function onBareHttp(job: Job): Side {
  const prepare: Side['prepare'] = async (systems, stack) => prepareJob(job, await systems.bareHttp(stack));
  return { name: 'bare HTTP', isCompiledLate: true, prepare };
}

export function withoutServers(name: string, job: Job): Side {
  return { name, isCompiledLate: false, prepare: async (systems, stack) => prepareJob(job, await systems.none(stack)) };
}

/** Runs a job on a checkout's cluster. As a reference, it serves features that no other system has. */
export function onKeyval(name: string, job: Job<Keyval>, checkout: string = root, options: RowOptions = {}): Side {
  const prepare: Side['prepare'] = async (systems, stack) => {
    const keyval = await systems.keyval(stack, checkout, options.hasTls);
    return options.isSupported?.(keyval) === false ? null : prepareJob(job, keyval);
  };
  return { name, isCompiledLate: true, prepare };
}

async function prepareJob<S extends System>(job: Job<S>, system: S): ReturnType<Side['prepare']> {
  return { pids: system.pids, run: await job(system) };
}
