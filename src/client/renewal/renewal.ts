/**
 * The main thread's side of background lease renewal for one client (L4). It registers the client with the renewal
 * thread when the first lock is granted, sends heartbeats to that thread, and detects when the main thread was blocked
 * for longer than `hangBudgetMs`.
 */
import type { TimerHandle } from '../../base/ports.ts';
import type { KeyvalError } from '../../errors.ts';
import type { LinkOptions } from '../connection/node-link.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { LeaseBoard } from './lease-board.ts';
import { Pulse } from './pulse.ts';
import type { LockBrokenListener, RenewalEnd, RenewalHost } from './work.ts';

/** A hang is detected at most one interval between heartbeats after it has exceeded the budget. */
const TICKS_PER_BUDGET = 20;
const TICK_MS_MIN = 20;
const TICK_MS_MAX = 250;

export interface RenewalParts {
  readonly host: RenewalHost;
  readonly dispatcher: Dispatcher;
  readonly login: LinkOptions;
  readonly endpoints: readonly string[];
  readonly hangBudgetMs: number;
  /** Called when the main thread resumes after being blocked for longer than `hangBudgetMs`. */
  readonly onHang: () => void;
  /** Called when the renewal thread has failed and no longer renews leases. */
  readonly onFailure: (error: KeyvalError) => void;
  readonly onLockBroken: LockBrokenListener;
}

export class Renewal {
  #parts: RenewalParts;
  readonly #pulse: Pulse;
  #timer: TimerHandle | null = null;
  #end: RenewalEnd | null = null;
  #isOver = false;

  constructor(parts: RenewalParts) {
    this.#parts = parts;
    this.#pulse = Pulse.create(parts.host.originMs);
  }

  get hangBudgetMs(): number {
    return this.#parts.hangBudgetMs;
  }

  /** How long the main thread has been blocked, in milliseconds, if that exceeds `hangBudgetMs`; otherwise 0. */
  get hungMs(): number {
    const { stalledMs } = this.#pulse;
    return stalledMs > this.#parts.hangBudgetMs ? stalledMs : 0;
  }

  /**
   * Handles a lock grant: records a main-thread heartbeat, and starts background renewal if it is not running yet.
   * Returns the current monotonic time, which saves the caller a reading of the clock.
   */
  hold(): number {
    const { session, ports } = this.#parts.dispatcher;
    if (session.leaseMs >= session.mainRenewalLeaseMs) return ports.clock.monotonicMs();
    const nowMs = this.#tick();
    if (this.#end !== null || this.#isOver) return nowMs;
    this.#begin();
    return ports.clock.monotonicMs();
  }

  /**
   * Restarts background renewal after the session's lease has been shortened, because the thread would keep using the
   * previous length. The thread gets a new shared lease table, so late replies to earlier renewals update a table that
   * is no longer read.
   */
  onLeaseLowered(hangBudgetMs: number): void {
    this.#parts = { ...this.#parts, hangBudgetMs };
    const endPrevious = this.#end;
    if (endPrevious === null || this.#isOver) return;
    this.#timer?.cancel();
    this.#begin();
    void endPrevious();
  }

  /** Makes the thread stop renewing at `atMs`, so that a blocked main thread cannot evade `maxHoldMs` (L25). */
  renewUntil(atMs: number): void {
    this.#pulse.setLimit(atMs);
  }

  #begin(): void {
    const { host, dispatcher, login, endpoints, hangBudgetMs, onFailure, onLockBroken } = this.#parts;
    const { router, session } = dispatcher;
    const board = LeaseBoard.of(router.partitions, host.originMs);
    session.share(board);
    const { cluster, name, secret, connectTimeoutMs, owner } = login;
    // An advertised address that has never worked may belong to another cluster, so the thread must not start from it.
    const members = router.links.flatMap((link) => link.routes.directEndpoint ?? []);
    const work = {
      endpoints: [...new Set([...members, ...endpoints])],
      clusterId: dispatcher.clusterId,
      // Byte arrays are copied, because posting a view to a worker would clone the entire underlying buffer, including
      // unrelated data.
      login: {
        tls: login.tls ?? null,
        cluster,
        name,
        connectTimeoutMs,
        directRouting: login.directRouting ?? true,
        secret: secret === null ? null : Uint8Array.from(secret),
        user: login.user ?? null,
        owner: Uint8Array.from(owner),
      },
      session: Uint8Array.from(session.id),
      leaseMs: session.leaseMs,
      hangBudgetMs,
      leases: board.cells,
      pulse: this.#pulse.cells,
    };
    const failed = (error: KeyvalError): void => {
      this.#stop();
      onFailure(error);
    };
    this.#end = host.begin(work, failed, (partition, token) => {
      // Notices arrive as a stall ends. The work that they cause must not count towards that stall.
      this.#onResponsive();
      onLockBroken(partition, token);
    });
    this.#tickLater();
  }

  #tickLater(): void {
    if (this.#isOver) return;
    this.#timer = this.#parts.dispatcher.ports.timers.after(this.#tickMs(), () => {
      this.#tickLater();
      this.#onResponsive();
    });
    this.#timer.keepProcess?.(false);
  }

  /** Reports a hang that has just ended, and records a heartbeat. */
  #onResponsive(): void {
    if (this.hungMs > 0) this.#parts.onHang();
    this.#tick();
  }

  #tickMs(): number {
    return Math.min(TICK_MS_MAX, Math.max(TICK_MS_MIN, this.#parts.hangBudgetMs / TICKS_PER_BUDGET));
  }

  #tick(): number {
    const nowMs = this.#parts.dispatcher.ports.clock.monotonicMs();
    this.#pulse.tick(nowMs + this.#tickMs());
    return nowMs;
  }

  #stop(): void {
    this.#isOver = true;
    this.#timer?.cancel();
  }

  async close(): Promise<void> {
    this.#stop();
    await this.#end?.();
  }
}
