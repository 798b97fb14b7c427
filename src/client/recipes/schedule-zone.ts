/** Converts the local times of a cron expression to Unix times, across changes of daylight saving time. */
import { type NextLocal, readOffsetMs } from './schedule-cron.ts';

/** A change of a zone's offset from UTC. For a constant offset, `atMs` is -Infinity. */
interface Transition {
  readonly atMs: number;
  readonly oldOffsetMs: number;
  readonly newOffsetMs: number;
}

const DAY_MS = 86_400_000;
const CACHED_DAYS_MAX = 512;
/** Ends the search for an expression that matches only skipped times. A date has each weekday within 40 years. */
const GAPS_MAX = 40;

/** @internal */
export class TimeZone {
  readonly #name: string;
  /** Reading an offset costs more than evaluating an expression, so the results are cached by day. */
  readonly #transitions: Map<number, Transition> = new Map();

  constructor(name: string) {
    this.#name = name;
  }

  /**
   * Returns the next instant at which the clock reaches or passes a matching time for the first time. A skipped time
   * is therefore due at the end of the gap, and a repeated time only once.
   */
  nextFixedTime(nextLocal: NextLocal, afterMs: number): number {
    const near = this.#findTransition(afterMs);
    const reachedMs =
      afterMs < near.atMs
        ? afterMs + near.oldOffsetMs
        : Math.max(afterMs + near.newOffsetMs, near.atMs - 1 + near.oldOffsetMs);
    const localMs = nextLocal(reachedMs);
    if (localMs === Infinity) return Infinity;
    const { atMs, oldOffsetMs, newOffsetMs } = this.#findTransition(localMs);
    return localMs - oldOffsetMs < atMs ? localMs - oldOffsetMs : Math.max(localMs - newOffsetMs, atMs);
  }

  /** Returns the next instant at which the clock shows a matching time, even if it has shown that time before. */
  nextMatch(nextLocal: NextLocal, afterMs: number): number {
    let near = this.#findTransition(afterMs);
    if (afterMs < near.atMs) {
      const timeMs = nextLocal(afterMs + near.oldOffsetMs) - near.oldOffsetMs;
      if (timeMs < near.atMs) return timeMs;
    }
    for (let gaps = 0; gaps < GAPS_MAX; gaps++) {
      const fromMs = Math.max(afterMs, near.atMs - 1);
      const localMs = nextLocal(fromMs + near.newOffsetMs);
      if (localMs === Infinity) break;
      near = this.#findTransition(localMs);
      const [oldTimeMs, newTimeMs] = [localMs - near.oldOffsetMs, localMs - near.newOffsetMs];
      if (oldTimeMs > fromMs && oldTimeMs < near.atMs) return oldTimeMs;
      if (newTimeMs >= near.atMs) return newTimeMs;
    }
    return Infinity;
  }

  /** Returns the offsets within a day of a Unix or local time. No zone changes its offset twice in three days. */
  #findTransition(timeMs: number): Transition {
    const day = Math.floor(timeMs / DAY_MS);
    const cached = this.#transitions.get(day);
    if (cached !== undefined) return cached;
    let [lowMs, atMs] = [(day - 1) * DAY_MS, (day + 2) * DAY_MS];
    const [oldOffsetMs, newOffsetMs] = [readOffsetMs(this.#name, lowMs), readOffsetMs(this.#name, atMs)];
    if (oldOffsetMs === newOffsetMs) atMs = -Infinity;
    while (atMs - lowMs > 1) {
      const middleMs = Math.floor((lowMs + atMs) / 2);
      if (readOffsetMs(this.#name, middleMs) === oldOffsetMs) lowMs = middleMs;
      else atMs = middleMs;
    }
    const transition = { atMs, oldOffsetMs, newOffsetMs };
    if (this.#transitions.size === CACHED_DAYS_MAX) this.#transitions.clear();
    this.#transitions.set(day, transition);
    return transition;
  }
}
