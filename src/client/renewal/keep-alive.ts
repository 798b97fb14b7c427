/**
 * Renews the client's session from the main thread (L3).
 *
 * A timer checks the leases twelve times per lease. When a third of a lease has elapsed, the client sends each node one
 * renewal (KEEP) that lists the session's partitions on that node, and repeats it at every check until the node
 * replies:
 *
 *      renewal sent │           ▼  ▼  ▼ …                   repeated until a reply arrives
 *      lease        ├──┼──┼──┼──┼──┼──┼──┼──┼──┼──┼──┼──┤   12 checks
 *
 * The reply lists the partitions that were renewed and those that the node does not serve. The session is lost in any
 * partition that is in neither list, unless the primary has changed meanwhile. A session survives a failover, and the
 * client renews it at the new primary immediately.
 */

import type { TimerHandle } from '../../base/ports.ts';
import { CLOS, KEEP, PING } from '../../protocol/opcode.ts';
import { delay } from '../../waiting.ts';
import type { KeepReply } from '../connection/keep-codec.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { NO_PARTITION, requestBody } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { CHECKS_PER_LEASE, isSessionLost, sendSessionRequest } from './keep.ts';

/** The client reconnects to a node that has pending requests and has been silent for one lease plus this time. */
const SILENCE_MS = 5000;
/** The fraction of a lease after which it is due for renewal: one third, minus half the interval between two checks. */
const DUE_FRACTION = 7 / 24;
/** The interval between renewal attempts at a new primary that is not serving yet. */
const URGENT_RETRY_MS = 100;
/**
 * The timeout of the ping that probes a connection after a process pause. It is long enough for a dead connection to be
 * detected and replaced.
 */
const PROBE_MS = 5000;
/** How often the end of a session is repeated, which is enough for a hand-over but does not wait for an outage. */
const CLOSE_RETRIES_MAX = 3;

export class KeepAlive {
  readonly #dispatcher: Dispatcher;
  #timer: TimerHandle | null = null;
  /**
   * The partitions that need an immediate renewal, such as after a failover. Each maps to the connection on which its
   * renewal is in flight, or to null.
   */
  readonly #urgent: Map<number, NodeLink | null> = new Map();
  #urgentTimer: TimerHandle | null = null;
  #isLeaving = false;
  #keepsProcess = false;

  constructor(dispatcher: Dispatcher) {
    const { session, ports } = dispatcher;
    this.#dispatcher = dispatcher;
    const verify = (partition: number): void => {
      if (!this.#urgent.has(partition)) this.renewSoon([partition]);
    };
    session.verify = verify;
    session.pauses.onLongPause(() => this.#onLongPause());
    ports.turn.onEnd(this.#beforeFlush);
    this.#scheduleCheck();
  }

  /**
   * Detects a process pause between a write call and the end of its event-loop turn, while the write can still be held
   * back.
   */
  readonly #beforeFlush = (): void => {
    const { session, ports } = this.#dispatcher;
    if (session.hasWritten) session.pauses.observe(ports.clock);
    session.hasWritten = false;
  };

  /**
   * Recovers from a long process pause: renews the session in every partition, and pings the connections that carry no
   * renewal. If a primary has failed meanwhile, only those other connections can deliver the new routing table.
   */
  #onLongPause(): void {
    if (this.#isLeaving) return;
    const { session, router } = this.#dispatcher;
    this.renewSoon(session.attached());
    const deadlineMs = session.pauses.resumedAtMs + PROBE_MS;
    for (const link of router.links) {
      if (!link.up || link.pending.size > 0) continue;
      const probe = { opcode: PING, body: new Uint8Array(0), partition: NO_PARTITION, link, deadlineMs };
      requestBody(this.#dispatcher, probe).catch(() => undefined);
    }
  }

  #scheduleCheck(): void {
    const { ports, session } = this.#dispatcher;
    this.#timer = ports.timers.after(session.leaseMs / CHECKS_PER_LEASE, () => {
      this.#scheduleCheck();
      this.#checkLeases();
    });
    this.#timer.markPeriodic?.(this.#dispatcher);
    this.#timer.keepProcess?.(this.#keepsProcess);
  }

  /** Restarts the renewal timer after the session's lease has been shortened. */
  reschedule(): void {
    if (this.#isLeaving) return;
    this.#timer?.cancel();
    this.#scheduleCheck();
  }

  /** Sets whether the renewal timer keeps the process alive while the client is idle. */
  keepProcess(keep: boolean): void {
    this.#keepsProcess = keep;
    if (!this.#isLeaving) this.#timer?.keepProcess?.(keep);
  }

  #checkLeases(): void {
    const { router, session, ports } = this.#dispatcher;
    const nowMs = session.pauses.observe(ports.clock);
    const leaseEndMs = session.earliestLeaseEndMs();
    if (leaseEndMs === Number.POSITIVE_INFINITY) return;
    const attached = this.#isDueAt(leaseEndMs, nowMs) ? session.attached() : null;
    for (const link of router.links) {
      if (link.up && link.pending.size > 0 && link.silentMs > session.leaseMs + SILENCE_MS) link.reset();
      if (attached === null) continue;
      const owned = router.ownedBy(link, attached);
      if (owned.some((partition) => this.#isDue(partition, nowMs))) this.#renew(link, owned);
    }
  }

  #isDue(partition: number, nowMs: number): boolean {
    return this.#isDueAt(this.#dispatcher.session.at(partition).leaseUntilMs, nowMs);
  }

  #isDueAt(leaseEndMs: number, nowMs: number): boolean {
    return leaseEndMs - nowMs <= this.#dispatcher.session.leaseMs * (1 - DUE_FRACTION);
  }

  /**
   * Handles a new attachment of the session to a partition. If attaching took so long that the lease is already due, a
   * renewal is sent ahead of the requests that were waiting for the attachment.
   */
  attached(partition: number): void {
    const { router, session, ports } = this.#dispatcher;
    const link = router.linkOf(partition);
    if (link === null || this.#isLeaving || !session.at(partition).attached) return;
    if (this.#isDue(partition, ports.clock.monotonicMs())) this.#renew(link, [partition]);
  }

  /**
   * Renews the session in these partitions immediately, because their primary is new or has not received a renewal
   * recently.
   */
  renewSoon(partitions: readonly number[]): void {
    if (this.#isLeaving) return;
    const attached = new Set(this.#dispatcher.session.attached());
    for (const partition of partitions) if (attached.has(partition)) this.#urgent.set(partition, null);
    this.#renewUrgent();
  }

  #renewUrgent(): void {
    const { router, session, ports } = this.#dispatcher;
    this.#urgentTimer?.cancel();
    this.#urgentTimer = null;
    const unsent = new Map<NodeLink, number[]>();
    for (const [partition, lastLink] of this.#urgent) {
      const link = router.linkOf(partition);
      if (!session.at(partition).attached) this.#urgent.delete(partition);
      else if (link?.up && link !== lastLink) unsent.set(link, [...(unsent.get(link) ?? []), partition]);
    }
    for (const [link, partitions] of unsent) {
      for (const partition of partitions) this.#urgent.set(partition, link);
      this.#renew(link, partitions);
    }
    if (this.#urgent.size === 0 || this.#isLeaving) return;
    this.#urgentTimer = ports.timers.after(URGENT_RETRY_MS, () => this.#renewUrgent());
    this.#urgentTimer.keepProcess?.(false);
  }

  #renew(link: NodeLink, partitions: readonly number[]): void {
    if (partitions.length === 0 || !link.up) return;
    const { session, ports } = this.#dispatcher;
    const sentAtMs = session.pauses.observe(ports.clock);
    const requested = partitions.map((partition) => ({
      partition,
      epoch: session.at(partition).epoch,
      operation: session.at(partition).operation,
    }));
    const request = { opcode: KEEP, link, partitions, timeoutMs: session.leaseMs };
    sendSessionRequest(this.#dispatcher, request, (keepReply) => {
      const nowMs = session.pauses.observe(ports.clock);
      for (const { partition, epoch, operation } of requested) {
        const attachment = session.at(partition);
        if (!attachment.is(epoch, operation)) continue;
        if (keepReply?.renewed.has(partition) === true) {
          attachment.renewed(sentAtMs + session.leaseMs);
          if (this.#urgent.get(partition) === link) this.#urgent.delete(partition);
          session.confirm(partition, sentAtMs, nowMs);
        } else if (keepReply === null || !isSessionLost(this.#dispatcher, partition, link, keepReply))
          this.#markForRetry(partition, link);
        else this.#dispatcher.attachmentLost(partition, `the session no longer exists on ${link.endpoint}`);
      }
    });
  }

  #markForRetry(partition: number, link: NodeLink): void {
    if (this.#urgent.get(partition) === link) this.#urgent.set(partition, null);
  }

  /**
   * Ends the session in every partition, which releases its locks and cancels its lock waits. Resolves when the nodes
   * have acknowledged that, or after `timeoutMs`. For each reply, `left` is called with the partitions that the node
   * confirmed.
   */
  async leave(timeoutMs: number, left: (partitions: ReadonlySet<number>) => void): Promise<void> {
    this.#isLeaving = true;
    this.#timer?.cancel();
    this.#urgentTimer?.cancel();
    const { router, session, ports } = this.#dispatcher;
    ports.turn.removeHook(this.#beforeFlush);
    // Check for a process pause now. Detecting it later would hold back queued writes, and the end-of-session message
    // would overtake them.
    session.pauses.observe(ports.clock);
    session.trustAll();
    session.discardTickets();
    const untilMs = ports.clock.monotonicMs() + timeoutMs;
    const close = async (attached: readonly number[], link: NodeLink, retries: number): Promise<void> => {
      const partitions = router.ownedBy(link, attached);
      if (partitions.length === 0 || !link.up) return;
      const request = { opcode: CLOS, link, partitions, timeoutMs: untilMs - ports.clock.monotonicMs() };
      const reply = await new Promise<KeepReply | null>((end) => sendSessionRequest(this.#dispatcher, request, end));
      if (reply === null) return;
      left(reply.renewed);
      const open = partitions.filter((partition) => !reply.renewed.has(partition));
      if (open.length === 0 || retries === 0 || ports.clock.monotonicMs() + URGENT_RETRY_MS > untilMs) return;
      await delay(ports.timers, URGENT_RETRY_MS);
      await Promise.all(router.links.map((next) => close(open, next, retries - 1)));
    };
    const attached = session.attached(true);
    await Promise.all(router.links.map((link) => close(attached, link, CLOSE_RETRIES_MAX)));
  }
}
