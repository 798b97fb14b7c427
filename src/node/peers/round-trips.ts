/**
 * Measures the link to one incarnation of a peer from its heartbeats (H27): the round-trip time, and the recent stalls,
 * lapses of the read lease and outages. Delays that the work of either node explains are not faults of the link.
 */
import { HISTORY_STEP_MS } from '../../cluster/blame.ts';
import { FLAPPING_FAILURES, FLAPPING_MS } from '../../cluster/electorate.ts';

/** The number of round trips that are retained, which covers about a second. */
const SAMPLES = 11;
/** Stalls and lapses count only after this many samples, because a new process loads code and starts threads. */
const WARM_UP_SAMPLES = 30;
/** A round trip is a stall if it exceeds `STALL_FACTOR` times the typical one by this much. */
const STALL_MS = 70;
const STALL_FACTOR = 3;
/** Round trips vary by this much on any link. */
const JITTER_MS = 20;
/** A node that works for this long between two ticks has a backlog, which can explain any delay. */
const SATURATED_MS = 85;
/** A flapping link is reported for this long after an outage, so that the report can reach the commander. */
const FLAP_REPORT_MS = 2500;

/** Records in which of the last 32 steps of `HISTORY_STEP_MS` an event happened. */
class History {
  #bits = 0;
  #atMs: number = Number.NEGATIVE_INFINITY;

  /** Records an event that lasted for `tookMs`, unless it overlaps the previous one and so may have the same cause. */
  add(tookMs: number, nowMs: number): void {
    if (nowMs - tookMs < this.#atMs) return;
    this.#bits = this.bitsAt(nowMs) | 1;
    this.#atMs = nowMs;
  }

  /** Returns one bit for each step. The lowest bit is the current step. */
  bitsAt(nowMs: number): number {
    const age = Math.floor(nowMs / HISTORY_STEP_MS) - Math.floor(this.#atMs / HISTORY_STEP_MS);
    return age < 32 ? this.#bits << age : 0;
  }
}

export class RoundTrips {
  /** The median of the recent round trips, or 0 if there are none. */
  typicalMs = 0;
  /** The shortest of the recent round trips, or 0 if there are too few or the peer had a backlog. */
  floorMs = 0;
  /** The shorter of the last two round trips, which follows a lasting change sooner than the median. */
  currentMs = 0;
  /** The round trip of the latest stall. */
  stallMs = 0;
  /** The monotonic time of the latest sample. */
  sampledAtMs: number = Number.NEGATIVE_INFINITY;
  readonly stalls: History = new History();
  readonly lapses: History = new History();
  readonly #samples: Float64Array = new Float64Array(SAMPLES);
  readonly #sorted: Float64Array = new Float64Array(SAMPLES);
  #count = 0;
  /**
   * `typicalMs` at the last tick. The heartbeats that a long stall has delayed arrive together and raise the median.
   */
  #earlierTypicalMs = 0;
  /** The number of samples since the peer last had a backlog. */
  #unsaturatedCount = 0;
  // The longest round trip and the peer's longest work since the last tick, and whether the lease lapsed in that time.
  #worstMs = 0;
  #peerBusyMs = 0;
  #hasLapsed = false;
  /** The peer's clock minus the local one, in microseconds, for its slowest heartbeat since the last probe. */
  #offset: number = Number.POSITIVE_INFINITY;
  #outagesMs: readonly number[] = [];
  #flapsUntilMs: number = Number.NEGATIVE_INFINITY;

  /** Handles a heartbeat of the peer. `sent`, `probe` and `busyMs` are its fields (protocol/peer-codec.ts). */
  onHeartbeat(sent: number, probe: number, busyMs: number, nowMs: number): void {
    this.#offset = Math.min(this.#offset, sent - nowMs * 1000);
    this.#peerBusyMs = Math.max(this.#peerBusyMs, busyMs);
    if (probe === 0) return;
    const tookMs = Math.max(0, nowMs - probe / 1000);
    if (this.#count === 0) this.#samples.fill(tookMs);
    this.currentMs = Math.min(tookMs, this.#samples[this.#count % SAMPLES] as number);
    this.#count += 1;
    this.#samples[this.#count % SAMPLES] = tookMs;
    this.#unsaturatedCount = busyMs < SATURATED_MS ? this.#unsaturatedCount + 1 : 0;
    this.#sorted.set(this.#samples);
    this.#sorted.sort();
    this.typicalMs = this.#sorted[SAMPLES >> 1] as number;
    this.floorMs = this.#unsaturatedCount < SAMPLES ? 0 : (this.#sorted[0] as number);
    this.#worstMs = Math.max(this.#worstMs, tookMs);
    this.sampledAtMs = nowMs;
  }

  /** Returns the `probe` field for a heartbeat to the peer. */
  takeProbe(nowMs: number): number {
    const probe = this.#offset + nowMs * 1000;
    this.#offset = Number.POSITIVE_INFINITY;
    return probe < 2 ** 48 ? Math.max(0, Math.floor(probe)) : 0;
  }

  /** True if the warm-up is over and the latest round trip is close to the typical one. */
  get isSettled(): boolean {
    const changeMs = Math.abs((this.#samples[this.#count % SAMPLES] as number) - this.typicalMs);
    return this.#count > WARM_UP_SAMPLES && changeMs < JITTER_MS + this.typicalMs / 2;
  }

  /** Discards the measurements that would be misleading after a time without heartbeats. */
  suspend(): void {
    this.#offset = Number.POSITIVE_INFINITY;
    this.floorMs = 0;
  }

  /** Records that a grant of the peer arrived after the previous lease had expired. */
  onLapse(): void {
    this.#hasLapsed = true;
  }

  /**
   * Evaluates the time since the last tick.
   * @param ownDelayMs how long this node has recently worked or been paused between two ticks
   * @param bestMs the typical round trip of this node's best link
   */
  tick(ownDelayMs: number, bestMs: number, nowMs: number): void {
    if (this.#count > WARM_UP_SAMPLES && Math.max(ownDelayMs, this.#peerBusyMs) < SATURATED_MS) {
      const explainedMs = 1.5 * (ownDelayMs + this.#peerBusyMs);
      if (this.#worstMs > STALL_FACTOR * this.#earlierTypicalMs + Math.max(STALL_MS, explainedMs)) {
        this.stalls.add(this.#worstMs, nowMs);
        this.stallMs = this.#worstMs;
      }
      // If all links are long, TCP's congestion window makes the leases lapse on those that carry the load.
      if (this.#hasLapsed && this.#worstMs > STALL_FACTOR * bestMs) this.lapses.add(this.#worstMs, nowMs);
    }
    this.#earlierTypicalMs = this.typicalMs;
    this.#worstMs = 0;
    this.#peerBusyMs = 0;
    this.#hasLapsed = false;
  }

  /** Records whether the peer has missed its heartbeats for long enough to count as down. */
  observeSilence(isSilent: boolean, nowMs: number): void {
    // An outage lasts until the next sample, because a new connection on a slow link starts with another silence.
    if (isSilent && this.sampledAtMs > (this.#outagesMs.at(-1) ?? Number.NEGATIVE_INFINITY))
      this.#outagesMs = [...this.#outagesMs.filter((atMs) => nowMs - atMs < FLAPPING_MS), nowMs];
    if (isSilent && this.#outagesMs.length >= FLAPPING_FAILURES) this.#flapsUntilMs = nowMs + FLAP_REPORT_MS;
  }

  /** Returns true during and shortly after an outage, from the third one within five minutes on. */
  isFlapping(nowMs: number): boolean {
    return nowMs < this.#flapsUntilMs;
  }
}
