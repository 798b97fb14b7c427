/** Converts the local times of a cron expression to Unix times, across changes of daylight saving time. */
import { type NextLocal, readOffsetMs } from './schedule-cron.ts';
import { memoize } from './schedule-memo.ts';

/** A change of a zone's offset from UTC. For a constant offset, `atMs` is -Infinity. */
interface Transition {
  readonly atMs: number;
  readonly oldOffsetMs: number;
  readonly newOffsetMs: number;
}

const DAY_MS = 86_400_000;
const CACHED_DAYS_MAX = 512;
/**
 * How many daylight saving gaps a search may skip, so that it ends for an expression that matches only skipped times. A
 * date falls on each weekday within 40 years.
 */
const GAPS_MAX = 40;

/** @internal */
export class TimeZone {
  /** Returns the transition near a day. It is cached, because reading an offset costs more than evaluating cron. */
  readonly #transitionOfDay: (day: number) => Transition;
  readonly name: string;

  constructor(name: string) {
    this.name = name;
    this.#transitionOfDay = memoize(CACHED_DAYS_MAX, (day: number) => readTransition(name, day));
  }

  /**
   * Returns the next instant at which the clock reaches or passes a matching time for the first time. A skipped time
   * is therefore due at the end of the gap, and a repeated time only once.
   */
  nextFixedTime(nextLocal: NextLocal, afterMs: number): number {
    const localMs = nextLocal(this.toLocal(afterMs));
    return localMs === Infinity ? Infinity : this.toInstant(localMs);
  }

  /** Returns the latest local time that the clock has shown up to `timeMs`. */
  toLocal(timeMs: number): number {
    const { atMs, oldOffsetMs, newOffsetMs } = this.#findTransition(timeMs);
    return timeMs < atMs ? timeMs + oldOffsetMs : Math.max(timeMs + newOffsetMs, atMs - 1 + oldOffsetMs);
  }

  /** Returns the first instant at which the clock reaches or passes `localMs`. */
  toInstant(localMs: number): number {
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

  /** Returns the offsets within a day of a Unix or local time. */
  #findTransition(timeMs: number): Transition {
    return this.#transitionOfDay(Math.floor(timeMs / DAY_MS));
  }
}

/** Searches a day and its two neighbours by bisection. No zone changes its offset twice in three days. */
function readTransition(name: string, day: number): Transition {
  let [lowMs, atMs] = [(day - 1) * DAY_MS, (day + 2) * DAY_MS];
  const [oldOffsetMs, newOffsetMs] = [readOffsetMs(name, lowMs), readOffsetMs(name, atMs)];
  if (oldOffsetMs === newOffsetMs) atMs = -Infinity;
  while (atMs - lowMs > 1) {
    const middleMs = Math.floor((lowMs + atMs) / 2);
    if (readOffsetMs(name, middleMs) === oldOffsetMs) lowMs = middleMs;
    else atMs = middleMs;
  }
  return { atMs, oldOffsetMs, newOffsetMs };
}
