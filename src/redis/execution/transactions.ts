/** Runs units on an overlay and commits their effects, again after each conflict (X2). */
import { RELAY_PREFIX } from '../../base/redis-databases.ts';
import { ABSENT, Attempt, type ReadEntry } from '../../client/transactions/attempt.ts';
import { type Step, tagOf } from '../../client/transactions/operations.ts';
import { repeat, type TransactionParts } from '../../client/transactions/run.ts';
import { KeyvalError } from '../../errors.ts';
import type { NodeContext } from '../../node/context.ts';
import type { Node } from '../../node/node.ts';
import { BULK_LIMITS, EXACT_REPLIES_VERSION, isBulk } from '../../protocol/atomic-codec.ts';
import { VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { ATOM } from '../../protocol/opcode.ts';
import { delay } from '../../waiting.ts';
import { type Call, usesValues } from '../commands/command.ts';
import { OutageError, replyOfError } from '../errors.ts';
import { STARVED } from '../lua/limits.ts';
import { announceRelayUse } from '../pubsub/relay-use.ts';
import { type Reply, ReplyError } from '../reply.ts';
import { sizeOf } from '../requests.ts';
import { LargeValues } from './large-values.ts';
import type { NativeKeys } from './native-keys.ts';
import { NO_TTL, Overlay, stepOfChange, stepOfMessage, type Watched } from './overlay.ts';
import { Pacer } from './pacer.ts';
import { Predictions } from './predictions.ts';
import { Publisher } from './publisher.ts';
import { ReplicaRuns } from './replica-runs.ts';
import { executeCall, Run } from './run.ts';
import { CONFLICTED, Marks, PROLONGED, RecentConflicts } from './sharing.ts';
import { Snapshot } from './snapshot.ts';
import { maybeSlow, type Outcome, type Unit } from './unit.ts';

const ADVICE = 'try again; if a script writes, do not let it read many keys that are expiring';
/** The number of runs in which a script must have named all its undeclared keys (Y11). */
const RUNS_MAX = 16;
/** The pause before the last run that can guess values, because a backup applies a commit only after its reply. */
const REPLICA_LAG_MS = 120;
/** The total size of values from which their commands are paced like scripts (Y6). */
const PACED_BYTES_MIN: number = 16 * 1024;
/** The number of keys in a run from which the node does other work before it encodes the next request (X14). */
const YIELD_KEYS_MIN = 1024;
/** The number of conflicts after which the connections of a shared batch run separately (X4). */
const SHARED_CONFLICTS_MAX = 2;
/**
 * The maximum number of reads that may end in a conflict. The last of these reads has a guard (C42), so another one
 * would probably conflict too.
 */
const READ_CONFLICTS_MAX = 3;

/** The largest value on which a unit may run ahead of its turn. */
const AHEAD_VALUE_BYTES_MAX: number = 16 * 1024;

/** The result of units that have run ahead of their turn (X27). */
interface RunAhead {
  readonly outcomes: Outcome[];
  /** The estimated size of the commit and of the replies. */
  readonly bytes: number;
  /** Checks the keys and commits, once. It rejects with KV_CONFLICT if a key has changed. */
  commit(): Promise<Outcome[]>;
}

export class Transactions {
  readonly #context: NodeContext;
  readonly #keys: NativeKeys;
  readonly #pacer: Pacer;
  readonly #large: LargeValues;
  readonly #publisher: Publisher;
  readonly #replicaRuns: ReplicaRuns;
  readonly #predictions: Predictions = new Predictions();
  /** The keys whose writers request a turn before their first read, because of a recent conflict (X5). */
  readonly #contended: Marks;
  readonly #sharedConflicts: RecentConflicts = new RecentConflicts();

  constructor(node: Node, keys: NativeKeys) {
    const { context } = node;
    this.#context = context;
    this.#keys = keys;
    this.#contended = new Marks(context.ports.clock);
    this.#pacer = new Pacer(context.ports);
    this.#large = new LargeValues(node, keys);
    this.#publisher = new Publisher(context, keys);
    this.#replicaRuns = new ReplicaRuns(node, keys, this.#pacer, this.#large);
  }

  /** True if the primaries track absent keys (C52) and report what a commit has removed (C53). */
  get isExact(): boolean {
    return (this.#context.clusterMap?.settings.clusterVersion ?? 0) >= EXACT_REPLIES_VERSION;
  }

  /** Reads the states of keys in one slot, for WATCH. */
  watch(keys: readonly string[]): Promise<Watched[]> {
    const parts = this.#partsFor(null, () => 0);
    const tracksAbsence = (): boolean => this.isExact;
    parts.tracksAbsence = tracksAbsence;
    return repeat(parts, ADVICE, async (attempt) => {
      await attempt.readEntries(keys);
      return keys
        .map((key) => attempt.entryOf(key))
        .map(({ revision, deadlineMs, absence }) => ({ revision, deadlineMs, absence }));
    });
  }

  /** Returns false if a unit that may write would delay the other connections of a batch, or be delayed by them. */
  mayShare({ calls, keys }: Unit): boolean {
    const call = calls[0];
    if (call === undefined || this.#contended.hasAny(keys)) return false;
    if (calls.length === 1 && call.script !== null && call.command.onlyReads?.(call.script)) return false;
    // A prediction saves the read, but only in a batch with one key.
    return keys.length !== 1 || !this.#predictions.isPredictable(call);
  }

  /**
   * Runs units of one slot with one commit. Returns the outcomes of the first unit and of those after it that fit.
   * It returns none if the first unit must wait for its client, and then sets its `awaitedBytes`.
   * @throws KeyvalError if the read or the commit fails, or if the connections of a shared batch must run separately.
   */
  async run(units: readonly Unit[], keys: readonly string[], isShared = false): Promise<Outcome[]> {
    for (const unit of units) unit.forgetUsedKeys();
    if (keys.length > 1 && units.every(onlyWrites)) return this.#readAndRun(units, watchedKeysOf(units), isShared);
    if (keys.length > 1 && mixesReadsAndSets(units) && !this.#isContended(units))
      return (await this.#replicaRuns.run(units, keys)) ?? this.#readAndRun(units, keys, isShared);
    const deadlineMs = this.#context.ports.clock.monotonicMs() + this.#keys.client.timeoutMs;
    for (;;) {
      const isPredictable = isPlain(units, keys) && this.#predictions.isPredictable(firstCallOf(units));
      if (!isPredictable || this.#isContended(units)) return this.#readAndRun(units, keys, isShared);
      const pause = units.some(maybeSlow) ? this.#pause(deadlineMs) : null;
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
    return this.#readAndRun(units, keys, isShared);
  }

  /** True while slow units have to wait (X14). */
  get isPausing(): boolean {
    return this.#pacer.pause(this.#context.ports.clock.monotonicMs()) !== null;
  }

  /**
   * Reads the keys of units ahead of their turn, with one request, and returns a function that runs them. Either resolves
   * with null if the units need `run`, as they do for a large value, an undeclared key, a message or a limit.
   * @throws KeyvalError if the read fails.
   */
  async readAhead(units: readonly Unit[], keys: readonly string[]): Promise<(() => Promise<RunAhead | null>) | null> {
    const parts = this.#partsFor(null, () => AHEAD_VALUE_BYTES_MAX);
    const attempt = new Attempt(parts, null);
    await attempt.readEntries(keys);
    if (keys.some((key) => attempt.entryOf(key).size > AHEAD_VALUE_BYTES_MAX)) return null;
    return () => this.#runAhead(units, keys, attempt, parts.deadlineMs).catch(() => null);
  }

  async #runAhead(
    units: readonly Unit[],
    keys: readonly string[],
    attempt: Attempt,
    deadlineMs: number,
  ): Promise<RunAhead | null> {
    if (units.some(maybeSlow))
      for (let pause = this.#pause(deadlineMs); pause !== null; pause = this.#pause(deadlineMs)) await pause;
    const covers = (key: string): boolean => keys.includes(key);
    const entryOf = (key: string): ReadEntry => (covers(key) ? attempt.entryOf(key) : ABSENT);
    const run = new Run({ keys, entryOf, covers, indexes: this.#large.indexes }, this.#context.ports.clock);
    for (const unit of units) unit.scripts = null;
    this.#pacer.charge(() => run.execute(units));
    const { outcomes } = run;
    if (run.isDiscarded || run.isSuspended || outcomes.length < units.length || run.messages.length > 0) return null;
    const commit = (): Promise<Outcome[]> =>
      this.#commit(units, keys, attempt, run, keys.length > 0).then(() => outcomes);
    const replies = outcomes.flatMap((outcome) => (outcome instanceof ReplyError ? [] : (outcome ?? [])));
    return { outcomes, commit, bytes: run.writtenBytes + sizeOf(replies) };
  }

  /** Runs units on the predicted state of their key (X19). Returns null, without any effect, if they need a read. */
  async #runPredicted(units: readonly Unit[], key: string): Promise<Outcome[] | null> {
    const source = {
      keys: [key],
      entryOf: (name: string) => this.#predictions.entryOf(name),
      covers: (name: string) => name === key,
    };
    const run = new Run(source, this.#context.ports.clock);
    for (const unit of units) unit.scripts = null;
    this.#pacer.charge(() => run.execute(units));
    const change = run.isDiscarded ? null : run.plainChangeOf(key);
    if (change === null) return null;
    const revision = await this.#keys.commit(key, run.withCurrentTtl(change), this.#predictions.entryOf(key).revision);
    if (revision === null) this.#contended.add([key]);
    else this.#predictions.onCommitted(key, change, revision);
    return revision === null ? null : run.outcomes;
  }

  #partsFor(fence: Unit['fence'], valueLimitOf: (key: string) => number): TransactionParts<string> {
    const parts = this.#keys.client.transactionParts(fence ? { fence } : undefined);
    parts.limits = BULK_LIMITS;
    parts.allowsExpiry = true;
    parts.valueLimitOf = valueLimitOf;
    return parts;
  }

  /**
   * Delays a commit that exceeds the native limits (X14). A repeated one does not wait, or it would outlast its turn.
   */
  #paceBulkCommits(parts: TransactionParts<string>): void {
    const { send } = parts;
    let hasWaited = false;
    const sendPaced: typeof send = (opcode, first, payload, turn) => {
      if (opcode === ATOM && isBulk(payload, 0, payload.length)) {
        if (!hasWaited) {
          hasWaited = true;
          return this.#pacer.admitBulk(payload, parts.deadlineMs).then(() => send(opcode, first, payload, turn));
        }
        this.#pacer.chargeBulk(payload);
      }
      return send(opcode, first, payload, turn);
    };
    parts.send = sendPaced;
  }

  /**
   * Reads the keys and runs the units, again after each conflict.
   * @throws KeyvalError KV_TOO_LARGE if the units may run in parts, and their keys keep changing between the pages of a
   *   read.
   */
  async #readAndRun(units: readonly Unit[], keys: readonly string[], isShared: boolean): Promise<Outcome[]> {
    const snapshot = new Snapshot(this.#large);
    const parts = this.#partsFor((units[0] as Unit).fence, (key) => snapshot.valueLimitOf(key));
    if (units.some(({ watched }) => watched !== null)) {
      const tracked = new Set(watchedKeysOf(units, (state) => Boolean(state?.absence)));
      parts.tracksAbsence = tracked.has.bind(tracked);
    }
    let latest: Run | undefined;
    let hasMetExpiry = false;
    let reportsKeys = false;
    let created: Set<string> | null = null;
    const startRun = (): Run => {
      latest = new Run(snapshot, this.#context.ports.clock);
      latest.revises = hasMetExpiry || reportsKeys;
      if (reportsKeys) latest.unchecked = new Set();
      latest.created = created;
      return latest;
    };
    const { send } = parts;
    // A bulk commit waits after it has been encoded, so its TTLs are updated only when it is sent (X24).
    const sendWithCurrentTtls: typeof send = (opcode, first, payload, turn) => {
      if (opcode === ATOM) latest?.updateTtlsIn(payload);
      return send(opcode, first, payload, turn);
    };
    parts.send = sendWithCurrentTtls;
    // The size of a batch of plain commands is bounded, so its commit needs no pause.
    if (units.some((unit) => unit.isAtomic && (units.length === 1 || maybeSlow(unit)))) this.#paceBulkCommits(parts);
    parts.onRead = snapshot.onRead.bind(snapshot);
    const run = (attempt: Attempt): Promise<Outcome[]> =>
      this.#attempt(units, keys, attempt, snapshot, startRun, { deadlineMs: parts.deadlineMs, isShared });
    let [conflicts, readConflicts] = [0, 0];
    const onConflict = ({ failure }: Attempt): undefined => {
      if (!isShared) this.#contended.add(keys);
      else if (this.#sharedConflicts.isRepeated(failure.changedKey)) this.#contended.add([failure.changedKey]);
      if (isShared && ++conflicts >= SHARED_CONFLICTS_MAX) throw CONFLICTED;
      const changed = snapshot.entryOf(failure.changedKey);
      hasMetExpiry ||= this.#expiresSoon(changed);
      if (changed.revision === 0n) created = new Set(created).add(failure.changedKey);
      reportsKeys = this.isExact && (hasMetExpiry || units.some(hasPlainDelete));
      const isDivisible = units.length > 1 || units.every(({ isAtomic, effect }) => !isAtomic && effect === 'read');
      if (failure.writtenKeys !== null || !isDivisible) return;
      const leftMs = parts.deadlineMs - parts.ports.clock.monotonicMs();
      if (++readConflicts >= READ_CONFLICTS_MAX || 2 * leftMs < this.#keys.client.timeoutMs)
        throw new KeyvalError('KV_TOO_LARGE', 'the keys change faster than they can be read together; use fewer keys');
    };
    const contendedKeys = keys.length > 0 && this.#isContended(units) ? keys : undefined;
    try {
      return await repeat(parts, ADVICE, run, contendedKeys, onConflict);
    } finally {
      this.#large.release(snapshot);
    }
  }

  /** Runs the units until they use only keys that have been read (Y11), and commits that run. */
  async #attempt(
    all: readonly Unit[],
    keys: readonly string[],
    attempt: Attempt,
    snapshot: Snapshot,
    startRun: () => Run,
    { deadlineMs, isShared }: { readonly deadlineMs: number; readonly isShared: boolean },
  ): Promise<Outcome[]> {
    let units = all;
    for (const unit of units) unit.scripts = null;
    for (let runs = 0, isStarved = false; runs < RUNS_MAX; runs += isStarved ? 0 : 1) {
      // A starved run awaits only the pacer, so it is the first to continue after the pause (X14).
      if (!isStarved) units = await snapshot.read(attempt, units, keys);
      isStarved = false;
      if (units.length === 0) return [];
      if (snapshot.bytes >= PACED_BYTES_MIN || units.some(maybeSlow))
        for (let pause = this.#pause(deadlineMs); pause !== null; pause = this.#pause(deadlineMs)) {
          // A short command must not pause for the script or the large value of another connection.
          if (isShared && !units.every(maybeSlow)) throw PROLONGED;
          await pause;
        }
      const run = startRun();
      try {
        const finish = (): Promise<void> | void =>
          run.isDiscarded ? run.undo() : this.#commit(units, snapshot.keys, attempt, run);
        await this.#pacer.charge(() => {
          run.execute(units);
          if (isShared && (run.isDiscarded || run.isSuspended)) throw PROLONGED;
          const isLarge = run.isSuspended || run.used.size + run.changes.size >= YIELD_KEYS_MIN;
          return isLarge ? this.#runSlices(run, units, deadlineMs).then(() => this.#pacer.charge(finish)) : finish();
        });
      } catch (error) {
        isStarved = error === STARVED;
        if (isStarved || (error instanceof KeyvalError && error.outcome !== 'unknown')) run.undo();
        if (!isStarved) throw error;
        if (this.#context.ports.clock.monotonicMs() < deadlineMs) continue;
        throw new KeyvalError('KV_OVERLOADED', `${STARVED.message}; try again, or reduce the load on its machine`);
      }
      if (!run.isDiscarded) return run.outcomes;
      units = units.slice(0, run.outcomes.length);
      if (runs === RUNS_MAX - 3) await delay(this.#context.ports.timers, REPLICA_LAG_MS);
    }
    const text = `the script still used new undeclared keys after ${RUNS_MAX} runs, so it had no effect; a run may end at the first key of which this node has no current copy, so pass more keys in KEYS`;
    throw new KeyvalError('KV_TOO_LARGE', text);
  }

  /** Completes a run, and lets the node do other work after each of its slices (X24). */
  async #runSlices(run: Run, units: readonly Unit[], deadlineMs: number): Promise<void> {
    const { clock, timers } = this.#context.ports;
    for (await delay(timers, 1); run.isSuspended; await delay(timers, 1)) {
      for (let pause = this.#pause(deadlineMs); pause !== null; pause = this.#pause(deadlineMs)) await pause;
      if (clock.monotonicMs() >= deadlineMs) throw STARVED;
      this.#pacer.charge(() => run.execute(units));
    }
  }

  /** With `checksReads`, it sends a commit even if the units write nothing. */
  async #commit(
    units: readonly Unit[],
    keys: readonly string[],
    attempt: Attempt,
    overlay: Run,
    checksReads = false,
  ): Promise<void> {
    const first = units[0] as Unit;
    const slot = first.isRelayed ? tagOf(RELAY_PREFIX) : first.slot;
    if (overlay.messages.some(({ channel }) => channel.startsWith(RELAY_PREFIX)))
      await announceRelayUse(this.#context, this.#keys.client.timeoutMs);
    const steps = this.#stepsOf(overlay, slot);
    if (steps.length > 0 || first.fence !== null || checksReads) {
      // A commit needs at least one operation, so one without writes checks all keys.
      if (steps.length > 0) for (const key of keys) if (!overlay.used.has(key)) attempt.ignore(key);
      for (const [key, usesTtl] of overlay.used) if (usesTtl) attempt.checkTtl(key);
      if (overlay.revises) this.#allowExpiry(attempt, overlay);
      const mayDiffer = Boolean(overlay.revisable?.size || overlay.unchecked?.size);
      attempt.reportsKeys = mayDiffer && overlay.unchecked !== null;
      const committed = await attempt.commit(steps, []);
      const { revision } = committed;
      if (mayDiffer) overlay.revise(committed);
      for (const [key, change] of overlay.changes) this.#large.onCommitted(key, change, revision);
      if (isPlain(units, keys)) this.#learn(firstCallOf(units), keys[0] as string, attempt, overlay, revision);
    } else if (isPlain(units, keys)) this.#predictions.score(firstCallOf(units), false);
    if (overlay.messages.length > 0)
      await this.#publisher.publish(overlay.messages.filter(({ channel }) => !this.#isInSlot(channel, slot)));
  }

  /** Lets keys expire before the commit (X3). As few as possible get a check of their TTL, which a renewal would fail. */
  #allowExpiry(attempt: Attempt, { bulkDeleted, revisable, unchecked, used, source }: Run): void {
    for (const key of bulkDeleted ?? []) {
      attempt.allowExpiry(key, false);
      revisable?.delete(key);
    }
    for (const key of revisable ?? []) {
      if (this.#expiresSoon(source.entryOf(key)))
        attempt.allowExpiry(key, unchecked === null || used.get(key) === true);
      else revisable?.delete(key);
    }
  }

  #expiresSoon({ ttlMs }: ReadEntry): boolean {
    return ttlMs > 0 && ttlMs <= this.#keys.client.timeoutMs;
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
    return units.some(({ effect, keys }) => effect !== 'read' && this.#contended.hasAny(keys));
  }

  /**
   * Returns the pause that slow units must await before they check again, or null if they may run now (X14).
   * @throws KeyvalError KV_OVERLOADED if they would still have to wait after `deadlineMs`.
   */
  #pause(deadlineMs: number): Promise<void> | null {
    const nowMs = this.#context.ports.clock.monotonicMs();
    const pause = this.#pacer.pause(nowMs);
    if (pause === null || nowMs <= deadlineMs) return pause;
    throw new KeyvalError('KV_OVERLOADED', 'this node is busy with slow scripts or commands; try again');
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

  /**
   * Runs a command on one key whose old or new value is too large for a transaction, with a conditional native write.
   * Returns undefined if the command depends on the TTL, which such a write cannot check or retain.
   */
  async runOnLargeValue(call: Call): Promise<Reply | undefined> {
    const key = call.keys[0] as string;
    const { client } = this.#keys;
    const { clock } = this.#context.ports;
    for (const untilMs = clock.monotonicMs() + client.timeoutMs; clock.monotonicMs() < untilMs;) {
      const outline = await this.#keys.outline(key);
      const found = outline && (await this.#keys.getLarge(key, outline, call));
      const entry =
        found === null || found.bytes === null
          ? ABSENT
          : { ...ABSENT, revision: found.revision, ttlMs: NO_TTL, value: found.bytes, size: found.bytes.length };
      const overlay = new Overlay({ entryOf: () => entry }, this.#keys.unixMs, VALUE_BYTES_MAX);
      const reply = this.#pacer.charge(() => executeCall(call, overlay));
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
  return (
    keys.length === 1 &&
    fence === null &&
    calls.length > 0 &&
    units.every(({ observed, undeclared }) => observed === null && undeclared === null)
  );
}

/** Returns true if a unit depends on no keys other than those that it watches. */
function onlyWrites({ calls, effect, observed, fence }: Unit): boolean {
  return effect === 'write' && observed === null && fence === null && calls.every(isPlainSet);
}

function hasPlainDelete({ calls }: Unit): boolean {
  return calls.some(({ command }) => command.isPlainDelete);
}

function watchedKeysOf(units: readonly Unit[], isWanted: (state: Watched | null) => boolean = () => true): string[] {
  const keys = new Set<string>();
  for (const { watched } of units)
    if (watched !== null) for (const [key, state] of watched) if (isWanted(state)) keys.add(key);
  return [...keys];
}

/** Returns true if a batch starts with a plain SET, and otherwise has only those and short reads of strings (X25). */
function mixesReadsAndSets(units: readonly Unit[]): boolean {
  return onlyWrites(units[0] as Unit) && units.every(isShortReadOrSet);
}

function isShortReadOrSet(unit: Unit): boolean {
  if (unit.watched !== null || unit.observed !== null || maybeSlow(unit)) return false;
  return unit.effect === 'read' ? !(unit.calls[0] as Call).command.opensCollections : onlyWrites(unit);
}

function isPlainSet(call: Call): boolean {
  const { name } = call.command;
  const { args } = call;
  if (name !== 'set') return name === 'setex' || name === 'psetex';
  return args.length === 3 || (args.length === 5 && /^[ep]x$/i.test(args[3] as string) && !usesValues(call));
}

function firstCallOf(units: readonly Unit[]): Call {
  return (units[0] as Unit).calls[0] as Call;
}
