/**
 * Schedules a node's periodic tick, which sends the heartbeats and runs all other periodic work. The gossip protocol
 * has its own timer.
 *
 * An idle node spends most of its CPU time on waking up and on socket calls. A node therefore ticks when the Raft
 * leader's heartbeat arrives, so that its reply and its own heartbeat share one wake-up and one socket write. Without
 * these heartbeats, it ticks on a timer.
 */
import type { Clock, TimerHandle, Timers } from '../base/ports.ts';
import { HEARTBEAT_MS } from './peers/peer.ts';

/** The extra time that a tick waits for the leader's heartbeat, as long as those heartbeats keep arriving. */
const LEADER_WAIT_MS = 10;
/** The leader's heartbeat does not trigger a tick if the previous tick is more recent than this. */
const INTERVAL_MS_MIN = HEARTBEAT_MS / 2;

export class Ticker {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #onTick: () => void;
  #timer: TimerHandle | null = null;
  #tickedMs = 0;
  /** True if a heartbeat of the leader has arrived since the previous tick. */
  #hasLeader = false;

  constructor(clock: Clock, timers: Timers, onTick: () => void) {
    this.#clock = clock;
    this.#timers = timers;
    this.#onTick = onTick;
  }

  /** Schedules the first tick. */
  start(): void {
    this.#tickedMs = this.#clock.monotonicMs();
    this.#timer = this.#timers.after(HEARTBEAT_MS + (this.#hasLeader ? LEADER_WAIT_MS : 0), this.#tick);
    this.#timer.markPeriodic?.(this);
    this.#hasLeader = false;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  /** Ticks after the current event, so that the frames that arrived with the heartbeat are handled first. */
  onLeaderHeartbeat(): void {
    this.#hasLeader = true;
    this.#timers.soon(this.#tickEarly);
  }

  readonly #tickEarly = (): void => {
    if (this.#timer === null || this.#clock.monotonicMs() - this.#tickedMs < INTERVAL_MS_MIN) return;
    this.#timer.cancel();
    this.#tick();
  };

  readonly #tick = (): void => {
    this.start();
    this.#onTick();
    const nowMs = this.#clock.monotonicMs();
    if (this.#timer === null || nowMs - this.#tickedMs < INTERVAL_MS_MIN) return;
    // After a slow tick, the next one would be due almost immediately, and the node would never read its sockets.
    this.#timer.cancel();
    this.#tickedMs = nowMs;
    this.#timer = this.#timers.after(INTERVAL_MS_MIN, this.#tick);
  };
}
