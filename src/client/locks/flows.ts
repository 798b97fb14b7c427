/**
 * Flows: what a program does one step after the other, across its awaits (`AsyncLocalStorage`). What the body of `withLock`
 * calls may take its lock again; branches that run beside each other below it are flows of their own, and never hold a lock
 * together that one of them has taken. A flow is the owner of its locks where deadlocks are looked for (L10).
 *
 *      withLock a ─► body ─► withLock b ─► body         one flow: 1
 *                      └───► withLock c ─► body         begun while the other is under way: another, 2
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { isCompatible, isDownward } from '../../base/lock-mode.ts';
import type { Random } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import { OWNER_BYTES } from '../../protocol/hello-codec.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import { modeName } from '../input/lock-options.ts';
import type { HeldLock } from './held-lock.ts';

/** Numbers of flows go on the wire, with a bit more, in 32 bits. */
const NUMBERS = 2 ** 31 - 1;

export class Flow {
  readonly number: number;
  readonly #held: Set<HeldLock> = new Set();

  constructor(number: number) {
    this.number = number;
  }

  /** As LCKK says it: the number, and whether it holds a lock. */
  get tag(): number {
    return (this.number * 2 + (this.#held.size > 0 ? 1 : 0)) >>> 0;
  }

  add(held: HeldLock): void {
    this.#held.add(held);
  }

  remove(held: HeldLock): void {
    this.#held.delete(held);
  }
}

interface Slot {
  flow: Flow;
  /** Something in it is under way: what begins now runs beside it. */
  isBusy: boolean;
}

/** A flow that asks for a lock, until it has asked, or until what runs under the lock has ended. */
export interface Turn {
  readonly flow: Flow;
  /** Of what runs under the lock. */
  below: Slot | null;
  end(): void;
}

/** What a body runs under: a lock, or several. */
interface Holding {
  /** Returns the grant for the key with this `keyText`, or null if there is none or its holder has released it. */
  grantOf(name: string): HeldLock | null;
}

const NOTHING: Holding = { grantOf: () => null };

/**
 * What runs below `withLock`, or below `flow`, until it is disposed of. What it leaves behind (timers, listeners, promises that
 * nobody has awaited) still runs in its context, and belongs to nothing any more.
 */
export class Body implements Disposable {
  readonly slots: Map<Flows, Slot> = new Map();
  #parent: Body | null;
  #holding: Holding;
  #hasEnded = false;

  constructor(parent: Body | null, holding: Holding) {
    this.#parent = parent;
    this.#holding = holding;
  }

  /** The one that the caller runs in. */
  static get present(): Body | null {
    const body = bodies.getStore();
    return body === undefined || body.#hasEnded ? null : body;
  }

  /** Yields the locks on one key that the body runs under, innermost first. Locks around a body that has ended are left out. */
  *locksOn(name: string): Iterable<HeldLock> {
    for (let body: Body | null = this; body !== null; body = body.#parent) {
      const held = body.#holding.grantOf(name);
      if (held !== null) yield held;
    }
  }

  run<T>(body: () => T): T {
    return bodies.run(this, body);
  }

  /** What is left behind may live for long: it keeps nothing of this in memory. */
  [Symbol.dispose](): void {
    this.#hasEnded = true;
    this.#parent = null;
    this.#holding = NOTHING;
  }
}

const bodies = new AsyncLocalStorage<Body>();

/**
 * Tells of an event: it came over a connection or from a timer that some body may have begun, and who listens is not called
 * by that body.
 */
export function outside(tell: () => void): void {
  bodies.exit(tell);
}

export class Flows {
  /**
   * With which the ids of all sessions of the client begin, so that a flow is one owner whatever the leases of its locks, and a
   * node knows which sessions the client may speak of.
   */
  readonly owner: Uint8Array = new Uint8Array(OWNER_BYTES);
  #last = 0;

  constructor(random: Random) {
    random.fill(this.owner);
  }

  #new(): Flow {
    this.#last = (this.#last % NUMBERS) + 1;
    return new Flow(this.#last);
  }

  /** The flow of the caller asks for a lock; null: it belongs to none. */
  ask(): Turn | null {
    const body = Body.present;
    if (body === null) return null;
    const slot = body.slots.get(this) ?? { flow: this.#new(), isBusy: false };
    if (slot.isBusy) return this.begin();
    body.slots.set(this, slot);
    slot.isBusy = true;
    const { flow } = slot;
    const turn: Turn = {
      flow,
      below: null,
      end: () => {
        slot.isBusy = false;
        // What was begun below, and not awaited, goes on as this flow: the caller now runs beside it.
        if (turn.below?.isBusy || (turn.below ?? slot).flow !== flow) slot.flow = this.#new();
      },
    };
    return turn;
  }

  /** A flow that begins. */
  begin(): Turn {
    return { flow: this.#new(), below: null, end: () => undefined };
  }

  /** For what runs under locks that the flow of `turn` has taken. */
  under(holding: Holding, turn: Turn): Body {
    const body = new Body(Body.present, holding);
    turn.below = { flow: turn.flow, isBusy: false };
    body.slots.set(this, turn.below);
    return body;
  }

  /** Runs `body` as a flow of its own. */
  run<T>(body: () => T): T {
    const flow = new Body(null, NOTHING);
    const end = (): void => flow[Symbol.dispose]();
    try {
      const result = flow.run(body);
      if (result instanceof Promise) return result.finally(end) as T;
      // Another thenable is left alone, for to listen to it may begin it: it stays a flow.
      if (!isThenable(result)) end();
      return result;
    } catch (error) {
      end();
      throw error;
    }
  }

  /**
   * What the caller runs under of a key that is as strong as `mode`, or null.
   * @throws KeyvalError KV_DEADLOCK when it would wait for itself
   */
  again(key: Key, mode: number): HeldLock | null {
    const body = Body.present;
    if (body === null) return null;
    for (const held of body.locksOn(keyText(key))) {
      if (held.flows !== this || held.state !== 'held') continue;
      if (isDownward(held.mode, mode)) return held;
      if (!isCompatible(held.mode, mode)) throw selfDeadlock(held, mode);
    }
    return null;
  }
}

function isThenable(value: unknown): boolean {
  return typeof (value as PromiseLike<unknown> | null | undefined)?.then === 'function';
}

function selfDeadlock({ name, mode }: HeldLock, wanted: number): KeyvalError {
  return new KeyvalError(
    'KV_DEADLOCK',
    `this flow holds ${name} in mode ${modeName(mode)} and would wait for itself to have it in mode ${modeName(wanted)}; call convert() of the lock it holds`,
  );
}
