/**
 * Tracks flows. A flow is a sequential async task, followed across its awaits with `AsyncLocalStorage`. Deadlock
 * detection treats a flow as the owner of its locks (L10). Concurrent branches of a lock's callback are separate flows.
 *
 *      lock a ─► body ─► lock b ─► body         all part of flow 1
 *                  └───► lock c ─► body         started while b is in progress, so it is flow 2
 */

import { AsyncLocalStorage } from 'node:async_hooks';
import { isPromise } from 'node:util/types';
import { origins } from '../../base/origins.ts';
import type { Random } from '../../base/ports.ts';
import { OWNER_BYTES } from '../../protocol/hello-codec.ts';
import type { RunningCall } from '../drain.ts';
import type { HeldLock } from './held-lock.ts';
import type { Lock } from './lock.ts';

/** The highest flow number. A flow number and one flag bit must fit in 32 bits on the wire. */
const FLOW_NUMBER_MAX = 2 ** 31 - 1;
/** Flow numbers are reused in blocks of this size, so that no individual flow has to be tracked. */
export const BLOCK_FLOWS: number = 2 ** 20;

/** The remedy for a call that has merely inherited the async context of a lock's callback. */
export const FLOW_ADVICE = 'if the call belongs to an unrelated request, wrap it in kv.flow()';

export class Flow {
  readonly number: number;
  /** Reserves the block of this flow's number for as long as the flow is reachable. */
  readonly block: object;
  #heldCount = 0;
  /** One of the flow's locks. Most flows hold only one, so only further locks are indexed by `keyText`. */
  #first: HeldLock | null = null;
  #others: Map<string, HeldLock> | null = null;

  constructor(number: number, block: object) {
    this.block = block;
    this.number = number;
  }

  add(held: HeldLock): void {
    this.#heldCount += 1;
    if (this.#first === null) this.#first = held;
    else this.#others = (this.#others ?? new Map()).set(held.keyText, held);
  }

  delete(held: HeldLock): void {
    this.#heldCount -= 1;
    if (this.#first === held) this.#first = null;
    else if (this.#others?.get(held.keyText) === held) this.#others.delete(held.keyText);
  }

  lockOn(name: string): HeldLock | undefined {
    return this.#first?.keyText === name ? this.#first : this.#others?.get(name);
  }

  /**
   * The flow as encoded in a lock request: its number shifted left by one, with the low bit set if the flow holds a
   * lock.
   */
  get tag(): number {
    return (this.number * 2 + (this.#heldCount > 0 ? 1 : 0)) >>> 0;
  }
}

/** The flow state of one client within an async context. */
interface Slot {
  readonly owner: Flows;
  flow: Flow;
  /**
   * True while a lock call is in progress in this flow. A call that starts meanwhile is concurrent and gets a new flow.
   */
  isBusy: boolean;
}

/** A lock call's claim on its flow. It lasts until the lock request settles or its callback ends. */
export interface FlowClaim {
  readonly flow: Flow;
  /** The flow state of the call's body, or null if no body has started. */
  below: Slot | null;
  end(): void;
}

/** The lock or lock group that a body runs under. */
interface Holding {
  /** Returns the handle for the key with this `keyText`, or null if there is none. */
  handleOf(name: string): Lock<unknown> | null;
}

const NOTHING: Holding = { handleOf: () => null };

/**
 * The async context of a lock's or flow's callback. Timers, listeners and unawaited promises that outlive the
 * callback still run in this context, but after it is disposed they belong to no flow.
 */
export class Body implements Disposable {
  readonly slots: Slot[];
  /** False inside `lock(key, callback)`, where the context does not prove that a call waits for its own caller. */
  readonly isTrusted: boolean;
  #parent: Body | null;
  #holding: Holding;
  #hasEnded = false;

  constructor(parent: Body | null, holding: Holding, slots: Slot[] = []) {
    this.isTrusted = holding === NOTHING;
    this.slots = slots;
    this.#parent = parent;
    this.#holding = holding;
  }

  /** The context that the caller runs in, or null if there is none or it has ended. */
  static get current(): Body | null {
    const body = contexts.getStore()?.body;
    return body === undefined || body.#hasEnded ? null : body;
  }

  /** Returns what this context and its enclosing contexts hold, innermost first. It stops at an ended context. */
  holdings(): Holding[] {
    const holdings: Holding[] = [];
    for (let body: Body | null = this; body !== null; body = body.#parent) holdings.push(body.#holding);
    return holdings;
  }

  /** Returns one client's innermost lock on a key among the holdings. */
  lockOn(name: string, flows: Flows): HeldLock | undefined {
    for (const holding of this.holdings()) {
      const lock = holding.handleOf(name);
      if (lock?.grant.flows === flows && lock.held) return lock.grant;
    }
    return undefined;
  }

  run<T>(body: () => T): T {
    return contexts.run({ body: this, call: contexts.getStore()?.call }, body);
  }

  /**
   * Ends the context and drops its references, because a leftover timer or listener may retain this object for a long
   * time.
   */
  [Symbol.dispose](): void {
    this.#hasEnded = true;
    this.#parent = null;
    this.#holding = NOTHING;
  }
}

/** The innermost body and running call. They share a store, because entering one is a large part of a lock's cost. */
export const contexts: AsyncLocalStorage<{ body: Body | undefined; call: RunningCall | undefined }> =
  new AsyncLocalStorage();

/** Runs background work outside the current lock callback, so that it does not deadlock with its locks. */
export function runDetached<T>(work: () => T): T {
  return contexts.run({ body: undefined, call: contexts.getStore()?.call }, work);
}

export class Flows {
  /**
   * The random prefix shared by all session IDs of this client. It lets deadlock detection treat a flow as one owner
   * across sessions, and lets a node check which sessions the client may act on.
   */
  readonly owner: Uint8Array = new Uint8Array(OWNER_BYTES);
  #last: number = origins.flow;
  #block: object = {};
  readonly #blocks: Map<number, WeakRef<object>> = new Map();
  readonly #blockCount: number;

  /** Creates a client's flows with a random owner ID. Only tests set `numberMax`. */
  constructor(random: Random, numberMax: number = FLOW_NUMBER_MAX) {
    this.#blockCount = (numberMax + 1) / BLOCK_FLOWS;
    random.fill(this.owner);
  }

  #newFlow(): Flow {
    this.#last += 1;
    if (this.#last % BLOCK_FLOWS === 0) this.#startBlock();
    return new Flow(this.#last, this.#block);
  }

  /**
   * Continues in the next block in which no flow is reachable, or in the next one if there is no such block. Two flows
   * with one number would count as one owner, which could cause a false deadlock.
   */
  #startBlock(): void {
    const next = this.#last / BLOCK_FLOWS;
    this.#blocks.set(next - 1, new WeakRef(this.#block));
    let index = next % this.#blockCount;
    for (let left = this.#blockCount; left > 0 && this.#blocks.get(index)?.deref(); left -= 1)
      index = (index + 1) % this.#blockCount;
    this.#block = this.#blocks.get(index)?.deref() ?? {};
    this.#last = Math.max(1, index * BLOCK_FLOWS); // The number 0 means that a request has no flow.
  }

  /**
   * Claims the caller's flow for a lock call, or starts a new flow if that one is busy. Returns null if the caller is
   * not in a flow.
   */
  claim(): FlowClaim | null {
    const body = Body.current;
    if (body === null) return null;
    const known = body.slots.find(({ owner }) => owner === this);
    const slot = known ?? { owner: this, flow: this.#newFlow(), isBusy: false };
    if (slot.isBusy) return this.begin();
    if (known === undefined) body.slots.push(slot);
    slot.isBusy = true;
    const { flow } = slot;
    const turn: FlowClaim = {
      flow,
      below: null,
      end: () => {
        slot.isBusy = false;
        // Unawaited work from the body continues as this flow. The caller now runs concurrently with it and needs a new
        // flow.
        if (turn.below?.isBusy || (turn.below ?? slot).flow !== flow) slot.flow = this.#newFlow();
      },
    };
    return turn;
  }

  /** Starts a new flow and returns the claim on it. */
  begin(): FlowClaim {
    return { flow: this.#newFlow(), below: null, end: () => undefined };
  }

  /** Creates the context for a body that runs under the locks that the claimed flow has acquired. */
  contextUnder(holding: Holding, turn: FlowClaim): Body {
    turn.below = { owner: this, flow: turn.flow, isBusy: false };
    return new Body(Body.current, holding, [turn.below]);
  }

  /** Runs `body` as a new flow that inherits no locks from the caller. */
  run<T>(body: () => T): T {
    const flow = new Body(null, NOTHING);
    const end = (): void => flow[Symbol.dispose]();
    try {
      const result = flow.run(body);
      if (result instanceof Promise || isPromise(result)) return result.finally(end) as T;
      // Calling `then` on a foreign thenable could start its work, so it is not observed and its flow is never ended.
      if (!isThenable(result)) end();
      return result;
    } catch (error) {
      end();
      throw error;
    }
  }
}

function isThenable(value: unknown): boolean {
  return typeof (value as PromiseLike<unknown> | null | undefined)?.then === 'function';
}
