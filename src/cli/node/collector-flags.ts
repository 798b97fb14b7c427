/**
 * Two settings of the garbage collector for a process that is only a node. The V8 of Node.js 24 lets short-lived buffers (large
 * values, TLS, HTTP bodies) pile up to 128 MiB before a scavenge, but counts them against the old generation, which it lets grow
 * by some 10 MiB: so it marks the whole heap several times a second. Both settings are numbers that this V8 reads anew at each
 * decision, which makes it safe to change them while it runs. Other versions are left alone.
 */
import { setFlagsFromString } from 'node:v8';

const AFFECTED_V8 = '13.6.';

const FLAGS: Readonly<Record<string, number>> = {
  // A scavenge after 16 MiB of new buffers. This thread's young generation keeps its size.
  '--scavenger-max-new-space-capacity-mb': 4,
  // Keys lie outside the heap, so letting it double takes little.
  '--heap-growing-percent': 100,
};

/** What was given to Node.js itself (`execArgv`) stays. */
export function collectorFlags(v8Version: string, execArgv: readonly string[]): string[] {
  if (!v8Version.startsWith(AFFECTED_V8)) return [];
  return Object.entries(FLAGS)
    .filter(([name]) => !execArgv.some((given) => given.replaceAll('_', '-').startsWith(name)))
    .map(([name, value]) => `${name}=${value}`);
}

/** Call it when the code is loaded: V8 refuses cached code that was compiled under other flags. */
export function tuneCollector(): void {
  for (const flag of collectorFlags(process.versions.v8, process.execArgv)) setFlagsFromString(flag);
}
