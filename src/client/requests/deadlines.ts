/**
 * Periodically fails requests whose deadline has passed, whether they are in flight or still waiting to be sent. Time
 * during which the process was paused does not count. It also ends the requests that fail fast in an outage.
 */

import type { TimerHandle } from '../../base/ports.ts';
import { hasReason, KeyvalError } from '../../errors.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { OUTAGE_MS } from './availability.ts';
import type { RequestParts } from './dispatcher.ts';
import type { Operation } from './operation.ts';
import { SWEEP_MS } from './pause-detector.ts';

/**
 * How long a read that any replica can serve waits for the first node before it is sent to another. Each attempt waits
 * this much longer than the previous one, because all nodes may be far away.
 */
const REPLICA_TIMEOUT_MS = 300;

export class Deadlines {
  readonly #parts: RequestParts;
  /** The timer callback. It is allocated only once because `watch` is called for every request. */
  readonly #onTimer: () => void;
  #timer: TimerHandle | null = null;
  #stopped = false;
  /** False while the timer lets the process exit, because only overdue background requests remain. */
  #keepsProcess = true;
  /** The total time for which the process had been paused as of the previous deadline check. */
  #pausedMs = 0;

  constructor(parts: RequestParts) {
    this.#parts = parts;
    // Node.js runs timers before it reads sockets. The check is deferred to the end of the event-loop turn, so that
    // replies that have already arrived are processed first.
    const onTimer = (): void => {
      const nowMs = parts.session.pauses.observe(parts.clock);
      if (this.#needsSweep(nowMs)) return parts.timers.atTurnEnd(() => this.#sweep(nowMs));
      this.#timer = null;
      if (parts.endings.active > 0) this.watch();
    };
    this.#onTimer = onTimer;
  }

  /**
   * Returns false if a sweep would find nothing to do: every request is in flight on a responsive connection and has
   * time left, the process has not been paused, and every link leads to a member.
   */
  #needsSweep(nowMs: number): boolean {
    const { waiting, session, links, router } = this.#parts;
    const members = router.links;
    if (waiting.size > 0 || session.pauses.pausedMs !== this.#pausedMs || links.size !== members.length) return true;
    for (let index = 0; index < members.length; index += 1) {
      const link = members[index] as NodeLink;
      if (link.pending.mayBeDue(nowMs) || link.isStalled(nowMs)) return true;
    }
    return false;
  }

  /** Starts the periodic deadline check unless it is running. The check repeats as long as any request is active. */
  watch(): void {
    if (this.#timer === null && !this.#stopped) {
      this.#timer = this.#parts.timers.after(SWEEP_MS, this.#onTimer);
      this.#timer.markPeriodic?.();
    }
    if (!this.#keepsProcess) this.#keepProcess(true);
  }

  #keepProcess(keep: boolean): void {
    this.#keepsProcess = keep;
    this.#timer?.keepProcess?.(keep);
  }

  /** Returns true if a request that is retried without a deadline no longer keeps the process alive. */
  #isOverdueBackground(operation: Operation, now: number): boolean {
    if (operation.deadlineMs !== Number.POSITIVE_INFINITY || operation.row.keepsProcess === 'always') return false;
    operation.keepsProcessUntilMs ??=
      now + Math.min(this.#parts.session.leaseMs, this.#parts.options.timeoutMs ?? Infinity);
    return now >= operation.keepsProcessUntilMs;
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  #extendAfterPause(): void {
    const { session, links, waiting } = this.#parts;
    const { pauses } = session;
    if (pauses.pausedMs === this.#pausedMs) return;
    this.#pausedMs = pauses.pausedMs;
    for (const operation of waiting.all()) pauses.extendDeadlines(operation);
    for (const link of links) for (const operation of link.pending) pauses.extendDeadlines(operation);
  }

  #sweep(now: number): void {
    this.#timer = null;
    if (this.#stopped) return;
    const { links, waiting, endings, order } = this.#parts;
    this.#extendAfterPause();
    for (const operation of waiting.all()) order.review(operation);
    for (const operation of waiting.all()) {
      this.#queryMissingPrimary(operation);
      if (operation.deadlineMs <= now) this.#expire(operation);
    }
    for (const link of links) {
      for (const operation of link.pending.due(now)) {
        // An earlier timeout in this loop has ended the request.
        if (link.pending.get(operation.messageId) !== operation) continue;
        if (operation.deadlineMs <= now) this.#expireSent(link, operation);
        else if (
          operation.chosenReplica !== null &&
          operation.sentAtMs + operation.attempts * REPLICA_TIMEOUT_MS <= now
        )
          this.#retryOnOtherReplica(link, operation);
      }
    }
    this.#parts.swept();
    if (endings.active === 0) return;
    this.watch();
    const overdue = waiting.all().filter((operation) => this.#isOverdueBackground(operation, now));
    if (overdue.length === endings.active) this.#keepProcess(false);
  }

  #retryOnOtherReplica(link: NodeLink, operation: Operation): void {
    if (!this.#parts.links.anyUp(link)) return;
    link.staleReadMs = Number.POSITIVE_INFINITY;
    link.pending.remove(operation);
    this.#parts.retryOnOtherNode(operation);
  }

  /**
   * Fails a request that an outage blocks, without sending it. It waits for the end of the event-loop turn, because a
   * caller that retries immediately would otherwise keep the client from reconnecting.
   */
  failSoon(operation: Operation): void {
    this.#parts.waiting.add(operation);
    this.#parts.timers.atTurnEnd(() => {
      this.#failIfBlocked(operation);
      // The outage may have ended in this turn.
      this.#parts.waiting.wake([operation]);
    });
  }

  /** Fails all requests that fail fast and are blocked by an outage, whether or not they have been sent. */
  failBlocked(): void {
    const { links, waiting } = this.#parts;
    for (const operation of waiting.all()) this.#failIfBlocked(operation);
    for (const link of links) for (const operation of [...link.pending]) this.#failIfBlocked(operation, link);
  }

  #failIfBlocked(operation: Operation, sentOn: NodeLink | null = null): void {
    const { availability, endings } = this.#parts;
    if (!operation.failsFast || operation.done || !availability.isBlocked(operation)) return;
    operation.cancelRetry();
    sentOn?.pending.remove(operation);
    this.#queryMissingPrimary(operation);
    if (sentOn !== null && operation.row.mutates) operation.unknown = true;
    const error = this.#unreachable(operation) ?? this.#notServing(operation);
    if (operation.unknown) endings.rejectUnknown(operation, error.message);
    else endings.reject(operation, error);
  }

  #expire(operation: Operation): void {
    operation.cancelRetry();
    const { endings, links } = this.#parts;
    if (operation.unknown) return endings.rejectUnknown(operation, 'no reply arrived before the deadline');
    const { lastError } = operation;
    // Report that the partition has no primary, or that all nodes are down, instead of the error from the last node.
    const isOutdated =
      (lastError?.code === 'KV_MOVED' && this.#isWithoutPrimary(operation)) ||
      (lastError?.code === 'KV_UNREACHABLE' && !links.anyUp());
    endings.reject(
      operation,
      lastError === null || isOutdated ? (this.#unreachable(operation) ?? this.#unsent(operation)) : lastError,
    );
  }

  #queryMissingPrimary(operation: Operation): void {
    const { missingPrimaries, router, clock } = this.#parts;
    if (this.#isWithoutPrimary(operation)) missingPrimaries.query(operation, router.links, clock.monotonicMs());
  }

  #isWithoutPrimary({ partition, link }: Operation): boolean {
    const { router } = this.#parts;
    return link === null && router.known && partition >= 0 && router.linkOf(partition) === null;
  }

  /** Returns the reason why no node can receive a request, or null if its node is connected and responds. */
  #unreachable(operation: Operation): KeyvalError | null {
    const { router, links } = this.#parts;
    const { partition } = operation;
    const hasPartition = router.known && partition >= 0;
    const link = operation.link ?? (hasPartition ? router.linkOf(partition) : null);
    if (operation.link === null && [...links].every((one) => !one.up || one.isSilent)) {
      // A rejected login is more useful to report than the nodes that are down.
      const rejected = [...links].find(({ lastError }) => lastError?.retryable === false);
      return rejected?.lastError ?? links.unreachableError();
    }
    if (this.#isWithoutPrimary(operation))
      return new KeyvalError('KV_NO_QUORUM', this.#parts.missingPrimaries.reasonFor(partition));
    if (link === null || (link.up && !link.isSilent)) return null;
    return link.lastError ?? new KeyvalError('KV_UNREACHABLE', `${link.endpoint} is not responding`);
  }

  #notServing({ partition }: Operation): KeyvalError {
    const text = `partition ${partition} has not served requests for more than ${OUTAGE_MS} ms; 'keyval status' shows why`;
    return new KeyvalError('KV_NO_QUORUM', text);
  }

  /** Returns the reason why a request has timed out before it was sent to a node that responds. */
  #unsent(operation: Operation): KeyvalError {
    const { router, session, order } = this.#parts;
    const { partition } = operation;
    const link = router.known && partition >= 0 ? router.linkOf(partition) : null;
    if (link !== null && session.at(partition).attaching) {
      const text = `the cluster did not respond in time, so the request was not sent; ${link.endpoint} may reach too few replicas of partition ${partition}; check 'keyval cluster status'`;
      return new KeyvalError('KV_NO_QUORUM', text);
    }
    if (link !== null && session.at(partition).isVerifying) {
      const text = `the cluster did not respond in time, so the request was not sent; ${link.endpoint} did not renew this client's lease in partition ${partition}; check 'keyval cluster status'`;
      return new KeyvalError('KV_NO_QUORUM', text);
    }
    const why = order.isBlocked(operation)
      ? ", because it waited for this client's earlier operations on the key; send fewer of them at a time or raise timeoutMs"
      : '';
    return new KeyvalError('KV_DEADLINE', `the deadline passed before the request was sent${why}`);
  }

  #expireSent(link: NodeLink, operation: Operation): void {
    link.pending.remove(operation);
    const why = `${link.endpoint} did not reply before the deadline`;
    const { endings } = this.#parts;
    if (operation.row.mutates) return endings.rejectUnknown(operation, why);
    const { lastError } = operation;
    // A stalled store has the same error whether or not a retry happens to be in flight.
    if (lastError !== null && hasReason(lastError, 'store-stall')) return endings.reject(operation, lastError);
    const before = lastError === null ? '' : `; previous error: ${lastError.code}, ${lastError.message}`;
    endings.reject(operation, new KeyvalError('KV_DEADLINE', `${why}${before}`, { cause: lastError }));
  }
}
