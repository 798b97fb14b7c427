/** Implements `query`: reads all holders and waiters of a scope from the primary of its partition (C29). */
import { partitionOfSlot, slotOfPrefix } from '../../base/hash-slot.ts';
import { LockMode } from '../../base/lock-mode.ts';
import { KeyvalError } from '../../errors.ts';
import {
  LOCKS_LISTED_MAX,
  type LockAnswer,
  type LockFacts,
  type LockPage,
  type LockRequest,
  type LocksAnswer,
  type LocksCursor,
  type OwnerFacts,
} from '../../protocol/lock-facts.ts';
import { fetchFullLists, isTruncated } from '../admin/lock-pages.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { requestJson } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { nameOfKey } from './names.ts';
import type { WebLockInfo, WebLockSnapshot } from './types.ts';

/** A listing must start again if the partition changes its primary. */
const ATTEMPTS_MAX = 4;

export class ScopeQuery {
  readonly #dispatcher: Dispatcher;
  readonly #prefix: string;
  readonly #timeoutMs: number;

  constructor(dispatcher: Dispatcher, prefix: string, timeoutMs: number) {
    this.#dispatcher = dispatcher;
    this.#prefix = prefix;
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Returns the holders and waiters of the scope.
   * @throws KeyvalError KV_OVERLOADED if they cannot be read completely.
   */
  async run(): Promise<WebLockSnapshot> {
    try {
      // The partition is not known before the client has received its first routing table.
      if (!this.#dispatcher.router.known) await this.#listPage({ partition: 0, slot: 0 });
      for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
        const locks = await this.#list();
        if (locks !== null) return await this.#snapshotOf(locks);
        // Unlike a listing, the query for one lock is redirected and retried until the partition has a primary.
        await this.#request({ command: 'lock', name: { key: this.#prefix } });
      }
    } catch (cause) {
      if (cause instanceof KeyvalError) throw cause;
      throw new KeyvalError('KV_BAD_FRAME', 'a node sent a malformed reply to a lock query', { cause });
    }
    throw this.#incomplete('KV_NO_QUORUM', 'its partition keeps changing its primary; try again later');
  }

  get #partition(): number {
    const { known, partitions } = this.#dispatcher.router;
    return known ? partitionOfSlot(slotOfPrefix(Buffer.from(this.#prefix)), partitions) : 0;
  }

  /** Returns the locks whose keys have the prefix, or null if the node was not the primary throughout the listing. */
  async #list(): Promise<LockFacts[] | null> {
    const partition = this.#partition;
    const locks: LockFacts[] = [];
    for (let from: LocksCursor | null = { partition, slot: 0 }; from?.partition === partition;) {
      const page: LocksAnswer | null = await this.#listPage(from);
      if (page === null) return null;
      if (!page.walked.some(([walked]) => walked === partition)) return null;
      if (page.next?.partition === partition && !(page.next.slot > from.slot))
        throw new RangeError('the cursor did not advance');
      for (const lock of page.locks) locks.push(lock);
      from = page.next;
    }
    return locks;
  }

  /** Returns null if the cursor is no longer valid. */
  async #listPage(from: LocksCursor): Promise<LocksAnswer | null> {
    const prefix = { key: this.#prefix };
    try {
      return await this.#request({ command: 'locks', from, limit: LOCKS_LISTED_MAX, prefix, detailed: true });
    } catch (error) {
      if (error instanceof KeyvalError && error.code === 'KV_NOT_FOUND') return null;
      throw error;
    }
  }

  async #snapshotOf(locks: readonly LockFacts[]): Promise<WebLockSnapshot> {
    const snapshot: WebLockSnapshot = { held: [], pending: [] };
    for (const listed of locks) {
      if (!('key' in listed)) continue;
      const name = nameOfKey(this.#prefix, listed.key);
      if (name === null) continue;
      const lock = isTruncated(listed) ? await this.#readCompletely(listed.key) : listed;
      for (const holder of lock?.holders ?? []) snapshot.held.push(infoOf(name, holder));
      for (const waiter of lock?.waiters ?? []) snapshot.pending.push(infoOf(name, waiter));
    }
    return snapshot;
  }

  /** Returns a lock with all its holders and waiters, or null if it has become free. */
  async #readCompletely(key: string): Promise<LockFacts | null> {
    const query = { command: 'lock', name: { key } } as const;
    const { lock } = await this.#request<LockAnswer>(query);
    if (lock === null) return null;
    const complete = await fetchFullLists(
      lock,
      async (page) => (await this.#request<{ page?: LockPage }>({ ...query, page })).page,
    );
    if (!isTruncated(complete)) return complete;
    throw this.#incomplete('KV_OVERLOADED', `the queue of ${formatKey(key)} changes too quickly; try again later`);
  }

  #request<T>(request: LockRequest): Promise<T> {
    const deadlineMs = this.#dispatcher.ports.clock.monotonicMs() + this.#timeoutMs;
    return requestJson<T>(this.#dispatcher, request, { partition: this.#partition, deadlineMs });
  }

  #incomplete(code: KeyvalError['code'], reason: string): KeyvalError {
    return new KeyvalError(code, `cannot query the locks of the scope ${formatKey(this.#prefix)}: ${reason}`);
  }
}

function infoOf(name: string, { mode, session }: OwnerFacts): WebLockInfo {
  return { name, mode: mode === LockMode.protectedRead ? 'shared' : 'exclusive', clientId: session };
}
