/**
 * The JSON documents about locks, for the routes `/lock` and `/locks`, the dashboard and `keyval locks`. Times are
 * durations in milliseconds. protocol/lock-facts.ts explains the fields of holders, waiters and losses.
 */

import * as v from 'valibot';
import { LOCK_MODE_NAMES } from '../base/lock-mode.ts';
import { ELECTION_PREFIX } from '../base/protected-keys.ts';
import type { LockInfo, LockList, PastLoss } from '../client/admin/lock-admin.ts';
import { bytesField } from './key-json.ts';
import { count, type DocumentOf, digits, flag, ms, text, textOrBase64 } from './schema.ts';

const mode = v.picklist(LOCK_MODE_NAMES);
const kind = v.picklist(['lock', 'semaphore', 'leader', 'registration', 'barrier']);
/** A lock's key, or only its start if `isKeyTruncated` is true. `keyBytes` is the length of the complete key. */
const lockKey = v.object({ ...textOrBase64('key'), keyBytes: count, isKeyTruncated: flag });
const client = v.object({ session: text, name: text, flow: count, mode, label: text });
const request = v.object({
  ...client.entries,
  from: v.nullable(text),
  permits: v.exactOptional(count),
  limit: v.exactOptional(count),
});
const holder = v.object({
  ...request.entries,
  token: digits,
  heldMs: ms,
  leaseMs: v.nullable(ms),
  leaseLeftMs: v.nullable(ms),
  delayMs: ms,
  abandonedForMs: v.nullable(ms),
});
const waiter = v.object({ ...request.entries, waitedMs: ms, holds: v.nullable(digits) });
const heldLock = v.object({
  ...lockKey.entries,
  kind,
  partition: count,
  limit: v.exactOptional(count),
  permitsHeld: v.exactOptional(count),
  holders: v.array(holder),
  holderCount: count,
  waiters: v.array(waiter),
  waiterCount: count,
});
const lockLoss = v.object({
  ...client.entries,
  cause: v.picklist(['expired', 'closed', 'given-back', 'broken', 'delay-ended']),
  token: digits,
  lostMs: ms,
  heldMs: ms,
  delayMs: ms,
  by: text,
});
const nodeError = v.object({ endpoint: text, code: text, message: text });
/** The partitions and nodes that are missing from a listing. */
const missing = v.object({ silentPartitions: count, errors: v.array(nodeError) });
const lockList = v.object({
  locks: v.array(heldLock),
  /** The number of matching locks, including those beyond the limit. */
  matching: count,
  /** True if matching locks are or may be missing, for any reason. */
  truncated: flag,
  /** Always 0, because every node searches all of its locks. */
  unsearched: count,
  ...missing.entries,
});
const lockState = v.object({
  ...textOrBase64('key'),
  partition: count,
  lock: v.nullable(heldLock),
  losses: v.array(lockLoss),
  lossesKnownMs: ms,
});
/** One flow of one session, which `id` identifies. */
const owner = v.object({ id: text, name: text, flow: count });
/** An edge of the wait-for graph. */
const wait = v.object({
  ...lockKey.entries,
  kind,
  from: owner,
  /** The holder or the request ahead in the queue, or null if a lock-delay blocks the lock. */
  to: v.nullable(owner),
  wanted: mode,
  /** The mode in which `to` holds the lock, and for how long. Both are null if `to` is ahead in the queue. */
  held: v.nullable(mode),
  heldMs: v.nullable(ms),
  waitedMs: ms,
  /** The 1-based index in `cycles` of the cycle that contains this edge, or null. */
  cycle: v.nullable(count),
});
const cycle = v.object({ length: count, isCertain: flag });

export const LOCK_SCHEMAS = {
  Lock: v.object({
    token: digits,
    session: text,
    leaseMs: count,
    waitedMs: v.exactOptional(count),
    slot: v.exactOptional(count),
  }),
  kind,
  listedKey: lockKey,
  holder,
  waiter,
  HeldLock: heldLock,
  LockLoss: lockLoss,
  missing,
  LockQuery: v.union([lockList, lockState]),
  LockList: lockList,
  LockState: lockState,
  BrokenLock: v.object({ ...textOrBase64('key'), broken: v.array(lockLoss), lock: v.nullable(heldLock) }),
  owner,
  wait,
  WaitGraph: v.object({
    /** The edges of the cycles in their order, then the first edges of every lock, then the others. */
    waits: v.array(wait),
    /** The number of edges, including those beyond the limit. */
    waitCount: count,
    /** The cycles that have an edge in `waits`, each with its total number of edges. */
    cycles: v.array(cycle),
    cycleCount: count,
    /** False if some locks, holders or waiters could not be read, so that cycles may be missing. */
    isComplete: flag,
    ...missing.entries,
  }),
  Released: v.object({ released: flag }),
};

export type LockJson<Name extends keyof typeof LOCK_SCHEMAS> = DocumentOf<(typeof LOCK_SCHEMAS)[Name]>;
export type HolderDocument = LockJson<'holder'>;
export type WaiterDocument = LockJson<'waiter'>;
export type LossDocument = LockJson<'LockLoss'>;
export type LockKind = LockJson<'kind'>;
export type ListedKey = LockJson<'listedKey'>;
export type LockDocument = LockJson<'HeldLock'>;
export type MissingDocument = LockJson<'missing'>;
export type LockListDocument = LockJson<'LockList'>;
export type LockStateDocument = LockJson<'LockState'>;
export type BrokenLockDocument = LockJson<'BrokenLock'>;
export type OwnerDocument = LockJson<'owner'>;
export type WaitDocument = LockJson<'wait'>;
export type WaitGraphDocument = LockJson<'WaitGraph'>;

export function lockDocument(lock: LockInfo): LockDocument {
  return { ...listedKey(lock), kind: kindOf(lock), ...lockFields(lock) };
}

/** Returns the fields of a lock that HTTP and the command line share. Each of them encodes the key in its own way. */
export function lockFields(lock: LockInfo): Omit<LockDocument, 'isKeyTruncated' | 'kind'> {
  const { key: _, hasEphemeralKey: __, holders, waiters, ...rest } = lock;
  return {
    ...rest,
    holders: holders.map(({ token, ...holder }) => ({ ...holder, token: `${token}` })),
    waiters: waiters.map(({ holds, ...waiter }) => ({ ...waiter, holds: holds === null ? null : `${holds}` })),
  };
}

export function listedKey({ key, keyBytes }: LockInfo, bytesMax: number = Infinity): ListedKey {
  const bytes = (typeof key === 'string' ? Buffer.from(key) : key).subarray(0, bytesMax);
  return { ...bytesField('key', bytes), keyBytes, isKeyTruncated: bytes.length < keyBytes };
}

/**
 * A leader is the holder of a lock that has an ephemeral key (C23), whatever its label. Registrations and barriers use
 * ephemeral keys too, but always set their own label. The winner of a vine election is a leader too.
 */
export function kindOf({ key, limit, hasEphemeralKey, holders: [first] }: LockInfo): LockKind {
  if (limit !== undefined) return 'semaphore';
  if (first?.label === 'election' && typeof key === 'string' && key.startsWith(ELECTION_PREFIX)) return 'leader';
  if (!hasEphemeralKey) return 'lock';
  if (first?.label === 'register') return 'registration';
  return first?.label === 'barrier' ? 'barrier' : 'leader';
}

export function lossDocument({ token, ...loss }: PastLoss): LossDocument {
  return { ...loss, token: `${token}` };
}

export function missingNodes({ silentPartitions, errors }: LockList): MissingDocument {
  return {
    silentPartitions,
    errors: errors.map(({ endpoint, error: { code, message } }) => ({ endpoint, code, message })),
  };
}
