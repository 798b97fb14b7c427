/** Measures how long the event loop works, which distinguishes a busy node from a sick one (H27). */

/** On a loaded machine, work may take this many times its CPU time. Beyond that, the thread was frozen or blocked. */
const SLOWDOWN_MAX = 6;

/** Returns a function that reports the milliseconds of work since its previous call. */
export function loopWorkMeter(): () => number {
  let totalActiveMs = 0;
  let totalCpuMs = 0;
  return () => {
    const { user, system } = process.threadCpuUsage();
    const cpuMs = (user + system) / 1000 - totalCpuMs;
    const activeMs = performance.eventLoopUtilization().active - totalActiveMs;
    totalCpuMs += cpuMs;
    totalActiveMs += activeMs;
    return Math.max(0, activeMs <= SLOWDOWN_MAX * cpuMs ? activeMs : cpuMs);
  };
}
