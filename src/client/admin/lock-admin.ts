/**
 * Implements lock administration: listing holders and waiters, showing why a lock was lost, and forcibly releasing a
 * lock (L14).
 */
import { hashSlot, partitionShift } from '../../base/hash-slot.ts';
import { bigint, bytes, number, OptionTable, text } from '../../base/option-table.ts';
import { KeyvalError, usage } from '../../errors.ts';
import {
  BROKEN_TOKENS_MAX,
  type BrokenAnswer,
  type HolderFacts,
  type KeyName,
  LOCKS_LISTED_MAX,
  type LockAnswer,
  type LockFacts,
  type LockPage,
  type LockPageRequest,
  type LockRequest,
  type LocksAnswer,
  type LocksCursor,
  type LossFacts,
  type OwnerFacts,
  type WaiterFacts,
} from '../../protocol/lock-facts.ts';
import { SEARCH_LENGTH_MAX } from '../../protocol/lock-search.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { type Key, keyTypeError, rejectOversizedKey, requireWellFormed } from '../input/key-buffer.ts';
import { type FullLockModeName, modeName } from '../input/lock-options.ts';
import { validateOptions } from '../input/request-options.ts';
import { type Bounds, NO_PARTITION, nodesOf, requestJson } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { fetchFullLists, isTruncated, mergeListings } from './lock-pages.ts';

/** A lock record from a node's reply, with the numeric lock mode replaced by its name and the token fields removed. */
type Named<T extends OwnerFacts | LossFacts> = Omit<T, 'mode' | 'token' | 'holds'> & {
  readonly mode: FullLockModeName;
};

/** A holder of a lock, with its mode and fencing token. */
export type LockHolder = Named<HolderFacts> & { readonly token: bigint };
/**
 * A request that waits for a lock. For a mode conversion, `holds` is the waiter's current fencing token; otherwise it
 * is null.
 */
export type LockWaiter = Named<WaiterFacts> & { readonly holds: bigint | null };
/** The record of a holder that lost a lock without releasing it, with the cause and the fencing token. */
export type PastLoss = Named<LossFacts> & { readonly token: bigint };

/** A lock that is held or whose lock-delay has not ended. Long lists of holders and waiters are truncated. */
export interface LockInfo {
  /** The key of the lock. */
  readonly key: Key;
  /** The number of the key's partition. */
  readonly partition: number;
  /** The full length of the key, in bytes. In a listing, `key` is truncated to the first 1024 bytes. */
  readonly keyBytes: number;
  /** The highest limit among the holders and waiters, if the lock is used as a semaphore. */
  readonly limit?: number;
  /** The number of permits that all holders have together, if the lock is used as a semaphore. */
  readonly permitsHeld?: number;
  /** Present if the holder has stored an ephemeral key under the lock's key, as a leader or a registration does. */
  readonly hasEphemeralKey?: true;
  /** The holders of the lock. The list may be shorter than `holderCount`. */
  readonly holders: readonly LockHolder[];
  /** The total number of holders. */
  readonly holderCount: number;
  /** The waiting requests in queue order, conversions first. The list may be shorter than `waiterCount`. */
  readonly waiters: readonly LockWaiter[];
  /** The total number of waiting requests. */
  readonly waiterCount: number;
}

/** The options of `ClusterAdmin.locks`. */
export interface LocksOptions {
  /** Lists only the locks whose key starts with this prefix. By default, all locks match. */
  readonly prefix?: Key;
  /**
   * Lists only the locks that have this text in their key, or in the name or label of a holder or waiter. The search
   * ignores case and covers all locks, regardless of `limit`. The text may have 256 characters.
   */
  readonly search?: string;
  /**
   * The maximum number of locks to return, from 1 to 1000. The default is 100. Locks with the most waiters come first,
   * then those held longest.
   */
  readonly limit?: number;
}

/** The options of `ClusterAdmin.breakLock`. */
export interface BreakOptions {
  /** Breaks the lock only for the holder with this fencing token. By default, it is broken for the current holders. */
  readonly token?: bigint;
}

const locksTable: OptionTable<LocksOptions> = new OptionTable('locks', { prefix: bytes, search: text, limit: number });
const breakTable: OptionTable<BreakOptions> = new OptionTable('breakLock', { token: bigint });

/** The result of `ClusterAdmin.locks` and `ClusterAdmin.waitedLocks`. */
export interface LockList {
  /** The listed locks. */
  readonly locks: readonly LockInfo[];
  /** The number of locks that match the query. It exceeds `locks.length` if `limit` truncated the list. */
  readonly matching: number;
  /**
   * True if the list is incomplete: `limit` truncated it, a partition has no primary that replies, or `waitedLocks`
   * could not read all holders and waiters of a lock.
   */
  readonly truncated: boolean;
  /** The number of partitions whose locks are missing from the list because no node reported them. */
  readonly silentPartitions: number;
  /** The nodes that did not reply, each with its error. */
  readonly errors: readonly { readonly endpoint: string; readonly error: KeyvalError }[];
}

/** The result of `ClusterAdmin.lock`: the current state and recent losses of one lock. */
export interface LockState {
  /** The key of the lock. */
  readonly key: Key;
  /** The number of the key's partition. */
  readonly partition: number;
  /** The holders and waiters of the lock, or null if the lock is free. */
  readonly lock: LockInfo | null;
  /** The most recent losses of this lock, newest first. */
  readonly losses: readonly PastLoss[];
  /**
   * How far back the partition's record of lock losses is complete, in milliseconds. Older losses may have been
   * discarded.
   */
  readonly lossesKnownMs: number;
}

/** The result of `ClusterAdmin.breakLock`. */
export interface BrokenLock {
  /** The key of the lock. */
  readonly key: Key;
  /** The holders that lost the lock. Empty if they had already released it. */
  readonly broken: readonly PastLoss[];
  /** The state of the lock after it was broken, or null if it is now free. */
  readonly lock: LockInfo | null;
}

/** The fields of a `locks` request that select locks. */
type Selection = Pick<Extract<LockRequest, { command: 'locks' }>, 'prefix' | 'search' | 'waited'>;

/** The number of holders and waiters that a listing may still read. `isExceeded` is set if it had to leave some out. */
interface Budget {
  owners: number;
  isExceeded: boolean;
}

const DEFAULT_LIMIT = 100;
const START: LocksCursor = { partition: 0, slot: 0 };
const strict = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/**
 * The maximum number of attempts to list one node's locks. A listing must restart when a partition changes its primary.
 */
const LISTING_ATTEMPTS_MAX = 4;

export class LockAdmin {
  readonly #dispatcher: Dispatcher;
  readonly #bounds: () => Bounds;

  /** @internal */
  constructor(dispatcher: Dispatcher, bounds: () => Bounds) {
    this.#dispatcher = dispatcher;
    this.#bounds = bounds;
  }

  /**
   * Lists the held locks of all nodes, ordered by waiter count and then by holding time.
   * @throws KeyvalError KV_USAGE if an option is invalid.
   */
  async list(options: LocksOptions): Promise<LockList> {
    validateOptions(locksTable, options);
    const { prefix, search, limit = DEFAULT_LIMIT } = options;
    if (!Number.isInteger(limit) || limit < 1 || limit > LOCKS_LISTED_MAX)
      throw usage(`limit must be an integer from 1 to ${LOCKS_LISTED_MAX}, got ${limit}`);
    if (search !== undefined && search.length > SEARCH_LENGTH_MAX)
      throw usage(`search must have at most ${SEARCH_LENGTH_MAX} characters, got ${search.length}`);
    const all = await this.#listAll(limit, { ...prefixField(prefix), ...(search ? { search } : {}) });
    const locks = [...all.locks].sort(compareLocks).slice(0, limit);
    return { ...all, locks, truncated: all.truncated || all.matching > locks.length };
  }

  /**
   * Returns the locks that have waiters, each with all its holders and waiters. After about `ownersMax` holders and
   * waiters, it stops and marks the result as truncated.
   */
  async waited(prefix?: Key, ownersMax?: number): Promise<LockList> {
    const all = await this.#listAll(LOCKS_LISTED_MAX, { ...prefixField(prefix), waited: true }, ownersMax);
    return { ...all, truncated: all.truncated || all.locks.some(isTruncated) };
  }

  /**
   * Fetches the holders and waiters that a lock listing has omitted. After a failure, the partition's remaining locks
   * stay truncated.
   */
  async #complete(listed: readonly LockFacts[], budget: Budget): Promise<LockFacts[]> {
    const failed: Set<number> = new Set();
    const locks: LockFacts[] = [];
    for (const lock of listed) {
      const { partition } = lock;
      try {
        const unread = parseReply(() => lock.holderCount + lock.waiterCount - ownersIn(lock));
        const isWanted = unread > 0 && unread <= budget.owners && !failed.has(partition);
        if (isWanted) budget.owners -= unread;
        locks.push(isWanted ? await fetchFullLists(lock, (page) => this.#page(lock, page)) : lock);
      } catch (error) {
        if (!isNodeError(error)) throw error;
        failed.add(partition);
        locks.push(lock);
      }
    }
    return locks;
  }

  async #page(lock: LockFacts, page: LockPageRequest): Promise<LockPage | undefined> {
    const name = 'key' in lock ? { key: lock.key } : { key64: lock.key64 };
    return (await this.#request<{ page?: LockPage } | null>({ command: 'lock', name, page }, lock.partition))?.page;
  }

  async #listAll(limit: number, what: Selection, ownersMax = Number.POSITIVE_INFINITY): Promise<LockList> {
    const budget: Budget = { owners: ownersMax, isExceeded: false };
    const errors: { endpoint: string; error: KeyvalError }[] = [];
    const answers = await Promise.all(
      nodesOf(this.#dispatcher).map(async (link) => {
        try {
          if (!link.up && link.lastError !== null) throw link.lastError;
          return await this.#listNode(link, limit, what, budget);
        } catch (error) {
          if (!isNodeError(error)) throw error;
          errors.push({ endpoint: link.endpoint, error });
          return [];
        }
      }),
    );
    const { locks: listed, matching, partitions } = parseReply(() => mergeListings(answers));
    const locks = what.waited ? await this.#complete(listed, budget) : listed;
    const unlisted = Math.max(0, this.#dispatcher.router.partitions - partitions);
    // Partitions that were skipped to stay within the budget are not silent.
    const silentPartitions = budget.isExceeded && errors.length === 0 ? 0 : unlisted;
    return {
      locks: parseReply(() => locks.map(decodeLock)),
      matching,
      truncated: silentPartitions > 0 || budget.isExceeded,
      silentPartitions,
      errors,
    };
  }

  async #listNode(link: NodeLink, limit: number, what: Selection, budget: Budget): Promise<LocksAnswer[]> {
    const pages: LocksAnswer[] = [];
    let attempts = 1;
    for (let from: LocksCursor | null = START; from !== null;) {
      try {
        const answer: LocksAnswer = await this.#request({ command: 'locks', from, limit, ...what }, NO_PARTITION, link);
        if (answer.next !== null && !isAfter(answer.next, from)) throw protocolError();
        pages.push(answer);
        from = answer.next;
        budget.owners -= parseReply(() => answer.locks.reduce((sum, lock) => sum + ownersIn(lock), 0));
        if (from !== null && budget.owners <= 0) {
          budget.isExceeded = true;
          break;
        }
      } catch (error) {
        if (!(error instanceof KeyvalError) || error.code !== 'KV_NOT_FOUND' || attempts === LISTING_ATTEMPTS_MAX)
          throw error;
        attempts += 1;
        pages.length = 0;
        from = START;
      }
    }
    return pages;
  }

  async state(key: Key): Promise<LockState> {
    const answer = await this.#requestPrimary<LockAnswer>(key, { command: 'lock', name: nameOf(key) });
    return parseReply(() => ({
      key,
      partition: answer.partition,
      lock: answer.lock === null ? null : decodeLock(answer.lock),
      losses: answer.losses.map(decodeLoss),
      lossesKnownMs: answer.lossesKnownMs,
    }));
  }

  /**
   * Forcibly releases the lock on a key.
   * @throws KeyvalError KV_NOT_FOUND if the lock is not held; KV_NOT_HELD if it is not held with `token`.
   */
  async break(key: Key, options: BreakOptions): Promise<BrokenLock> {
    validateOptions(breakTable, options);
    const { token } = options;
    const tokens = token === undefined ? await this.#tokensOf(key) : [`${token}`];
    const request: LockRequest = { command: 'break-lock', name: nameOf(key), tokens };
    const { broken, lock } = await this.#requestPrimary<BrokenAnswer>(key, request);
    return parseReply(() => ({ key, broken: broken.map(decodeLoss), lock: lock === null ? null : decodeLock(lock) }));
  }

  /**
   * Returns the fencing tokens of the lock's current holders. A break request lists them explicitly, so that a retry
   * after a lost reply cannot break the next holder's lock.
   */
  async #tokensOf(key: Key): Promise<string[]> {
    const { lock } = await this.state(key);
    const shown = typeof key === 'string' ? `'${key}'` : 'the key';
    if (lock === null) throw new KeyvalError('KV_NOT_FOUND', `the lock on ${shown} is not held`);
    return [...new Set(lock.holders.map(({ token }) => `${token}`))].slice(0, BROKEN_TOKENS_MAX);
  }

  async #requestPrimary<T>(key: Key, request: LockRequest): Promise<T> {
    const { router } = this.#dispatcher;
    const bytes = Buffer.from(key);
    if (bytes.length === 0) throw new KeyvalError('KV_BAD_KEY', 'the key is empty; a key must have at least one byte');
    const partition = router.known ? hashSlot(bytes, 0, bytes.length) >>> partitionShift(router.partitions) : 0;
    return this.#request<T>(request, partition);
  }

  async #request<T>(request: LockRequest, partition: number, link?: NodeLink): Promise<T> {
    const changes = request.command === 'break-lock';
    return requestJson(this.#dispatcher, request, { partition, link, ...this.#bounds(), changes });
  }
}

/** Whether `error` concerns one node, so that a listing can continue without that node. */
function isNodeError(error: unknown): error is KeyvalError {
  return error instanceof KeyvalError && error.code !== 'KV_ABORTED' && error.code !== 'KV_FORBIDDEN';
}

/**
 * Runs a function that parses a node's reply, and returns its result.
 * @throws KeyvalError KV_BAD_FRAME if the function throws, which means that the reply is malformed.
 */
function parseReply<T>(read: () => T): T {
  try {
    return read();
  } catch (cause) {
    throw protocolError(cause);
  }
}

function protocolError(cause?: unknown): KeyvalError {
  return new KeyvalError('KV_BAD_FRAME', 'a node sent a malformed reply to a lock query', { cause });
}

/**
 * Returns true if the cursor `next` comes after `from`. A cursor that does not advance would make the listing loop
 * forever.
 */
function isAfter(next: LocksCursor, from: LocksCursor): boolean {
  return next.partition > from.partition || (next.partition === from.partition && next.slot > from.slot);
}

function prefixField(prefix: Key | undefined): Selection {
  return prefix === undefined ? {} : { prefix: nameOf(prefix) };
}

function ownersIn({ holders, waiters }: LockFacts): number {
  return holders.length + waiters.length;
}

function compareLocks(one: LockInfo, other: LockInfo): number {
  return other.waiterCount - one.waiterCount || heldMs(other) - heldMs(one);
}

function heldMs({ holders: [first] }: LockInfo): number {
  return first?.heldMs ?? 0;
}

function nameOf(key: Key): KeyName {
  if (typeof key !== 'string' && !(key instanceof Uint8Array)) throw keyTypeError(key);
  rejectOversizedKey(key);
  if (typeof key === 'string') {
    requireWellFormed(key);
    return { key };
  }
  try {
    return { key: strict.decode(key) };
  } catch {
    return { key64: Buffer.from(key).toString('base64') };
  }
}

function decodeLock(info: LockFacts): LockInfo {
  const { partition, keyBytes, limit, permitsHeld, hasEphemeralKey, holders, holderCount, waiters, waiterCount } = info;
  return {
    key: 'key' in info ? info.key : new Uint8Array(Buffer.from(info.key64, 'base64')),
    partition,
    keyBytes,
    ...(limit !== undefined && { limit }),
    ...(permitsHeld !== undefined && { permitsHeld }),
    ...(hasEphemeralKey && { hasEphemeralKey }),
    holders: holders.map((one) => ({ ...one, mode: modeName(one.mode), token: BigInt(one.token) })),
    holderCount,
    waiters: waiters.map((one) => ({
      ...one,
      mode: modeName(one.mode),
      holds: one.holds === null ? null : BigInt(one.holds),
    })),
    waiterCount,
  };
}

function decodeLoss(info: LossFacts): PastLoss {
  return { ...info, mode: modeName(info.mode), token: BigInt(info.token) };
}
