/**
 * Divides the test files into groups, each of which one ava process runs. Running more files of all kinds concurrently
 * would make tests fail, because a node that gets no CPU for 600 ms is declared down. Instead, files that only compute
 * use the time that the others leave idle.
 */
import type { Times } from './times.ts';
import type { Detector } from './traits.ts';

/**
 * These tests expect that no request fails, which requires that the nodes respond within keyval's own timeouts. They
 * run after the other real-time files, which could starve their processes for seconds.
 */
export const SOLITARY_FILES: readonly string[] = [
  'test/cluster/stalled-main-thread.slow.test.ts', // Starvation must not extend a stall beyond the tolerated 2 s.
  'test/examples/redis-lock.slow.test.ts', // The example switches to another node if a ping takes two seconds.
  'test/hostile/attacks.slow.test.ts',
  'test/redis/differential.slow.test.ts', // A node waits only one second for a script that another node has loaded.
  'test/redis/execution/live-cache.slow.test.ts', // Its script must finish within the gateway's time limit.
  'test/redis/execution/runaway-scripts.slow.test.ts', // It must not mistake a starved node's failover for a stall.
  'test/redis/library-sizes.slow.test.ts', // Its scripts and blocks must finish within the gateway's time limits.
  'test/tools/chaos/bad-disk.slow.test.ts',
  'test/tools/chaos/full-disk.slow.test.ts',
  'test/tools/chaos/service-run.slow.test.ts',
  'test/tools/chaos/sick-run.slow.test.ts',
  'test/tools/package/deb.slow.test.ts', // Beside other files, lintian can exceed its time limit.
  'test/tools/package/published-nodes.slow.test.ts',
  'test/tools/upgrade-from-newest-release.slow.test.ts',
  'test/ui/health.slow.test.ts', // A starved node would fail over, which is critical.
];
/** The slow real-time files whose tests start together, because they mostly wait. In all others, tests run serially. */
export const CONCURRENT_FILES: readonly string[] = [
  'test/adapters/outages.slow.test.ts',
  'test/client/locks/real-leases.slow.test.ts',
  'test/client/web-socket-nginx.slow.test.ts',
  'test/examples/keyval-alerts.slow.test.ts',
  'test/examples/redis-lock.slow.test.ts',
  'test/http/event-source.slow.test.ts',
  'test/server/stopped-node.slow.test.ts',
  'test/tools/upgrade-stored-data.slow.test.ts',
];
/** A slow file can count as waiting if it and its processes use less than this share of one core. */
const WAITING_SHARE_MAX = 0.6;
const CONCURRENCY_MAX = 8;
/** The assumed duration of a slow file without a recorded time. */
const UNKNOWN_SECONDS = 3;
const BATCH_FILES_MAX = 20;
/** Starts each title in a batch. The runner removes what ava prints before it, which names the batch's first file. */
export const BATCH_MARK = '» ';

/** Returns the start of the titles of a file in a batch. */
export function titlePrefixOf(file: string): string {
  return `${BATCH_MARK}${file.replace(/^test\/|\.test\.ts$/g, '').replaceAll('/', ' › ')} › `;
}

export interface Group {
  readonly name: 'real-time' | 'waiting' | 'computing' | 'solitary';
  /** The files of each thread, in the order in which the threads start. */
  readonly batches: readonly (readonly string[])[];
  /** The files whose tests run one after another, although they have their own thread. */
  readonly serialFiles: readonly string[];
  readonly concurrency: number;
  /** A process gets about a quarter of a contended core with a nice value of 5, and only idle time with 19. */
  readonly nice: number;
  /** How long ava waits for the next test result before it assumes a hang. */
  readonly idleLimit: string;
}

export interface RunFacts {
  readonly isSlow: boolean;
  readonly cores: number;
  readonly times: Times;
  readonly usesRealTime: Detector;
  readonly needsOwnThread: Detector;
}

/** Returns the rounds of a run. The groups of one round run concurrently, and each starts with its longest files. */
export function planRounds(
  files: readonly string[],
  { isSlow, cores, times, usesRealTime, needsOwnThread }: RunFacts,
): Group[][] {
  const timed = files.filter((file) => isSlow && usesRealTime(file) && !SOLITARY_FILES.includes(file));
  const waiting = idlestOf(timed, times);
  const groupOf = (file: string): Group['name'] => {
    if (SOLITARY_FILES.includes(file)) return 'solitary';
    if (!usesRealTime(file)) return 'computing';
    return waiting.has(file) ? 'waiting' : 'real-time';
  };
  const group = (name: Group['name'], concurrency: number, nice = 0, idleLimit = '3m'): Group => {
    // At a low priority, the wall time mostly reflects the other files.
    const secondsOf = (file: string): number =>
      times[file]?.[name === 'computing' ? 1 : 0] ?? (isSlow ? UNKNOWN_SECONDS : 1);
    const isSlowRealTime = isSlow && name !== 'computing';
    // Long real-time files gain little from a batch.
    const isAlone = (file: string): boolean => isSlowRealTime || needsOwnThread(file);
    const totalOf = (batch: readonly string[]): number => batch.reduce((sum, file) => sum + secondsOf(file), 0);
    const own = files.filter((file) => groupOf(file) === name);
    const batches = batchesOf(own, isAlone).sort((one, other) => totalOf(other) - totalOf(one));
    const serialFiles = own.filter((file) => isSlowRealTime && !CONCURRENT_FILES.includes(file));
    return { name, batches, serialFiles, concurrency: Math.min(concurrency, CONCURRENCY_MAX), nice, idleLimit };
  };
  // Fast files start few processes, so two of them run per core.
  return [
    [
      group('real-time', isSlow ? cores : 2 * cores),
      group('waiting', cores),
      // A node hashes passwords in threads with a low priority, which the long computations must not outrank.
      isSlow ? group('computing', cores, 19, '30m') : group('computing', cores, 5),
    ],
    [group('solitary', 1)],
  ].map((groups) => groups.filter((one) => one.batches.length > 0));
}

/** Returns the files that use the least of a core and take half of the total time, so that both groups end together. */
function idlestOf(files: readonly string[], times: Times): Set<string> {
  const wallOf = (file: string): number => times[file]?.[0] ?? UNKNOWN_SECONDS;
  const shareOf = (file: string): number => (times[file]?.[1] ?? UNKNOWN_SECONDS) / wallOf(file);
  const idlest = new Set<string>();
  let secondsLeft = files.reduce((sum, file) => sum + wallOf(file), 0) / 2;
  for (const file of files.toSorted((one, other) => shareOf(one) - shareOf(other))) {
    if (shareOf(file) >= WAITING_SHARE_MAX || wallOf(file) > secondsLeft) continue;
    idlest.add(file);
    secondsLeft -= wallOf(file);
  }
  return idlest;
}

/** Combines neighboring files, which load much the same modules, except those that run alone. */
function batchesOf(files: readonly string[], isAlone: Detector): string[][] {
  const batches = files.filter(isAlone).map((file) => [file]);
  for (const rest = files.filter((file) => !isAlone(file)); rest.length > 0;)
    batches.push(rest.splice(0, BATCH_FILES_MAX));
  return batches;
}
