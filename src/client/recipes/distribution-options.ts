/** Declares and validates the arguments of `distribute`. */
import { number, OptionTable, signal } from '../../base/option-table.ts';
import { usage } from '../../errors.ts';
import type { LockOptions } from '../input/lock-options.ts';
import { requireInteger } from '../input/recipe-names.ts';
import { validateOptions } from '../input/request-options.ts';
import { errorHandler } from './callback-failures.ts';

/** The options of `distribute`. `leaseMs` and `delayMs` have the same meaning as for a lock. */
export interface DistributeOptions<I = string> extends Pick<LockOptions, 'leaseMs' | 'delayMs'> {
  /** Hands this caller's items over to the others. The call ends when all of its callbacks have ended. */
  readonly signal?: AbortSignal;
  /** Receives the errors of the callback, instead of the client's `warning` event. */
  readonly onError?: (error: unknown, item: I) => unknown;
  /**
   * How long a callback may continue after its signal has aborted, in milliseconds. It then loses its item, and the
   * call no longer waits for it. By default, there is no limit.
   */
  readonly stopTimeoutMs?: number;
  /** The pause between the calls of a function that returns the items, in milliseconds. The default is 30,000. */
  readonly refreshMs?: number;
}

/** The ownership of one item, as passed to the callback of `distribute`. Pass it as the `fence` of writes. */
export interface Ownership {
  /** The key of the item's lock. */
  readonly key: string;
  /** The key of the lock with its namespace's prefix, which identifies the lock to an external resource. */
  readonly fullKey: string;
  /** The fencing token. It is greater than that of every earlier owner of the item. */
  readonly token: bigint;
  /** Aborts when the item must move, its lock is lost, the callback throws or the call ends. */
  readonly signal: AbortSignal;
  /** True until the lock is released or lost. Reading this property checks the lease against the local clock. */
  readonly held: boolean;
}

type ItemList<I> = readonly I[] | ReadonlySet<I>;
/** Up to 10,000 different strings or integers, or a source of such lists, each of which replaces the previous one. */
export type DistributedItems<I> =
  ItemList<I> | AsyncIterable<ItemList<I>> | ((signal: AbortSignal) => ItemList<I> | PromiseLike<ItemList<I>>);
/** Works on one item until `ownership.signal` aborts. */
export type ItemCallback<I> = (item: I, ownership: Ownership) => unknown;

const table = new OptionTable<DistributeOptions<never>>('distribute', {
  signal,
  leaseMs: number,
  delayMs: number,
  onError: errorHandler,
  stopTimeoutMs: number,
  refreshMs: number,
});
const TIMER_MS_MAX = 2 ** 31 - 1;

/** @internal Validates the options, except for those of the lock. It throws KV_USAGE if one is invalid. */
export function validateDistribution(subject: string, items: unknown, options: DistributeOptions<never>): void {
  validateOptions(table, options);
  const { refreshMs, stopTimeoutMs = Infinity } = options;
  if (stopTimeoutMs !== Infinity) requireInteger(subject, 'stopTimeoutMs', stopTimeoutMs, TIMER_MS_MAX);
  if (refreshMs === undefined) return;
  requireInteger(subject, 'refreshMs', refreshMs, TIMER_MS_MAX);
  if (typeof items !== 'function')
    throw usage(`${subject}: refreshMs needs a function that returns the items; pass one, or omit refreshMs`);
}
