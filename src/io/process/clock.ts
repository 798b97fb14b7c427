/** Implements the `Clock` and `Timers` interfaces with the real clocks and timers of Node.js. */
import { performance } from 'node:perf_hooks';
import type { Clock, TimerHandle, Timers } from '../../base/ports.ts';

export const systemClock: Clock = {
  monotonicMs: () => performance.now(),
  unixMs: () => Date.now(),
};

const NANOSECONDS_PER_MS = 1e6;
const READINGS = 8;

/**
 * Returns the offset, in milliseconds, from this thread's `performance.now()` to the process-wide `hrtime` clock. Add
 * it to a timestamp before passing the timestamp to another thread. The most precise of several samples is used.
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

/** The longest delay that `setTimeout` supports. Node.js fires a timer with a longer delay immediately. */
const TIMER_MS_MAX = 2 ** 31 - 1;

/** Creates a timer with a delay beyond the `setTimeout` limit, even Infinity, by chaining several timeouts. */
function longTimer(afterMs: number, run: () => void): TimerHandle {
  const endsMs = performance.now() + afterMs;
  let timer = setTimeout(again, TIMER_MS_MAX);
  let keepsProcess = true;
  return {
    cancel: () => clearTimeout(timer),
    keepProcess: (keep) => {
      keepsProcess = keep;
      setRef(timer, keep);
    },
  };

  function again(): void {
    const leftMs = endsMs - performance.now();
    if (leftMs <= 0) return run();
    timer = setTimeout(again, Math.min(leftMs, TIMER_MS_MAX));
    setRef(timer, keepsProcess);
  }
}

function setRef(timer: NodeJS.Timeout, keep: boolean): void {
  if (keep) timer.ref();
  else timer.unref();
}

export const systemTimers: Timers = {
  after(afterMs: number, run: () => void): TimerHandle {
    if (afterMs > TIMER_MS_MAX) return longTimer(afterMs, run);
    const timer = setTimeout(run, Math.max(0, afterMs));
    return { cancel: () => clearTimeout(timer), keepProcess: (keep) => setRef(timer, keep) };
  },
  // Runs after the current callback returns, before any timer or I/O callback.
  soon(run: () => void): void {
    process.nextTick(run);
  },
  // `setImmediate` runs after the poll phase, when all I/O of this event-loop turn has been handled.
  atTurnEnd(run: () => void): void {
    setImmediate(run);
  },
};
