/**
 * Sends lock releases to the nodes (L6). A release is retried with the same sequence number until a node replies, and
 * the node deduplicates the retries (R22). The caller does not wait for an unconfirmed release, so its failure is
 * reported as a lock loss.
 */
import type { KeyvalError } from '../../errors.ts';
import { DEFERRABLE_SPAN } from '../../protocol/write.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import type { HeldLock, LossCause } from './held-lock.ts';
import type { LockRequests } from './lock-requests.ts';

/** A release that is queued on its connection, or that will be sent when the node is reachable again. */
export interface Sent {
  /** Resolves when the release is committed. */
  readonly done: Promise<void>;
}

/** How many lock requests in a row must closely follow a release before the client expects the next to do so too. */
const FOLLOWED_MIN = 8;

const nothing = (): void => undefined;

export class Releases {
  readonly #dispatcher: Dispatcher;
  readonly #requests: LockRequests;
  /** The partitions that have acknowledged the end of the session, which released all of its locks there. */
  readonly #closedPartitions: Set<number> = new Set();
  /** The promise that the unconfirmed releases of this event-loop turn share. */
  #flushed: Promise<void> | null = null;
  #onFlushed: () => void = nothing;
  /** The number of unconfirmed releases without a reply. */
  #inFlight = 0;
  /** The number of consecutive lock requests that were made while such a release was in flight. */
  #followed = 0;

  constructor(dispatcher: Dispatcher, requests: LockRequests) {
    this.#dispatcher = dispatcher;
    this.#requests = requests;
  }

  /**
   * Queues the release of a lock. A pending upgrade is cancelled first, which delays the release by at most one lease.
   */
  async send(held: HeldLock, flags = 0): Promise<Sent> {
    if (held.endConversion !== null) await held.endConversion();
    return { done: this.#releaseWithRetries(held, flags, held.unsettled, null) };
  }

  /**
   * Releases a lock without waiting for the reply, and reports a failure as a lock loss. Resolves when the release
   * has reached the socket, unless it has to wait, so that the caller may then block the thread or be frozen.
   */
  releaseUnconfirmed(held: HeldLock): Promise<void> {
    if (held.endConversion !== null) return this.#afterConversion(held);
    const { unsettled } = held;
    const again = (error: KeyvalError): void => {
      this.#onReply();
      this.#reportIfFails(held, this.#releaseWithRetries(held, 0, unsettled, error));
    };
    this.#inFlight += 1;
    this.#requests.release(held, null, this.#followed < FOLLOWED_MIN ? 0 : DEFERRABLE_SPAN, 0, this.#onReply, again);
    return this.#whenFlushed();
  }

  readonly #onReply = (): void => {
    this.#inFlight -= 1;
  };

  onLockRequested(): void {
    this.#followed = this.#inFlight === 0 ? 0 : this.#followed + 1;
  }

  #whenFlushed(): Promise<void> {
    this.#flushed ??= new Promise(this.#awaitFlush);
    return this.#flushed;
  }

  readonly #awaitFlush = (resolve: () => void): void => {
    this.#onFlushed = resolve;
    this.#dispatcher.ports.turn.mark(this);
  };

  /** Resumes the callers of this event-loop turn's releases. They run after the turn has flushed all connections. */
  flush(): void {
    const { router, ports } = this.#dispatcher;
    this.#flushed = null;
    // With TLS, a connection accepts its next write only in the following iteration of the event loop.
    for (const link of router.links)
      if (link.up && link.frames.sending && link.frames.length > 0) return ports.timers.atTurnEnd(this.#onFlushed);
    this.#onFlushed();
  }

  async #afterConversion(held: HeldLock): Promise<void> {
    this.#reportIfFails(held, (await this.send(held)).done);
    return this.#whenFlushed();
  }

  #reportIfFails(held: HeldLock, done: Promise<void>): void {
    done.catch((error: KeyvalError) => this.#onFailed(held, error));
  }

  /**
   * Releases a lock and ignores any failure. It is used for locks that are already lost or were never returned to the
   * caller.
   */
  async releaseSilently(held: HeldLock, flags = 0): Promise<void> {
    const { done } = await this.send(held, flags);
    done.catch(nothing); // If the release fails, the end of the session frees the lock.
  }

  /**
   * Releases a lock and resolves when the release is committed. `failure` is the error of an earlier attempt, or null
   * to make the first attempt here. Two errors are retried:
   *
   * - KV_NOT_HELD while a conversion is unsettled. The node may have granted the upgrade before it received the
   *   cancellation, so the token did not match.
   * - KV_AMBIGUOUS, once. The first attempt may have succeeded, so KV_NOT_HELD on the retry counts as success.
   */
  async #releaseWithRetries(
    held: HeldLock,
    flags: number,
    unsettled: Promise<void> | null,
    failure: KeyvalError | null,
  ): Promise<void> {
    let mayBeReleased = false;
    let undone = unsettled;
    let error = failure ?? (await this.#attempt(held, flags));
    while (error !== null) {
      const { code } = error;
      const mayRetry = code === 'KV_AMBIGUOUS' && !mayBeReleased && !this.#dispatcher.closed && this.#isAttached(held);
      if (code === 'KV_NOT_HELD' && undone !== null) {
        await undone;
        undone = null;
      } else if (code === 'KV_NOT_HELD' && mayBeReleased) return;
      else if (mayRetry) mayBeReleased = true;
      else throw error;
      error = await this.#attempt(held, flags);
    }
  }

  /** Sends one release request. Resolves with null on success, or with the error. */
  #attempt(held: HeldLock, flags: number): Promise<KeyvalError | null> {
    return new Promise((resolve) => this.#requests.release(held, null, 0, flags, () => resolve(null), resolve));
  }

  /** Returns true if the session is still attached to the lock's partition as it was when the lock was granted. */
  #isAttached({ partition, attachEpoch, attachOperation }: HeldLock): boolean {
    return this.#dispatcher.session.at(partition).is(attachEpoch, attachOperation);
  }

  /**
   * Records that these partitions have acknowledged the end of the session. Unacknowledged releases there no longer
   * count as failed.
   */
  onSessionClosed(partitions: ReadonlySet<number>): void {
    for (const partition of partitions) this.#closedPartitions.add(partition);
  }

  #onFailed(held: HeldLock, error: KeyvalError): void {
    if (this.#closedPartitions.has(held.partition)) return;
    const [cause, reason] = this.#describeFailure(held, error);
    held.reportFailedRelease(cause, reason, error);
  }

  #describeFailure(held: HeldLock, { code, message }: KeyvalError): [cause: LossCause, reason: string] {
    if (this.#dispatcher.closed)
      return [
        'closed',
        'the client was closed before a node acknowledged the release; the key may stay locked until the lease expires',
      ];
    if (!this.#isAttached(held))
      return [
        'session',
        'the session ended before a node acknowledged the release; the key may have stayed locked until then',
      ];
    if (code === 'KV_NOT_HELD')
      return [
        'broken',
        'an operator broke it before the release, or another client stole it; its node reports that it is no longer held with this token',
      ];
    return [
      'release',
      `the node returned an error (${code}: ${message}); the key may stay locked until the session ends`,
    ];
  }
}
