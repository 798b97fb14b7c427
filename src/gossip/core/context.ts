/** What all parts of one member share: identity, ports, timers that end with it, and a log that others cannot flood. */
import type { Random, TimerHandle } from '../../base/ports.ts';
import type { GossipCounts, GossipListener, GossipPorts, GossipSettings } from './ports.ts';

export const TICK_MS = 250;
const WARN_AGAIN_MS = 60_000;

/** 53 random bits: incarnations, writers, nonces. */
export function randomId(random: Random): number {
  return (random.u32() >>> 11) * 2 ** 32 + random.u32();
}

export class GossipContext {
  readonly settings: GossipSettings;
  readonly ports: GossipPorts;
  readonly listener: GossipListener;
  /** This member's incarnation. */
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

  /** Monotonic. */
  get nowMs(): number {
    return this.ports.clock.monotonicMs();
  }

  below(count: number): number {
    return this.ports.random.u32() % count;
  }

  /** Up to `count` different items, drawn at random. */
  sample<T>(items: readonly T[], count: number): T[] {
    if (items.length <= count) return [...items];
    const places = new Set<number>();
    while (places.size < count) places.add(this.below(items.length));
    return [...places].map((at) => items[at] as T);
  }

  /** Node.js runs timers before it reads sockets: `run` waits for what has arrived meanwhile (V8). */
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

  /** The result of `work`; undefined when the time is over first, or the member stops. */
  within<T>(forMs: number, work?: Promise<T>): Promise<T | undefined> {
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
    return this.within(forMs);
  }

  /** Each event once a minute at most. */
  warn(event: string, fields: Record<string, unknown>): void {
    if (this.isStopped || this.nowMs - (this.#warnedMs.get(event) ?? -Infinity) < WARN_AGAIN_MS) return;
    this.#warnedMs.set(event, this.nowMs);
    this.ports.log.write('warn', event, fields);
  }

  refuse(why: string, from: string): void {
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
