/**
 * The JSON documents about locks, for the routes `/lock` and `/locks`, the dashboard and `keyval locks`. Times are
 * durations in milliseconds. protocol/lock-facts.ts explains the fields of holders, waiters and losses.
 */
import { ELECTION_PREFIX } from '../base/protected-keys.ts';
import type { LockInfo, LockList, PastLoss } from '../client/admin/lock-admin.ts';
import { bytesField } from './key-json.ts';
import type { DocumentOf } from './schema.ts';

export const LOCK_SHAPES = {
  Lock: { token: 'digits', session: 'text', leaseMs: 'count', 'waitedMs?': 'count', 'slot?': 'count' },
  mode: ['null', 'concurrent-read', 'concurrent-write', 'protected-read', 'protected-write', 'exclusive'],
  kind: ['lock', 'semaphore', 'leader', 'registration', 'barrier'],
  keyName: { 'key?': 'text', 'key64?': 'base64' },
  /** A lock's key, or only its start if `isKeyTruncated` is true. `keyBytes` is the length of the complete key. */
  listedKey: { '...': 'keyName', keyBytes: 'count', isKeyTruncated: 'flag' },
  client: { session: 'text', name: 'text', flow: 'count', mode: 'mode', label: 'text' },
  request: { '...': 'client', from: 'text | null', 'permits?': 'count', 'limit?': 'count' },
  holder: {
    '...': 'request',
    token: 'digits',
    heldMs: 'ms',
    leaseMs: 'ms | null',
    leaseLeftMs: 'ms | null',
    delayMs: 'ms',
    abandonedForMs: 'ms | null',
  },
  waiter: { '...': 'request', waitedMs: 'ms', holds: 'digits | null' },
  HeldLock: {
    '...': 'listedKey',
    kind: 'kind',
    partition: 'count',
    'limit?': 'count',
    'permitsHeld?': 'count',
    holders: 'holder[]',
    holderCount: 'count',
    waiters: 'waiter[]',
    waiterCount: 'count',
  },
  LockLoss: {
    '...': 'client',
    cause: ['expired', 'closed', 'given-back', 'broken', 'delay-ended'],
    token: 'digits',
    lostMs: 'ms',
    heldMs: 'ms',
    delayMs: 'ms',
    by: 'text',
  },
  /** The partitions and nodes that are missing from a listing. */
  missing: { silentPartitions: 'count', errors: 'nodeError[]' },
  nodeError: { endpoint: 'text', code: 'text', message: 'text' },
  LockQuery: 'LockList | LockState',
  LockList: {
    locks: 'HeldLock[]',
    /** The number of matching locks, including those beyond the limit. */
    matching: 'count',
    /** True if matching locks are or may be missing, for any reason. */
    truncated: 'flag',
    /** Always 0, because every node searches all of its locks. */
    unsearched: 'count',
    '...': 'missing',
  },
  LockState: {
    '...': 'keyName',
    partition: 'count',
    lock: 'HeldLock | null',
    losses: 'LockLoss[]',
    lossesKnownMs: 'ms',
  },
  BrokenLock: { '...': 'keyName', broken: 'LockLoss[]', lock: 'HeldLock | null' },
  /** One flow of one session, which `id` identifies. */
  owner: { id: 'text', name: 'text', flow: 'count' },
  /** An edge of the wait-for graph. */
  wait: {
    '...': 'listedKey',
    kind: 'kind',
    from: 'owner',
    /** The holder or the request ahead in the queue, or null if a lock-delay blocks the lock. */
    to: 'owner | null',
    wanted: 'mode',
    /** The mode in which `to` holds the lock, and for how long. Both are null if `to` is ahead in the queue. */
    held: 'mode | null',
    heldMs: 'ms | null',
    waitedMs: 'ms',
    /** The 1-based index in `cycles` of the cycle that contains this edge, or null. */
    cycle: 'count | null',
  },
  cycle: { length: 'count', isCertain: 'flag' },
  WaitGraph: {
    /** The edges of the cycles in their order, then the first edges of every lock, then the others. */
    waits: 'wait[]',
    /** The number of edges, including those beyond the limit. */
    waitCount: 'count',
    /** The cycles that have an edge in `waits`, each with its total number of edges. */
    cycles: 'cycle[]',
    cycleCount: 'count',
    /** False if some locks, holders or waiters could not be read, so that cycles may be missing. */
    isComplete: 'flag',
    '...': 'missing',
  },
  Released: { released: 'flag' },
} as const;

export type LockJson<Name extends keyof typeof LOCK_SHAPES> = DocumentOf<typeof LOCK_SHAPES, Name>;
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
