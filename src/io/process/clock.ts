/** The real clocks, timers and end of turn. */
import { performance } from 'node:perf_hooks';
import type { Clock, TimerHandle, Timers } from '../../base/ports.ts';

export const systemClock: Clock = {
  monotonicMs: () => performance.now(),
  unixMs: () => Date.now(),
};

const NANOSECONDS_PER_MS = 1e6;
const READINGS = 8;

/**
 * The monotonic clock counts from the start of its thread. This much later than one that all threads share: what is added
 * to a time of this thread's to tell it to another one. Of several readings the closest counts.
 */
export function threadOriginMs(): number {
  let closestMs = Number.POSITIVE_INFINITY;
  let originMs = 0;
  for (let reading = 0; reading < READINGS; reading += 1) {
    const beforeMs = Number(process.hrtime.bigint()) / NANOSECONDS_PER_MS;
    const nowMs = performance.now();
    const passedMs = Number(process.hrtime.bigint()) / NANOSECONDS_PER_MS - beforeMs;
    if (passedMs >= closestMs) continue;
    closestMs = passedMs;
    originMs = beforeMs - nowMs;
  }
  return originMs;
}

/** Longer ones run at once in Node.js. */
const TIMER_MS_MAX = 2 ** 31 - 1;

/** A timer of any length, endless ones included: as long as one may be, again and again. */
function longTimer(afterMs: number, run: () => void): TimerHandle {
  const endsMs = performance.now() + afterMs;
  let timer = setTimeout(again, TIMER_MS_MAX);
  let keepsProcess = true;
  return {
    cancel: () => clearTimeout(timer),
    keepProcess: (keep) => {
      keepsProcess = keep;
      refer(timer, keep);
    },
  };

  function again(): void {
    const leftMs = endsMs - performance.now();
    if (leftMs <= 0) return run();
    timer = setTimeout(again, Math.min(leftMs, TIMER_MS_MAX));
    refer(timer, keepsProcess);
  }
}

function refer(timer: NodeJS.Timeout, keep: boolean): void {
  if (keep) timer.ref();
  else timer.unref();
}

export const systemTimers: Timers = {
  after(afterMs: number, run: () => void): TimerHandle {
    if (afterMs > TIMER_MS_MAX) return longTimer(afterMs, run);
    const timer = setTimeout(run, Math.max(0, afterMs));
    return { cancel: () => clearTimeout(timer), keepProcess: (keep) => refer(timer, keep) };
  },
  // Behind everything that the present callback has set going, promises included.
  soon(run: () => void): void {
    process.nextTick(run);
  },
  // The check phase follows the poll phase: everything that was readable in this turn has been handled.
  atTurnEnd(run: () => void): void {
    setImmediate(run);
  },
};
