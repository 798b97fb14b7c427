/** One run of a batch's units on an overlay. It is discarded if a script has used a key that was not read (Y11). */
import { writeU48 } from '../../base/bytes.ts';
import type { Clock } from '../../base/ports.ts';
import { ABSENT, type Committed, type ReadEntry } from '../../client/transactions/attempt.ts';
import { KeyvalError } from '../../errors.ts';
import { ATOMIC_BYTES_MAX, ATOMIC_OPERATIONS_MAX, BULK_LIMITS, operationsIn } from '../../protocol/atomic-codec.ts';
import { VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { type Call, usesValues } from '../commands/command.ts';
import { LimitError } from '../errors.ts';
import { outOfTime, STARVED, SUSPENDED, TimeLimit } from '../lua/limits.ts';
import { type Reply, ReplyError } from '../reply.ts';
import { sizeOfReply } from '../requests.ts';
import { type Change, type Entries, Overlay } from './overlay.ts';
import type { ScriptListings } from './script-listings.ts';
import { maybeSlow, type Outcome, type Unit } from './unit.ts';

/** The running time and the size of the replies at which a batch takes no further unit. */
const BATCH_MS_MAX = 5;
export const BATCH_REPLY_BYTES_MAX: number = 1024 * 1024;
/** The time limit of a unit with several calls. A unit that exceeds it fails without effects. */
const UNIT_MS_MAX = 250;
/** The number of unread keys at which a run first stops, because a script may loop until one of them exists. */
const UNREAD_KEYS_MAX = 1024;
/** How far below a transaction's limit later runs stop, to allow for the keys that a script uses after its loop. */
const SPARE_KEYS = 128;
/** How many unread keys a run must find so that its time does not count against the limit of the next run. */
const PROGRESS_KEYS_MIN = 256;
/**
 * The number of deleted keys with TTLs from which a unit's counts may include expired ones (X3). A smaller unit is
 * repeated instead, because it soon finds a round trip in which none of its keys expires.
 */
const BULK_DELETE_KEYS_MIN = 64;

/** The entry of a key that was created after the read. Only a delete uses it, which needs no value. */
const CREATED: ReadEntry = { ...ABSENT, revision: 1n };

export interface Source extends Entries {
  /** The keys that have been read. */
  readonly keys: readonly string[];
  readonly listings?: ScriptListings;
  /** Returns whether a key has been read, if necessary together with its value. */
  covers(key: string, needsValue: boolean): boolean;
  /** Gives an unread key its probable state, so that a discarded run continues to the script's further keys. */
  guess?(key: string, needsValue: boolean): void;
}

export class Run extends Overlay {
  /** The outcomes of the first unit and of those after it that fit. They are invalid if the run is discarded. */
  readonly outcomes: Outcome[] = [];
  /** The unit that is running. */
  unit: Unit | null = null;
  /** The number of keys that SCAN and KEYS have found for the scripts of that unit. */
  listedKeys = 0;
  /** If true, the keys of plain reads and deletes may expire before the commit, and `revise` corrects their replies (X3). */
  revises = false;
  /** The keys of bulk deletes, which may expire before the commit even if their counts cannot be corrected (X3). */
  bulkDeleted: string[] | null = null;
  readonly source: Source;
  /** The calls that ran with `isRevisable`, each with the list and the index of its reply. */
  #revisableCalls: (readonly [Call, Reply[], number])[] | null = null;
  readonly #clock: Clock;
  readonly #startMs: number;
  readonly #undos: (() => void)[] = [];
  #unread: Set<string> | null = null;
  #replyBytes = 0;
  /** The replies to the current unit's calls so far. */
  #replies: Reply[] = [];
  #resume: (() => Reply) | null = null;

  constructor(source: Source, clock: Clock) {
    super(source, clock.unixMs());
    this.source = source;
    this.#clock = clock;
    this.#startMs = clock.monotonicMs();
  }

  get isDiscarded(): boolean {
    return this.#unread !== null;
  }

  /** True if the run continues on guesses. */
  get hasUnreadKeys(): boolean {
    return this.#unread !== null && this.#unread.size > 0;
  }

  /** Records that the current unit's script uses a key in `call`. The caller has checked its slot and permissions. */
  use(key: string, call: Call, isDeclared: boolean): void {
    const unit = this.unit as Unit;
    const needsValue = usesValues(call) && this.changes.get(key)?.value === undefined;
    if (needsValue) unit.valueKeys = (unit.valueKeys ?? new Set()).add(key);
    else if (isDeclared) return;
    else if (call.command.effect !== 'delete') unit.testedKeys = (unit.testedKeys ?? new Set()).add(key);
    if (!isDeclared) unit.undeclared = (unit.undeclared ?? new Set()).add(key);
    if (!this.source.covers(key, needsValue)) this.#onUnread(key, needsValue);
    else if (!isDeclared && unit.observed !== null) this.#recordChanges(unit, [key]);
  }

  #onUnread(key: string, needsValue: boolean): void {
    this.#unread ??= new Set();
    const { size } = this.#unread.add(key);
    if (size >= UNREAD_KEYS_MAX) {
      const readCount = this.source.keys.length;
      const isNearLimit = readCount + size + SPARE_KEYS >= BULK_LIMITS.operations;
      if (readCount < UNREAD_KEYS_MAX || (isNearLimit && !this.source.covers(key, false))) this.abandon();
    }
    if (needsValue || size < UNREAD_KEYS_MAX) this.source.guess?.(key, needsValue);
  }

  get isSuspended(): boolean {
    return this.#resume !== null;
  }

  /** Makes `execute` return. Its next call gets the reply of the current script from `resume`, and continues. */
  suspend(resume: () => Reply): never {
    this.#resume = resume;
    throw SUSPENDED;
  }

  /** Makes the units run again after another read. */
  discard(): void {
    this.#unread ??= new Set();
  }

  /** @throws ScriptLimitError or STARVED if the current script must stop. */
  checkScriptTime(): void {
    if (this.unit?.scripts?.limit.isExceeded(this.#clock.monotonicMs())) throw outOfTime();
  }

  /** Ends a discarded run early, with an error that no script can catch. */
  abandon(): never {
    throw new KeyvalError('KV_TOO_LARGE', 'the script has used keys that were not read');
  }

  /**
   * Runs the units in order, until the batch is full, its time is used up or a script is suspended.
   * @throws KeyvalError if a unit exceeds a limit in a run that is not discarded.
   */
  execute(units: readonly Unit[]): void {
    const untilMs = this.#clock.monotonicMs() + BATCH_MS_MAX;
    try {
      while (this.outcomes.length < units.length) {
        const unit = units[this.outcomes.length] as Unit;
        this.outcomes.push(this.isSuspended ? this.#executeCalls(unit) : this.#executeUnit(unit));
        const isHalfFull =
          2 * this.messages.length >= ATOMIC_OPERATIONS_MAX || 2 * this.writtenBytes >= ATOMIC_BYTES_MAX;
        if (isHalfFull || this.#replyBytes >= BATCH_REPLY_BYTES_MAX) break;
        // Commands on strings are too short to need a reading of the clock each.
        const isTimed = maybeSlow(unit) || unit.calls[0]?.command.opensCollections || this.outcomes.length % 16 === 0;
        if (isTimed && this.#clock.monotonicMs() > untilMs) break;
      }
    } catch (error) {
      if (error === SUSPENDED) return;
      if (!(this.isDiscarded && (error === STARVED || error instanceof KeyvalError))) throw error;
      this.outcomes.push(null);
    }
    if ((this.#unread?.size ?? 0) >= PROGRESS_KEYS_MIN)
      for (const { scripts } of units) if (scripts !== null) scripts.limit = new TimeLimit();
  }

  /** Returns a change with the TTL that it needs if it is sent now. A time that has passed leaves the shortest TTL. */
  withCurrentTtl(change: Change): Change {
    if (!change.isAbsolute) return change;
    return { ...change, ttlMs: Math.max(1, change.ttlMs - Math.floor(this.#clock.monotonicMs() - this.#startMs)) };
  }

  /** Updates the TTLs of absolute times in this run's encoded commit, whose first writes are `changes`, in order. */
  updateTtlsIn(payload: Uint8Array): void {
    if (!this.changes.values().some(({ isAbsolute }) => isAbsolute)) return;
    const changes = this.changes.values();
    for (const operation = operationsIn(payload, 0, payload.length); operation.next();) {
      const change = operation.isWrite ? changes.next().value : undefined;
      if (change?.isAbsolute) writeU48(payload, operation.keyEnd, this.withCurrentTtl(change).ttlMs);
    }
  }

  /** Records a call that only reads or deletes keys as the snapshot has them. Returns false for any other call. */
  #addIfRevisable(call: Call, replies: Reply[], at: number): boolean {
    const { command, script, keys } = call;
    const isPlain = script === null && (command.effect === 'read' || command.isPlainDelete === true);
    if (!isPlain || keys.some((key) => this.changes.has(key))) return false;
    this.#revisableCalls ??= [];
    this.#revisableCalls.push([call, replies, at]);
    return true;
  }

  /** Repeats the calls whose keys were removed or created between the read and the commit, and replaces their replies. */
  revise({ existed, sum: committedAtMs }: Committed): void {
    const { revisable, unchecked, source } = this;
    const wasRead = (key: string): boolean => source.entryOf(key).revision !== 0n;
    const exists = (key: string): boolean =>
      existed?.has(key) ?? (source.entryOf(key).deadlineMs as number) > committedAtMs;
    const differs = (key: string): boolean =>
      Boolean(revisable?.has(key) || unchecked?.has(key)) && exists(key) !== wasRead(key);
    const entryOf = (key: string): ReadEntry => (!differs(key) ? source.entryOf(key) : wasRead(key) ? ABSENT : CREATED);
    for (const [call, replies, at] of this.#revisableCalls ?? [])
      if (call.keys.some(differs)) replies[at] = executeCall(call, new Overlay({ entryOf }, this.unixMs));
  }

  /** Undoes what the units have recorded outside the overlay. */
  undo(): void {
    for (const undo of this.#undos.splice(0)) undo();
  }

  #executeUnit(unit: Unit): Outcome {
    const { watched } = unit;
    if (watched !== null)
      for (const [key, state] of watched) if (state === null || !this.isUnchanged(key, state)) return null;
    this.unit = unit;
    this.listedKeys = 0;
    if (this.revises) this.counted = new Set();
    // A run that was discarded because of another unit does not count against this one.
    if (unit.scripts !== null) unit.scripts.limit = unit.scripts.limit.forNextRun(unit.undeclared !== null);
    unit.forgetUsedKeys();
    this.#recordChanges(unit, unit.keys);
    this.#replies = [];
    return this.#executeCalls(unit);
  }

  #executeCalls(unit: Unit): Outcome {
    const { calls } = unit;
    let resume = this.#resume;
    this.#resume = null;
    if (calls.length > 1) unit.limit = unit.limit?.forNextRun(false) ?? new TimeLimit(UNIT_MS_MAX);
    const { limit } = unit;
    limit?.start(this.#clock.monotonicMs());
    const replies = this.#replies;
    for (let at = replies.length; at < calls.length; at += 1) {
      if (limit?.isExceeded(this.#clock.monotonicMs()))
        throw blockLimitError('duration', `run for at most ${UNIT_MS_MAX} ms`);
      if (this.#replyBytes > VALUE_BYTES_MAX) throw blockLimitError('reply', `return at most ${VALUE_BYTES_MAX} bytes`);
      const call = calls[at] as Call;
      this.isRevisable = this.revises && this.#addIfRevisable(call, replies, at);
      replies[at] = executeCall(call, this, resume);
      this.isRevisable = false;
      resume = null;
      this.#replyBytes += sizeOfReply(replies[at] as Reply);
    }
    this.#recordChanges(unit, unit.keys);
    if (unit.undeclared !== null) this.#recordChanges(unit, unit.undeclared);
    if (this.counted !== null) this.#addIfBulkDelete(this.counted);
    return replies;
  }

  /** Records the keys that the current unit has deleted without reading them, if there are many. */
  #addIfBulkDelete(counted: ReadonlySet<string>): void {
    const deleted = [...counted].filter((key) => this.changes.get(key)?.value === null);
    if (deleted.length >= BULK_DELETE_KEYS_MIN) this.bulkDeleted = deleted.concat(this.bulkDeleted ?? []);
    this.counted = null;
  }

  /**
   * Makes the connection's next EXEC fail if a watched key of the unit has changed. An uncommitted change counts
   * immediately, because that EXEC may be in the same batch.
   */
  #recordChanges({ observed }: Unit, keys: Iterable<string>): void {
    if (observed === null || this.isDiscarded) return;
    for (const key of keys) {
      const state = observed.get(key);
      if (!state || this.isUnchanged(key, state)) continue;
      observed.set(key, null);
      if (this.changes.has(key)) this.#undos.push(() => observed.set(key, state));
    }
  }
}

function blockLimitError(subject: 'duration' | 'reply', limit: string): KeyvalError {
  return new LimitError(subject, `a MULTI block may ${limit}; use smaller blocks`);
}

/** Runs a call. As in Redis, its error is its reply, and does not stop the other calls of a MULTI block. */
export function executeCall(call: Call, overlay: Overlay, resume: (() => Reply) | null = null): Reply {
  try {
    return resume !== null ? resume() : call.command.run(overlay, call.args, call);
  } catch (error) {
    if (error instanceof ReplyError) return error;
    throw error;
  }
}
