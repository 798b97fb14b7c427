/** What the users of the example service observe in a run. All times are readings of `performance.now()`. */
import type { Round } from './plan.ts';

export const FEATURES = [
  'sessions',
  'rate limit',
  'cache',
  'settings',
  'registration',
  'leader',
  'semaphore',
  'transaction',
  'subscription',
  'EventSource',
  'cached',
  'schedule',
  'distribute',
] as const;
export type Feature = (typeof FEATURES)[number];

export interface Timed {
  /** The name of the service instance, such as `nginx-1`. It stays the same across restarts. */
  readonly copy: string;
  readonly sentMs: number;
  readonly doneMs: number;
}

/** One HTTP request to the service. */
export interface Visit extends Timed {
  /** The first segment of the path, such as `/products`. */
  readonly page: string;
  /** Why the request failed, or null if the response was complete and had status 200. */
  readonly failure: string | null;
}

/** One test of whether a feature works, which takes one or two requests. */
export interface Probe extends Timed {
  readonly feature: Feature;
  readonly works: boolean;
}

/** A response in which a service instance claimed to be the leader, or the owner of an item. */
export interface Claim extends Timed {
  readonly election: string;
  readonly token: bigint;
}

/** The end of a service process. */
export interface Exit {
  readonly copy: string;
  /** When the process was sent SIGTERM, or null if it exited on its own. */
  readonly signalledMs: number | null;
  readonly endedMs: number;
  /** The exit code of the process, or the signal that ended it. */
  readonly status: number | string;
}

export interface RoundRecord {
  readonly round: Round;
  readonly faultMs: number;
  /** When the tool started to repair the fault. */
  readonly repairMs: number;
  /** When the repaired cluster first served a write and a read of every partition. */
  readonly servesMs: number;
  /** When each service instance last started to listen. */
  readonly listeningMs: Readonly<Record<string, number>>;
  readonly visits: readonly Visit[];
  readonly probes: readonly Probe[];
}

/** One run of the leader's job, from the log of a service instance. Unlike the others, its times are Unix times. */
export interface JobRun {
  readonly copy: string;
  readonly election: string;
  /** The key that the run writes when its work has ended. */
  readonly key: string;
  readonly startedAt: number;
  /** Null if the work has not ended. */
  readonly endedAt: number | null;
}

/** The interval of the service's billing job. */
export const BILLING_MS = 5000;

/** The billing job of the shop with the bad canary. Its times are the Unix times of occurrences. */
export interface Billing {
  /** The first and the last occurrence that must succeed. */
  readonly firstAt: number;
  readonly lastAt: number;
  /** The occurrence of each successful run. */
  readonly billed: readonly number[];
  /** How many attempts the canary has failed. */
  readonly failures: number;
  /** How many runs the client of the last release has completed. */
  readonly releasedRuns: number;
}

export interface Deployment {
  readonly billing: Billing;
  /** The runs that started during the deployment. */
  readonly runs: readonly JobRun[];
  /** The shop and the time of each scheduled run for an occurrence during the deployment. */
  readonly occurrences: readonly string[];
  /** How many instances received SIGTERM during a run. */
  readonly interruptions: number;
  /** The writes that the stopped instances had to make, and whether the cluster has them. */
  readonly writes: readonly { readonly copy: string; readonly key: string; readonly isStored: boolean }[];
}

export interface Observations {
  readonly deployments: readonly Deployment[];
  readonly rounds: readonly RoundRecord[];
  readonly claims: readonly Claim[];
  /** The claims to own a warehouse, each of which counts as an election. */
  readonly ownerships: readonly Claim[];
  readonly exits: readonly Exit[];
}

/**
 * Returns when a feature of a service instance recovered: the end of the first successful probe that started after
 * `sinceMs` and after all failed probes. Returns Infinity if the feature did not recover.
 */
export function resumedMs(probes: readonly Probe[], copy: string, feature: Feature, sinceMs: number): number {
  const own = probes.filter((probe) => probe.copy === copy && probe.feature === feature);
  const afterMs = own.reduce((latest, { works, sentMs }) => (works ? latest : Math.max(latest, sentMs)), sinceMs);
  return own.reduce(
    (first, { works, sentMs, doneMs }) => (works && sentMs > afterMs ? Math.min(first, doneMs) : first),
    Number.POSITIVE_INFINITY,
  );
}
