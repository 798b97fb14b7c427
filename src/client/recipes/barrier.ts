/**
 * Implements `barrier` (C25). Each participant writes an ephemeral *arrival*, whose first revision is its *ticket*. The
 * *gate* holds the highest ticket that has passed, and the next `count` tickets form a *group*. Each member confirms in
 * its arrival that it has seen the complete group. When all have done so, any of them advances the gate.
 */
import { number, OptionTable, signal } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import { KEEP_SUFFIX } from '../../protocol/limits.ts';
import { LOCK_SKIPS_GRACE } from '../../protocol/write.ts';
import { defineInspect } from '../input/inspect.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { validateOptions } from '../input/request-options.ts';
import type { Lock } from '../locks/lock.ts';
import type { WatchEvent } from '../watch/updates.ts';
import { CallScope, type RecipeCore, unavailableError, unwrapAbort } from './call-scope.ts';
import { countMismatchError, requireInteger, requireName, statePrefix } from './names.ts';
import { type State, statesOf } from './states.ts';
import type { TextView } from './text-view.ts';

/** The options of `Barrier.wait`. */
export interface BarrierWaitOptions {
  /** Withdraws the participant, and ends the call with KV_ABORTED. */
  readonly signal?: AbortSignal;
  /** The maximum time to wait, in milliseconds. It must be above 0. By default, there is no limit. */
  readonly waitMs?: number;
  /** How long this participant delays the others if it crashes. The default is the client's `leaseMs`. */
  readonly leaseMs?: number;
}

interface Arrival {
  readonly count: number;
  readonly ticket: bigint;
  /** The last ticket of the group that the participant has confirmed, or 0n. */
  readonly confirmed: bigint;
}

/** Every participant watches every other, so the work grows with the square of the count. */
const COUNT_MAX = 1024;
/** The gate only has to outlive members of its group that are cut off and have not seen it yet. */
const GATE_TTL_MS = 86_400_000;
const waitTable = new OptionTable<BarrierWaitOptions>('barrier.wait', { signal, waitMs: number, leaseMs: number });

/**
 * Makes callers wait until `count` of them are waiting, and then lets those continue together. It can be used again:
 * further callers form the next group, in the order of their arrival.
 * @example
 * ```ts
 * await kv.barrier('load-test/start', 5).wait({ waitMs: 60_000 });
 * ```
 */
export class Barrier {
  /** The name of the barrier, which is the prefix of its keys. */
  readonly name: string;
  /** The number of participants that pass together. */
  readonly count: number;
  readonly #core: RecipeCore<unknown>;
  readonly #view: TextView;

  /** @internal Applications call `Client.barrier`. */
  constructor(core: RecipeCore<unknown>, view: TextView, name: string, count: number) {
    requireName('barrier', name);
    requireInteger('barrier', 'the count', count, COUNT_MAX);
    this.#core = core;
    this.#view = view;
    this.name = name;
    this.count = count;
  }

  /**
   * Arrives at the barrier and waits until it opens, also across outages. Each call is one participant. A participant
   * that aborts or crashes before the last one arrives does not count.
   * @throws KeyvalError KV_LOCK_BUSY if `waitMs` elapses; KV_ABORTED if the signal aborts; KV_USAGE if others are waiting
   *   with another count; KV_FORBIDDEN, KV_OUT_OF_MEMORY or KV_CLOSED; KV_VERSION if the cluster has an old member.
   * @example
   * ```ts
   * await kv.barrier('load-test/start', 5).wait({ signal: AbortSignal.timeout(60_000) });
   * ```
   */
  async wait(options: BarrierWaitOptions = {}): Promise<void> {
    validateOptions(waitTable, options);
    const { signal, waitMs = Number.POSITIVE_INFINITY, ...lockOptions } = options;
    if (!(waitMs > 0)) throw new KeyvalError('KV_USAGE', `barrier.wait: waitMs must be above 0, got ${waitMs}`);
    const subject = `the barrier ${formatKey(this.name)}`;
    using call = new CallScope(this.#core, `the wait at ${subject}`, signal);
    const id = Buffer.alloc(16);
    this.#core.dispatcher.ports.random.fill(id);
    const participant = new Participant(this.#view, this, id.toString('hex'));
    call.endAfter(waitMs, () => {
      const failure = `${subject} did not open within ${waitMs} ms`;
      const { arrived } = participant;
      if (arrived === null) return unavailableError(failure, call.lastOutage);
      const advice = arrived < this.count ? '' : ', but not all have confirmed that they are alive';
      return new KeyvalError(
        'KV_LOCK_BUSY',
        `${failure}; participants that have arrived: ${arrived} of ${this.count}${advice}`,
      );
    });
    const wanted = { ...lockOptions, fetch: false, label: 'barrier', signal: call.signal };
    await call.retry(async () => {
      // No other client locks this key, so there is no earlier holder to wait for after a restart.
      await using lock = await this.#core.lock(participant.key, wanted, { flags: LOCK_SKIPS_GRACE });
      using attempt = new CallScope(this.#core, `the wait at ${subject}`, undefined);
      attempt.endOn(call.signal);
      attempt.endOn(lock.signal);
      await participant.pass(lock, attempt.signal).catch((error) => {
        throw unwrapAbort(error, attempt.signal);
      });
    });
  }
}

defineInspect(Barrier, ({ name, count }) => ({ name, count }));

/** The state of one `wait` call, which outlasts the loss of its arrival. */
class Participant {
  readonly key: string;
  readonly #view: TextView;
  readonly #barrier: Barrier;
  readonly #prefix: string;
  readonly #gateKey: string;
  #ticket = 0n;
  #confirmed = 0n;
  /** The revision of the last write of the arrival. States from before it are skipped. */
  #written = 0n;
  /** The revision of the gate that this participant has last tried to replace. */
  #replacedGate: bigint | null = null;
  #arrived = 1;
  #isSynced = false;

  constructor(view: TextView, barrier: Barrier, id: string) {
    this.#view = view;
    this.#barrier = barrier;
    this.#prefix = statePrefix(barrier.name, 'barrier');
    this.#gateKey = `${this.#prefix}gate${KEEP_SUFFIX}`;
    this.key = `${this.#prefix}${id}${KEEP_SUFFIX}`;
  }

  /** The number of participants in the next group, or null if the watch is not up to date. */
  get arrived(): number | null {
    return this.#isSynced ? this.#arrived : null;
  }

  /** Writes the arrival under `lock`, and resolves when the gate has passed its ticket. */
  async pass(lock: Lock<unknown>, signal: AbortSignal): Promise<void> {
    this.#replacedGate = null;
    await this.#writeArrival(lock, signal);
    try {
      await this.#followGate(lock, signal);
    } finally {
      this.#isSynced = false;
    }
  }

  async #followGate(lock: Lock<unknown>, signal: AbortSignal): Promise<void> {
    const onSyncChange = (isSynced: boolean): void => {
      this.#isSynced = isSynced;
    };
    for await (const state of statesOf(this.#view.watch({ prefix: this.#prefix, signal }), onSyncChange)) {
      const gate = state.get(this.#gateKey);
      const passed = passedTicket(gate);
      if (this.#ticket <= passed && this.#confirmed > 0n) return;
      if (state.get(this.key)?.revision !== this.#written) continue;
      // A group has passed without this participant, which therefore needs a new ticket.
      if (this.#ticket <= passed) await this.#writeArrival(lock, signal);
      else await this.#advance(this.#groupAfter(passed, state), gate?.revision ?? 0n, lock, signal);
    }
  }

  /** A participant that has confirmed may have been counted, so it retains its ticket and cannot be counted again. */
  async #writeArrival(lock: Lock<unknown>, signal: AbortSignal): Promise<void> {
    const { count } = this.#barrier;
    const value = this.#confirmed === 0n ? `${count}` : `${count} ${this.#ticket} ${this.#confirmed}`;
    this.#written = await this.#view.putEphemeral(this.key, value, { fence: lock, signal });
    if (this.#confirmed === 0n) this.#ticket = this.#written;
  }

  /** Returns the next group, which may be incomplete. The earliest arrival determines the barrier's count. */
  #groupAfter(passed: bigint, state: State<string>): Arrival[] {
    const { name, count } = this.#barrier;
    const waiting: Arrival[] = [];
    for (const [key, event] of state) {
      const arrival = arrivalOf(key.slice(this.#prefix.length), event);
      if (arrival !== null && arrival.ticket > passed) waiting.push(arrival);
    }
    waiting.sort((one, other) => (one.ticket < other.ticket ? -1 : 1));
    const inUse = waiting[0]?.count ?? count;
    if (inUse !== count) throw countMismatchError('barrier', name, count, inUse);
    return waiting.filter((arrival) => arrival.count === count).slice(0, count);
  }

  /** Confirms a complete group that includes this participant, or advances the gate once all its members have. */
  async #advance(group: Arrival[], gateRevision: bigint, lock: Lock<unknown>, signal: AbortSignal): Promise<void> {
    this.#arrived = group.length;
    const last = group[this.#barrier.count - 1]?.ticket;
    if (last === undefined || last < this.#ticket) return;
    if (this.#confirmed < last) {
      const previous = this.#confirmed;
      this.#confirmed = last;
      await this.#writeArrival(lock, signal).catch((error: KeyvalError) => {
        // No group can have counted a confirmation that was never written.
        if (error.outcome === 'not-done') this.#confirmed = previous;
        throw error;
      });
    } else if (this.#replacedGate !== gateRevision && group.every(({ confirmed }) => confirmed >= last)) {
      this.#replacedGate = gateRevision;
      await this.#view.cas(this.#gateKey, gateRevision, `${last}`, { ttlMs: GATE_TTL_MS, fence: lock, signal });
    }
  }
}

/** Returns the highest ticket that has passed. A gate that no participant can have written counts as absent. */
function passedTicket(gate: WatchEvent<string> | undefined): bigint {
  const ticket = BigInt(/^\d+$/.exec(gate?.value ?? '')?.[0] ?? 0);
  return gate !== undefined && ticket < gate.revision ? ticket : 0n;
}

/** Returns null for any other key under the prefix, such as one of a barrier with a longer name. */
function arrivalOf(part: string, { value, revision }: WatchEvent<string>): Arrival | null {
  if (part.length !== 32 + KEEP_SUFFIX.length || !/^[0-9a-f]{32}\//.test(part)) return null;
  const [, count, ticket = revision, confirmed = 0n] = /^(\d+)(?: (\d+) (\d+))?$/.exec(value ?? '') ?? [];
  return count === undefined ? null : { count: Number(count), ticket: BigInt(ticket), confirmed: BigInt(confirmed) };
}
