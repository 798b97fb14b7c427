/** Runs `atomic` and `transaction`, and repeats them in turns when a key that they have read changes (C4, C39). */

import { onAbort } from '../../base/abort-listeners.ts';
import { describeValue } from '../../base/option-table.ts';
import { KeyvalError, rejectWithCaller, usage } from '../../errors.ts';
import { AtomicKind } from '../../protocol/atomic-codec.ts';
import { delay, nextDelayMs } from '../../waiting.ts';
import { type Codec, decodeStored } from '../input/codecs.ts';
import type { CallOrder } from '../order/call-order.ts';
import { PagedRead } from '../order/paged-read.ts';
import { throwIfAborted } from '../requests/aborts.ts';
import { OwnWrites } from '../requests/own-writes.ts';
import { Attempt, type TransactionLink } from './attempt.ts';
import { commitWrites } from './buffered-writes.ts';
import { Contention, type ContentionParts } from './contention.ts';
import type { AtomicResult } from './operations.ts';
import {
  type AtomicOperation,
  encodeSteps,
  isWrite,
  keyBytesOf,
  nameOf,
  requireSharedTag,
  type Step,
  stepsOf,
} from './operations.ts';
import { RunState, Transaction } from './transaction.ts';

/** A transaction that still fails after a plain and a guarded turn also backs off. */
const BACKOFF_FROM_ATTEMPT = 3;
/**
 * The number of conflicts that a callback may cause itself on one key before the call fails. They count per key,
 * because a callback that creates its missing keys conflicts once on each. The last of these runs is guarded unless it
 * is slow, so it commits before a write that it does not await (C42, C45).
 */
const OWN_CONFLICTS_MAX = 3;
const OWN_WRITE_ADVICE = 'write the key with tx, and pass tx to helpers instead of starting another transaction';
const RETRY_MS = { base: 1, cap: 50 } as const;
const ATOMIC_ADVICE =
  'a get makes atomic read first and retry if that key changes; remove the get (the result has the sum of an incr), or raise timeoutMs';
const TRANSACTION_ADVICE = 'raise timeoutMs, make the callback faster, or use atomic with incr for a counter';

export interface TransactionParts<V> extends TransactionLink, ContentionParts {
  readonly codec: Codec<V>;
  readonly isFenced: boolean;
  readonly order: CallOrder;
  readonly reserve: CallOrder['reserve'];
  /** When a call that reserved its keys last succeeded, in monotonic time. The client's calls share this object. */
  readonly reserved: { succeededAtMs: number };
  /** Emits a warning about a key, unless there has been one. */
  warnOnce(key: string, text: string): void;
}

/** Rejects if a value that `atomic` has read is invalid. */
export type AcceptValues<V> = (values: readonly (V | null)[], revisions: readonly bigint[]) => Promise<void>;

export async function runAtomic<V>(
  parts: TransactionParts<V>,
  operations: readonly AtomicOperation<V>[],
  accept?: AcceptValues<V>,
): Promise<AtomicResult<V>> {
  const all = stepsOf(operations, parts.codec);
  const gets = all.filter(({ kind }) => kind === AtomicKind.get).map(({ key }) => key);
  const indexes = [...all.keys()].filter((index) => all[index]?.kind !== AtomicKind.get);
  const steps = indexes.map((index) => all[index] as Step);
  const needsCommit = gets.length === 0 || parts.isFenced || steps.some(isWrite);
  const hasSum = steps.some(({ kind }) => kind === AtomicKind.increment);
  const run = async (attempt: Attempt): Promise<AtomicResult<V>> => {
    if (gets.length > 0) await (needsCommit ? attempt.read(gets) : attempt.read(gets, steps, indexes));
    // A key that several gets name is read once, but returned each time.
    parts.onRead?.(gets.reduce((bytes, key) => bytes + attempt.entryOf(key).size, 0));
    const values = gets.map((key) => decodeStored(parts.codec, attempt.valueOf(key), keyBytesOf({ key })));
    if (gets.length > 0 && accept !== undefined)
      await accept(
        values,
        gets.map((key) => attempt.revisionOf(key)),
      );
    if (!needsCommit) return { revision: attempt.revision, sum: null, values };
    const { revision, sum } = await attempt.commit(steps, indexes);
    return { revision, sum: hasSum ? sum : null, values };
  };
  if (gets.length === 0) return repeat(parts, ATOMIC_ADVICE, run);
  // These would otherwise fail only after the reads.
  requireSharedTag(all, parts.partitions());
  encodeSteps(all);
  return withReservedKeys(parts, all, needsCommit, (reserved) => repeat(reserved, ATOMIC_ADVICE, run));
}

/** Makes the client's later operations on the keys of `steps` wait until `run` has sent all its requests (R29). */
async function withReservedKeys<V, T>(
  parts: TransactionParts<V>,
  steps: readonly Step[],
  needsCommit: boolean,
  run: (parts: TransactionParts<V>) => Promise<T>,
): Promise<T> {
  const keys = steps.filter(({ kind }) => kind !== AtomicKind.publish);
  const reservation = needsCommit
    ? parts.reserve(keys.filter(isWrite).map(keyBytesOf), keys.map(keyBytesOf))
    : new PagedRead();
  const { reserved, patienceMs } = parts;
  try {
    const result = await run({
      ...parts,
      isReserved: parts.order.isEnabled,
      get deadlineMs(): number {
        return Math.max(parts.deadlineMs, reserved.succeededAtMs + patienceMs);
      },
      send: (opcode, first, payload, turn) =>
        reservation instanceof PagedRead
          ? parts.send(opcode, first, payload, { field: 0, ...turn, overtakes: null, pageOf: reservation })
          : reservation.run(() => parts.send(opcode, first, payload, turn && { ...turn, overtakes: null })),
    });
    reserved.succeededAtMs = parts.ports.clock.monotonicMs();
    return result;
  } finally {
    reservation.release();
  }
}

/** A conflict that a transaction's callback has caused itself. */
interface OwnConflict {
  readonly text: string;
  /** True if the callback has caused one on the same key before. */
  readonly isRepeated: boolean;
}

export async function runTransaction<V, T>(
  parts: TransactionParts<V>,
  body: (tx: Transaction<V>) => Promise<T> | T,
): Promise<T> {
  if (typeof body !== 'function')
    throw usage(`transaction requires a function as its first argument, got ${describeValue(body)}`);
  let ownWrites: OwnWrites;
  /** The key of each conflict since the last one that the callback did not cause. */
  const ownConflicts: string[] = [];
  const explainConflict = (attempt: Attempt): OwnConflict | undefined => {
    const { changedKey } = attempt.failure;
    const write = ownWrites.findCause(changedKey, attempt.conflict?.revision === attempt.revisionOf(changedKey));
    if (write === undefined) {
      ownConflicts.length = 0;
      return undefined;
    }
    const total = ownConflicts.push(changedKey);
    const onThisKey = ownConflicts.filter((key) => key === changedKey).length;
    const problem = `the transaction's callback seems to change ${nameOf(write)} outside the transaction after reading it`;
    if (total === 1 || onThisKey > 1)
      parts.warnOnce(write.key, `${problem}, so it runs again and may repeat that write; ${OWN_WRITE_ADVICE}`);
    const runs = total === 1 ? 'its last run' : `${total} runs`;
    const text = `${problem}; the transaction wrote nothing, but the outside writes of ${runs} took effect; ${OWN_WRITE_ADVICE}`;
    if (onThisKey < OWN_CONFLICTS_MAX) return { text, isRepeated: onThisKey > 1 };
    throw new KeyvalError('KV_USAGE', text, { cause: attempt.conflict });
  };
  const run = async (attempt: Attempt): Promise<T> => {
    ownWrites = new OwnWrites(parts.order);
    const tx = new Transaction(new RunState(attempt, parts.order), parts.codec, null);
    let result: T;
    try {
      result = await ownWrites.run(attempt, () => unlessAborted(() => body(tx), parts.signal));
    } catch (error) {
      tx.end();
      throw error;
    }
    const { writes, validations } = tx.finish();
    if (validations.length > 0) await unlessAborted(() => Promise.all(validations), parts.signal);
    // The callback may have caught the conflict.
    if (attempt.conflict !== null) throw attempt.conflict;
    if (writes.length > 0 || (parts.isFenced && attempt.hasRead)) await commitWrites(attempt, writes);
    return result;
  };
  return repeat(parts, TRANSACTION_ADVICE, run, undefined, explainConflict);
}

/** Returns the result of `body`, or rejects with KV_ABORTED as soon as `signal` aborts. */
function unlessAborted<T>(body: () => Promise<T> | T, signal: AbortSignal | undefined): Promise<T> | T {
  if (signal === undefined) return body();
  return new Promise((resolve, reject) => {
    const unlisten = onAbort(signal, () =>
      rejectWithCaller(
        resolve,
        new KeyvalError('KV_ABORTED', 'the transaction was aborted; nothing was written', { cause: signal.reason }),
      ),
    );
    (async () => body())().then(resolve, reject).then(unlisten);
  });
}

/**
 * Runs `run` with a new attempt until it ends without an outdated read. `advice` is for the error at the deadline. With
 * `contendedKeys`, even the first attempt waits for a turn on those keys. `explainConflict` returns the cause of a
 * conflict that is not due to other clients, or throws to end the call.
 */
export async function repeat<T>(
  parts: TransactionParts<unknown>,
  advice: string,
  run: (attempt: Attempt) => Promise<T>,
  contendedKeys?: readonly string[],
  explainConflict?: (attempt: Attempt) => OwnConflict | undefined,
): Promise<T> {
  const { clock, timers, random } = parts.ports;
  let contention = contendedKeys === undefined ? null : new Contention(parts, contendedKeys);
  let delayMs = 0;
  let retryAtMs = Number.NEGATIVE_INFINITY;
  try {
    for (let attempts = 1; ; attempts += 1) {
      throwIfAborted(parts.signal);
      const attempt: Attempt = new Attempt(parts, contention);
      try {
        return await run(attempt);
      } catch (error) {
        if (attempt.conflict === null) throw error;
      } finally {
        attempt.end();
      }
      throwIfAborted(parts.signal);
      const explanation = explainConflict?.(attempt);
      contention ??= new Contention(parts);
      contention.record(attempt.failure);
      // A guard would delay the callback's creation of its next key for an entire turn.
      if (explanation?.isRepeated === false && attempt.revisionOf(attempt.failure.changedKey) === 0n)
        contention.needsGuard = false;
      if (attempts >= BACKOFF_FROM_ATTEMPT) delayMs = nextDelayMs(delayMs, RETRY_MS.base, RETRY_MS.cap, random);
      // Each pause counts towards the timeout, even if the clock does not advance during it.
      retryAtMs = Math.max(retryAtMs, clock.monotonicMs()) + delayMs;
      const hasTime = retryAtMs < contention.deadlineMs;
      if (hasTime && delayMs > 0) await delay(timers.pauses ?? timers, delayMs);
      if (hasTime && (await contention.wait())) continue;
      throwIfAborted(parts.signal);
      const cause = attempt.conflict;
      if (explanation !== undefined) throw new KeyvalError('KV_CONFLICT', `timed out: ${explanation.text}`, { cause });
      const ending = hasTime ? ', and the timeout ended its wait for a turn on them' : '';
      const text = `other clients changed the transaction's keys during each of its ${attempts} attempts${ending}; ${advice} (last attempt: ${cause.message})`;
      throw new KeyvalError('KV_CONFLICT', text, { cause });
    }
  } finally {
    contention?.turn?.end();
  }
}
