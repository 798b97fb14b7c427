/**
 * The state and services shared by all components of one gossip member: its identity, its I/O interfaces, timers that
 * are cancelled when the member stops, and rate-limited logging that remote peers cannot flood.
 */
import type { Random, TimerHandle } from '../../base/ports.ts';
import type { GossipCounts, GossipListener, GossipPorts, GossipSettings } from './ports.ts';

export const TICK_MS = 250;
const WARN_INTERVAL_MS = 60_000;

/** Returns a random 53-bit integer, for use as an incarnation, a writer ID or a nonce. */
export function randomId(random: Random): number {
  return (random.u32() >>> 11) * 2 ** 32 + random.u32();
}

export class GossipContext {
  readonly settings: GossipSettings;
  readonly ports: GossipPorts;
  readonly listener: GossipListener;
  /** This member's incarnation: a random ID that identifies this run of the process. */
  readonly id: number;
  readonly counts: GossipCounts = { datagramsSent: 0, bytesSent: 0, refused: 0, exchanges: 0, suspicions: 0 };
  isStopped = false;
  readonly #timers = new Set<TimerHandle>();
  readonly #sleepers = new Set<() => void>();
  readonly #warnedMs = new Map<string, number>();

  constructor(settings: GossipSettings, ports: GossipPorts, listener: GossipListener) {
    this.settings = settings;
    this.ports = ports;
    this.listener = listener;
    this.id = randomId(ports.random);
  }

  /** The current time on the monotonic clock, in milliseconds. */
  get nowMs(): number {
    return this.ports.clock.monotonicMs();
  }

  randomBelow(count: number): number {
    return this.ports.random.u32() % count;
  }

  /** Returns up to `count` distinct items, chosen at random. */
  sample<T>(items: readonly T[], count: number): T[] {
    if (items.length <= count) return [...items];
    const indexes = new Set<number>();
    while (indexes.size < count) indexes.add(this.randomBelow(items.length));
    return [...indexes].map((at) => items[at] as T);
  }

  /**
   * Calls `run` after `afterMs`, unless the timer is cancelled or the member stops first. Node.js fires timers before
   * it polls sockets, so the call is deferred to the end of the event-loop turn. This prevents a timeout from firing
   * when the reply has already arrived (V8).
   */
  after(afterMs: number, run: () => void): TimerHandle {
    const { timers } = this.ports;
    const due = (): void => {
      if (this.#timers.delete(timer)) run();
    };
    const timer = timers.after(afterMs, () => timers.atTurnEnd(due));
    const cancel = (): void => {
      this.#timers.delete(timer);
      timer.cancel();
    };
    this.#timers.add(timer);
    if (this.isStopped) cancel();
    return { cancel };
  }

  /** Resolves with the result of `work`, or with undefined if `forMs` elapses or the member stops first. */
  withTimeout<T>(forMs: number, work?: Promise<T>): Promise<T | undefined> {
    return new Promise((resolve, reject) => {
      const wake = (result?: T): void => {
        timer.cancel();
        this.#sleepers.delete(wake);
        resolve(result);
      };
      const timer = this.after(forMs, wake);
      this.#sleepers.add(wake);
      work?.then(wake, reject);
      if (this.isStopped) wake();
    });
  }

  sleep(forMs: number): Promise<void> {
    return this.withTimeout(forMs);
  }

  /** Logs a warning, at most once a minute for each distinct `event`. */
  warn(event: string, fields: Record<string, unknown>): void {
    if (this.isStopped || this.nowMs - (this.#warnedMs.get(event) ?? -Infinity) < WARN_INTERVAL_MS) return;
    this.#warnedMs.set(event, this.nowMs);
    this.ports.log.write('warn', event, fields);
  }

  recordRejection(why: string, from: string): void {
    this.counts.refused += 1;
    this.warn(`gossip refused: ${why}`, { from, refused: this.counts.refused });
  }

  stop(): void {
    this.isStopped = true;
    for (const wake of this.#sleepers) wake();
    for (const timer of this.#timers) timer.cancel();
    this.#timers.clear();
  }
}
