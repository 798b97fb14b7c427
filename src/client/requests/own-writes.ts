/**
 * Notices that a transaction's callback changes a key that it has read, through the client instead of `tx` (C45). The
 * async context attributes a write to a callback. It is only a hint, because pools and queues pass it on to other
 * requests.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { DONE_OUTCOME, DoneOutcome } from '../../protocol/client-codec.ts';
import type { SwapResult } from '../connection/reply-decoders.ts';
import type { CallOrder } from '../order/call-order.ts';
import type { Attempt } from '../transactions/attempt.ts';
import { type KeyWrite, writesOf } from './key-writes.ts';
import type { Operation } from './operation.ts';

/** The current run of a callback. */
const runs = new AsyncLocalStorage<OwnWrites>();

/** The writes in the async context of one run of a callback. */
export class OwnWrites {
  /** The number of callbacks that are running in this process. While it is 0, `observe` need not be called. */
  static running = 0;
  readonly #order: CallOrder;
  readonly #writes: KeyWrite[] = [];
  /**
   * The attempt of this run. Like the enclosing run, it is set only while the callback runs, because a socket may
   * retain the async context.
   */
  #attempt: Attempt | undefined;
  #outer: OwnWrites | undefined;

  /** `order` identifies the client. */
  constructor(order: CallOrder) {
    this.#order = order;
  }

  /** Attributes a new request of the client with this `order` to the callbacks in whose context it is submitted. */
  static observe(operation: Operation, order: CallOrder): void {
    for (let run = runs.getStore(); run !== undefined; run = run.#outer)
      if (run.#order === order && run.#attempt !== undefined) run.#observe(operation, run.#attempt);
  }

  #observe(operation: Operation, attempt: Attempt): void {
    const writes = writesOf(operation).filter(({ key }) => attempt.hasRequested(key));
    if (writes.length === 0) return;
    const { resolve } = operation;
    const onResolved: typeof resolve = (result) => {
      if (wasApplied(result)) for (const write of writes) this.#writes.push(write);
      resolve(result);
    };
    operation.resolve = onResolved;
  }

  /** Runs the callback of `attempt`, and returns its result. */
  async run<T>(attempt: Attempt, callback: () => Promise<T> | T): Promise<T> {
    this.#attempt = attempt;
    this.#outer = runs.getStore();
    OwnWrites.running += 1;
    try {
      return await runs.run(this, callback);
    } finally {
      this.#attempt = this.#outer = undefined;
      OwnWrites.running -= 1;
    }
  }

  /** Returns a write that explains a conflict on `changedKey`. With `hasSameValue`, only the key's TTL has changed. */
  findCause(changedKey: string, hasSameValue: boolean): KeyWrite | undefined {
    return this.#writes.find(({ key, isTtlOnly }) => key === changedKey && (hasSameValue || !isTtlOnly));
  }
}

/** Returns false for the result of a write whose condition failed or whose key did not exist. */
function wasApplied(result: unknown): boolean {
  if (result instanceof Uint8Array) return result[DONE_OUTCOME] === DoneOutcome.applied;
  return result !== false && (result as Partial<SwapResult> | undefined)?.ok !== false;
}
