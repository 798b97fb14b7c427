/** Runs units on an overlay and commits their effects, again after each conflict (X2). */
import type { Clock } from '../../base/ports.ts';
import { RELAY_PREFIX } from '../../base/redis-databases.ts';
import type { Attempt } from '../../client/transactions/attempt.ts';
import { type Step, tagOf } from '../../client/transactions/operations.ts';
import { repeat, type TransactionParts } from '../../client/transactions/run.ts';
import { KeyvalError } from '../../errors.ts';
import type { NodeContext } from '../../node/context.ts';
import {
  ATOMIC_BYTES_MAX,
  ATOMIC_LIMITS,
  ATOMIC_OPERATIONS_MAX,
  ATOMIC_VALUE_BYTES_MAX,
  type AtomicLimits,
  atomicLimitsAt,
} from '../../protocol/atomic-codec.ts';
import { VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { type Call, rightsOf } from '../commands/command.ts';
import { OutageError, replyOfError } from '../errors.ts';
import { announceRelayUse } from '../pubsub/relay-use.ts';
import { type Reply, ReplyError } from '../reply.ts';
import { keyOf, type NativeKeys } from './native-keys.ts';
import {
  ABSENT,
  type Message,
  NO_TTL,
  OmittedValueError,
  Overlay,
  stepOfChange,
  stepOfMessage,
  type Watched,
} from './overlay.ts';
import { Pacer } from './pacer.ts';
import { Predictions } from './predictions.ts';
import type { Outcome, Unit } from './unit.ts';

const ADVICE = 'try again';
/** A batch takes no further unit after running for this long. */
const BATCH_MS_MAX = 5;
/** A unit with many calls fails without effects after running for this long. */
const UNIT_MS_MAX = 250;
/** The total size of the values that a transaction may read, which bounds the gateway's memory for it. */
const READ_BYTES_MAX: number = 8 * 1024 * 1024;
const CALLS_PER_CLOCK_CHECK = 32;
/** After a conflict, the transactions of its keys ask for a turn before their first read for this long (X5). */
const CONTENDED_MS = 1000;
const CONTENDED_KEYS_MAX = 1024;
/** The last of these reads has a guard (C42), so another one would probably conflict too. */
const READ_CONFLICTS_MAX = 3;

export class Transactions {
  readonly #context: NodeContext;
  readonly #keys: NativeKeys;
  readonly #pacer: Pacer;
  readonly #predictions: Predictions = new Predictions();
  /** The monotonic time until which each key counts as contended. */
  readonly #contended: Map<string, number> = new Map();

  constructor(context: NodeContext, keys: NativeKeys) {
    this.#context = context;
    this.#keys = keys;
    this.#pacer = new Pacer(context.ports);
  }

  get limits(): AtomicLimits {
    return atomicLimitsAt(this.#context.clusterMap?.settings.clusterVersion ?? 0);
  }

  /** Reads the revisions and deadlines of keys in one slot, for WATCH. */
  watch(keys: readonly string[]): Promise<Watched[]> {
    return repeat(this.#partsFor([], 0), ADVICE, async (attempt) => {
      await attempt.readEntries(keys);
      return keys.map((key) => attempt.entryOf(key)).map(({ revision, deadlineMs }) => ({ revision, deadlineMs }));
    });
  }

  /**
   * Runs units of one slot with one commit. Returns the outcomes of the first unit and of those after it that fit.
   * @throws KeyvalError if the read or the commit fails.
   */
  async run(units: readonly Unit[], keys: readonly string[]): Promise<Outcome[]> {
    if (keys.length > 1 && units.every(onlyWrites)) return this.#runWithoutRead(units, keys);
    const deadlineMs = this.#context.ports.clock.monotonicMs() + this.#keys.client.timeoutMs;
    for (;;) {
      const isPredictable = isPlain(units, keys) && this.#predictions.isPredictable(firstCallOf(units));
      if (!isPredictable || this.#isContended(units)) return this.#readAndRun(units, keys);
      const pause = this.#pause(units, deadlineMs);
      if (pause === null) break;
      await pause;
    }
    try {
      const outcomes = await this.#runPredicted(units, keys[0] as string);
      if (outcomes !== null) return outcomes;
    } catch (error) {
      // Any other error may be due to a wrong prediction.
      if (replyOfError(error) instanceof OutageError) throw error;
    }
    this.#predictions.score(firstCallOf(units), false);
    return this.#readAndRun(units, keys);
  }

  /** Runs units on the predicted state of their key (X19). Returns null, without any effect, if they need a read. */
  async #runPredicted(units: readonly Unit[], key: string): Promise<Outcome[] | null> {
    const overlay = new Overlay(this.#predictions, this.#keys.unixMs, this.limits);
    const outcomes = this.#execute(units, overlay);
    const change = overlay.plainChangeOf(key);
    if (change === null) return null;
    const revision = await this.#keys.commit(key, change, this.#predictions.entryOf(key).revision);
    if (revision === null) this.#markContended([key]);
    else this.#predictions.onCommitted(key, change, revision);
    return revision === null ? null : outcomes;
  }

  /** Runs plain SETs, which depend on no key's state. */
  #runWithoutRead(units: readonly Unit[], keys: readonly string[]): Promise<Outcome[]> {
    const parts = this.#keys.client.transactionParts();
    return repeat(parts, ADVICE, (attempt) => this.#executeAndCommit(units, keys, attempt, parts.deadlineMs));
  }

  /** Reads values of up to 64 KiB. A unit that runs alone and needs a larger one starts again with those. */
  async #readAndRun(units: readonly Unit[], keys: readonly string[]): Promise<Outcome[]> {
    let snapshot: Attempt | undefined;
    try {
      return await this.#repeat(units, keys, ATOMIC_VALUE_BYTES_MAX, (attempt) => {
        snapshot = attempt;
      });
    } catch (error) {
      if (!(error instanceof OmittedValueError && units[0]?.isAlone)) throw error;
      return this.#readLargeAndRun(units, keys, snapshot as Attempt);
    }
  }

  /** Reads values of up to 1 MiB, once the connection has memory for the sizes that they have in `snapshot`. */
  #readLargeAndRun(units: readonly Unit[], keys: readonly string[], snapshot: Attempt): Promise<Outcome[]> {
    const { valueBytes } = this.limits;
    const sizes = [...valueKeysOf(units)].map((key) => snapshot.entryOf(key).size);
    const bytes = sizes.reduce((sum, size) => (size > valueBytes ? sum : sum + size), 0);
    requireReadable(bytes);
    const { connection, reply } = firstCallOf(units);
    return connection.withLargeValue(reply, bytes, () => this.#repeat(units, keys, valueBytes));
  }

  /** Returns the parts of a transaction that reads only the values that the units may use, of up to `valueBytes` each. */
  #partsFor(units: readonly Unit[], valueBytes: number): TransactionParts<string> {
    const fence = units[0]?.fence;
    const parts = this.#keys.client.transactionParts(fence ? { fence } : undefined);
    const valueKeys = valueKeysOf(units);
    parts.onRead = requireReadable;
    if (this.limits === ATOMIC_LIMITS) parts.valueLimitOf = (key) => (valueKeys.has(key) ? valueBytes : 0);
    return parts;
  }

  /**
   * Reads the keys and runs the units, again after each conflict.
   * @throws KeyvalError KV_TOO_LARGE if the units may run in parts, and their keys keep changing between the pages of a read.
   */
  #repeat(
    units: readonly Unit[],
    keys: readonly string[],
    valueBytes: number,
    onRead?: (attempt: Attempt) => void,
  ): Promise<Outcome[]> {
    const parts = this.#partsFor(units, valueBytes);
    const run = async (attempt: Attempt): Promise<Outcome[]> => {
      await attempt.readEntries(keys);
      onRead?.(attempt);
      return this.#executeAndCommit(units, keys, attempt, parts.deadlineMs);
    };
    let readConflicts = 0;
    const onConflict = ({ failure }: Attempt): undefined => {
      this.#markContended(keys);
      const isDivisible = units.length > 1 || units.every(({ isAtomic, effect }) => !isAtomic && effect === 'read');
      if (failure.writtenKeys !== null || !isDivisible) return;
      const leftMs = parts.deadlineMs - parts.ports.clock.monotonicMs();
      if (++readConflicts >= READ_CONFLICTS_MAX || 2 * leftMs < this.#keys.client.timeoutMs)
        throw new KeyvalError('KV_TOO_LARGE', 'the keys change faster than they can be read together; use fewer keys');
    };
    return repeat(parts, ADVICE, run, this.#isContended(units) ? keys : undefined, onConflict);
  }

  async #executeAndCommit(
    units: readonly Unit[],
    keys: readonly string[],
    attempt: Attempt,
    deadlineMs: number,
  ): Promise<Outcome[]> {
    for (let pause = this.#pause(units, deadlineMs); pause !== null; pause = this.#pause(units, deadlineMs))
      await pause;
    const overlay = new Overlay(attempt, this.#keys.unixMs, this.limits);
    try {
      const outcomes = this.#execute(units, overlay);
      await this.#commit(units, keys, attempt, overlay);
      return outcomes;
    } catch (error) {
      if (error instanceof KeyvalError && error.outcome !== 'unknown') for (const undo of overlay.undos) undo();
      throw error;
    }
  }

  async #commit(units: readonly Unit[], keys: readonly string[], attempt: Attempt, overlay: Overlay): Promise<void> {
    const first = units[0] as Unit;
    const slot = first.isRelayed ? tagOf(RELAY_PREFIX) : first.slot;
    if (overlay.messages.some(({ channel }) => channel.startsWith(RELAY_PREFIX)))
      await announceRelayUse(this.#context, this.#keys.client.timeoutMs);
    const steps = this.#stepsOf(overlay, slot);
    if (steps.length > 0 || first.fence !== null) {
      // A commit needs at least one operation, so a fenced unit without writes checks all keys.
      if (steps.length > 0) for (const key of keys) if (!overlay.used.has(key)) attempt.ignore(key);
      for (const [key, usesTtl] of overlay.used) if (usesTtl) attempt.checkTtl(key);
      const { revision } = await attempt.commit(steps, []);
      if (isPlain(units, keys)) this.#learn(firstCallOf(units), keys[0] as string, attempt, overlay, revision);
    } else if (isPlain(units, keys)) this.#predictions.score(firstCallOf(units), false);
    if (overlay.messages.length > 0) await this.#publishElsewhere(overlay.messages, slot);
  }

  /** Records whether a prediction would have saved the read of a transaction that has committed, and its result. */
  #learn(call: Call, key: string, attempt: Attempt, overlay: Overlay, revision: bigint): void {
    const predictions = this.#predictions;
    const wasRight = predictions.entryOf(key).revision === attempt.revisionOf(key);
    predictions.score(call, wasRight && overlay.plainChangeOf(key) !== null);
    const change = overlay.changes.get(key);
    if (change !== undefined) predictions.onCommitted(key, change, revision);
  }

  #isContended(units: readonly Unit[]): boolean {
    const nowMs = this.#context.ports.clock.monotonicMs();
    const isContended = (key: string): boolean => (this.#contended.get(key) ?? nowMs) > nowMs;
    return units.some(({ effect, keys }) => effect !== 'read' && keys.some(isContended));
  }

  #markContended(keys: readonly string[]): void {
    if (this.#contended.size >= CONTENDED_KEYS_MAX) this.#contended.clear();
    const untilMs = this.#context.ports.clock.monotonicMs() + CONTENDED_MS;
    for (const key of keys) this.#contended.set(key, untilMs);
  }

  /**
   * Returns the pause that the units must await before they check again, or null if they may run now (X14).
   * @throws KeyvalError KV_OVERLOADED if they would still have to wait after `deadlineMs`.
   */
  #pause(units: readonly Unit[], deadlineMs: number): Promise<void> | null {
    if (!units.some(maybeSlow)) return null;
    const nowMs = this.#context.ports.clock.monotonicMs();
    const pause = this.#pacer.pause(nowMs);
    if (pause === null || nowMs <= deadlineMs) return pause;
    throw new KeyvalError('KV_OVERLOADED', 'this node is busy with slow scripts or commands; try again');
  }

  #execute(units: readonly Unit[], overlay: Overlay): Outcome[] {
    const { clock } = this.#context.ports;
    const startMs = clock.monotonicMs();
    const outcomes: Outcome[] = [];
    try {
      for (const unit of units) {
        outcomes.push(executeUnit(unit, overlay, clock));
        const isHalfFull =
          2 * overlay.messages.length >= ATOMIC_OPERATIONS_MAX || 2 * overlay.writtenBytes >= ATOMIC_BYTES_MAX;
        if (isHalfFull || (maybeSlow(unit) && clock.monotonicMs() - startMs > BATCH_MS_MAX)) break;
      }
    } finally {
      this.#pacer.charge(startMs);
    }
    return outcomes;
  }

  #isInSlot(channel: string, slot: string): boolean {
    return this.#context.partitionCount === 1 || tagOf(channel) === slot;
  }

  #stepsOf({ changes, messages }: Overlay, slot: string): Step[] {
    const steps: Step[] = [];
    for (const [key, change] of changes) steps.push(stepOfChange(key, change));
    for (const message of messages) if (this.#isInSlot(message.channel, slot)) steps.push(stepOfMessage(message));
    return steps;
  }

  /** Publishes the messages that the commit could not include. A failure does not fail their unit (X10). */
  async #publishElsewhere(messages: readonly Message[], slot: string): Promise<void> {
    const others = messages.filter(({ channel }) => !this.#isInSlot(channel, slot));
    const publish = async (group: readonly Message[]): Promise<void> => {
      for (const { channel, text } of group) await this.#keys.client.publish(keyOf(channel), text);
    };
    await Promise.allSettled([...Map.groupBy(others, ({ channel }) => tagOf(channel)).values()].map(publish));
  }

  /**
   * Runs a command on one key whose old or new value is too large for a transaction, with a conditional native write.
   * Returns undefined if the command depends on the TTL, which such a write cannot check or retain.
   */
  async runOnLargeValue(call: Call): Promise<Reply | undefined> {
    const key = call.keys[0] as string;
    const { client } = this.#keys;
    const { clock } = this.#context.ports;
    for (const untilMs = clock.monotonicMs() + client.timeoutMs; clock.monotonicMs() < untilMs; ) {
      const outline = await this.#keys.outline(key);
      const found = outline && (await this.#keys.getLarge(key, outline, call));
      const entry =
        found === null || found.bytes === null
          ? ABSENT
          : { ...ABSENT, revision: found.revision, ttlMs: NO_TTL, value: found.bytes, size: found.bytes.length };
      const overlay = new Overlay({ entryOf: () => entry }, this.#keys.unixMs, {
        ...this.limits,
        valueBytes: VALUE_BYTES_MAX,
      });
      const reply = executeCall(call, overlay);
      if (overlay.changes.size === 0 && overlay.used.get(key) !== true) return reply;
      const change = overlay.plainChangeOf(key);
      if (change === null) return undefined;
      if ((await this.#keys.commit(key, change, entry.revision)) !== null) return reply;
    }
    throw new KeyvalError('KV_DEADLINE', 'other clients kept changing the key; try again');
  }
}

/**
 * Returns true if a batch works on one key without a fence, and has a first call. The key must not be `observed`, because
 * a wrong prediction would be recorded as a change since WATCH.
 */
function isPlain(units: readonly Unit[], keys: readonly string[]): boolean {
  const { fence, calls } = units[0] as Unit;
  return keys.length === 1 && fence === null && calls.length > 0 && units.every(({ observed }) => observed === null);
}

/** @throws KeyvalError KV_TOO_LARGE if a transaction may not read this many bytes. */
function requireReadable(bytes: number): void {
  if (bytes <= READ_BYTES_MAX) return;
  const text = `a command, script or MULTI block may read at most ${READ_BYTES_MAX} bytes of values, but its keys hold at least ${bytes}; use fewer keys`;
  throw new KeyvalError('KV_TOO_LARGE', text);
}

/** Returns the keys whose values the units may use, unlike those that they only overwrite, delete or test. */
function valueKeysOf(units: readonly Unit[]): Set<string> {
  const keys = new Set<string>();
  for (const { calls } of units)
    for (const call of calls)
      if (!call.command.ignoresValues && rightsOf(call).includes('read')) for (const key of call.keys) keys.add(key);
  return keys;
}

/** Returns true if a unit depends on no key's state, so that its batch needs no read. */
function onlyWrites({ calls, effect, watched, observed, fence }: Unit): boolean {
  return effect === 'write' && watched === null && observed === null && fence === null && calls.every(isPlainSet);
}

function isPlainSet({ command: { name }, args }: Call): boolean {
  if (name !== 'set') return name === 'setex' || name === 'psetex';
  return args.length === 3 || (args.length === 5 && /^[ep]x$/i.test(args[3] as string));
}

function firstCallOf(units: readonly Unit[]): Call {
  return (units[0] as Unit).calls[0] as Call;
}

function maybeSlow({ calls }: Unit): boolean {
  return calls.length > 1 || calls[0]?.script !== null || calls[0].command.isSlow === true;
}

function executeUnit(unit: Unit, overlay: Overlay, clock: Clock): Outcome {
  const { watched, calls } = unit;
  if (watched !== null)
    for (const [key, state] of watched) if (state === null || !overlay.isUnchanged(key, state)) return null;
  overlay.scriptLimit = null;
  recordChanges(unit, overlay);
  const untilMs = clock.monotonicMs() + UNIT_MS_MAX;
  const replies = calls.map((call, at) => {
    if ((at + 1) % CALLS_PER_CLOCK_CHECK === 0 && clock.monotonicMs() > untilMs)
      throw new KeyvalError('KV_TOO_LARGE', `a MULTI block may run for at most ${UNIT_MS_MAX} ms; use smaller blocks`);
    return executeCall(call, overlay);
  });
  recordChanges(unit, overlay);
  return replies;
}

/**
 * Makes the connection's next EXEC fail if a watched key of the unit has changed. An uncommitted change counts
 * immediately, because that EXEC may be in the same batch.
 */
function recordChanges({ observed, keys }: Unit, overlay: Overlay): void {
  if (observed === null) return;
  for (const key of keys) {
    const state = observed.get(key);
    if (!state || overlay.isUnchanged(key, state)) continue;
    observed.set(key, null);
    if (overlay.changes.has(key)) overlay.undos.push(() => observed.set(key, state));
  }
}

/** Runs a call. As in Redis, its error is its reply, and does not stop the other calls of a MULTI block. */
export function executeCall(call: Call, overlay: Overlay): Reply {
  try {
    return call.command.run(overlay, call.args, call);
  } catch (error) {
    if (error instanceof ReplyError) return error;
    throw error;
  }
}
