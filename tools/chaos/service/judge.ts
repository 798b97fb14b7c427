/** Checks the observations of the service scenario against what docs/guide/service.md promises. */
import { count, milliseconds, percentile, table } from '../../figures.ts';
import {
  BILLING_MS,
  type Claim,
  type Deployment,
  type Exit,
  FEATURES,
  type Feature,
  type Observations,
  type RoundRecord,
  resumedMs,
  type Visit,
} from './observations.ts';
import { describeRound, type Fault } from './plan.ts';

export interface Verdict {
  /** The report of the measurements, formatted for printing. */
  readonly text: string;
  /** The failed checks that do not depend on the speed of the machine. */
  readonly failures: readonly string[];
  /** The time limits that were exceeded. */
  readonly delays: readonly string[];
}

const FAIL_FAST_AFTER_MS = 3000;
const SLOWDOWN_MS_MAX = 100;
const RESUME_MS_MAX = 5000;
/**
 * If the cluster no longer knows who held a lock, it waits this long (1.2 times the default lease) before it grants the
 * lock again.
 */
const OLD_LEASE_MS = 12_000;
const STOP_MS_MAX = 6000;

const INDEPENDENT_PAGES: readonly string[] = ['/', '/status', '/products', '/prices'];
const INVISIBLE_FAULTS: readonly Fault[] = ['kill-node', 'rolling-restart', 'deployment'];

export function judgeService(observations: Observations): Verdict {
  const { rounds, claims, exits } = observations;
  const verdicts = [
    judgeCrashes(exits),
    judgeClaims(claims, 'leader', 'led'),
    judgeClaims(observations.ownerships, 'owner', 'worked'),
    judgeSchedule(observations.deployments),
    judgeBilling(observations.deployments),
    judgeDeployments(observations.deployments),
    judgeRequests(rounds),
    judgeIndependentPages(observations),
    judgeResumption(rounds),
    judgeStops(exits),
  ];
  return {
    text: verdicts.map(({ text }) => text).join('\n\n'),
    failures: verdicts.flatMap(({ failures }) => failures),
    delays: verdicts.flatMap(({ delays }) => delays),
  };
}

function judgeCrashes(exits: readonly Exit[]): Verdict {
  const failures = exits
    .filter(({ signalledMs }) => signalledMs === null)
    .map(({ copy, status }) => `${copy} crashed with ${status}`);
  return { text: `Crashes: ${failures.length} of ${exits.length} service processes.`, failures, delays: [] };
}

/** Checks that no service instance claims a role after another with a higher fencing token was seen. */
function judgeClaims(claims: readonly Claim[], role: string, verb: string): Verdict {
  const terms = [...Map.groupBy(claims, ({ election, token, copy }) => `${election} ${token} ${copy}`).values()].map(
    (group) => ({
      ...(group[0] as Claim),
      firstMs: group.reduce((first, { doneMs }) => Math.min(first, doneMs), Number.POSITIVE_INFINITY),
      lastMs: group.reduce((last, { sentMs }) => Math.max(last, sentMs), 0),
    }),
  );
  const overlaps = terms.flatMap((old) =>
    terms
      .filter((next) => next !== old && next.election === old.election)
      .filter((next) => next.token >= old.token && next.firstMs < old.lastMs)
      .map((next) => `two ${role}s: ${old.copy} ${verb} with token ${old.token} after ${next.copy} with ${next.token}`),
  );
  return {
    text: `Two ${role}s: ${count(overlaps.length, 'time')} in ${count(terms.length, 'term')}.`,
    failures: terms.length === 0 ? [`no copy ever said that it was the ${role}`] : overlaps,
    delays: [],
  };
}

/** Checks that the schedule runs during each deployment, and repeats no occurrence. */
function judgeSchedule(deployments: readonly Deployment[]): Verdict {
  const all = deployments.flatMap(({ occurrences }) => occurrences);
  const failures = all.filter((one, at) => all.indexOf(one) < at).map((one) => `the schedule repeated ${one}`);
  const text = `Repeated occurrences during deployments: ${failures.length} of ${all.length}.`;
  if (deployments.some(({ occurrences }) => occurrences.length === 0))
    failures.push('the schedule did not run during a deployment');
  return { text, failures, delays: [] };
}

/**
 * Checks that each occurrence of the billing job succeeds exactly once, from before a bad canary until its rollback.
 */
function judgeBilling(deployments: readonly Deployment[]): Verdict {
  const failures: string[] = [];
  const totals = { due: 0, lost: 0, failed: 0, released: 0 };
  for (const { billing } of deployments) {
    for (let at = billing.firstAt; at <= billing.lastAt; at += BILLING_MS) {
      const { length } = billing.billed.filter((one) => one === at);
      totals.due += 1;
      if (length === 0) totals.lost += 1;
      if (length !== 1) failures.push(`the billing job ${length ? 'repeated' : 'lost'} ${new Date(at).toISOString()}`);
    }
    totals.failed += billing.failures;
    totals.released += billing.releasedRuns;
    if (billing.failures === 0) failures.push('the bad canary never failed a billing run');
    if (billing.releasedRuns === 0) failures.push('the client of the last release never had a billing run');
  }
  const text =
    `Lost occurrences with a bad canary: ${totals.lost} of ${totals.due}. The canary failed ` +
    `${count(totals.failed, 'attempt')}, and a client of the last release had ${count(totals.released, 'run')}.`;
  return { text, failures, delays: [] };
}

/** Checks that no deployment overlaps two runs of the leader's job or drops a write. */
function judgeDeployments(deployments: readonly Deployment[]): Verdict {
  const runs = deployments.flatMap((deployment) => deployment.runs);
  const overlaps = deployments.flatMap(({ runs: own }) =>
    own.flatMap((run) =>
      own
        .filter((next) => next !== run && next.election === run.election)
        .filter(({ startedAt }) => startedAt >= run.startedAt && startedAt < (run.endedAt ?? Infinity))
        .map((next) => `overlapping runs: ${next.copy} started the job before ${run.copy} had finished ${run.key}`),
    ),
  );
  const writes = deployments.flatMap((deployment) => deployment.writes);
  const dropped = writes
    .filter(({ isStored }) => !isStored)
    .map(({ copy, key }) => `${copy} dropped its write of ${key}`);
  const interruptions = deployments.reduce((sum, deployment) => sum + deployment.interruptions, 0);
  const untested = deployments.length > 0 && interruptions === 0 ? ['no deployment stopped a copy during its job'] : [];
  const text =
    `Deployments: ${count(overlaps.length, 'overlap')} in ${count(runs.length, 'run')} of the job, ${interruptions} of them ` +
    `during a SIGTERM; ${dropped.length} of ${count(writes.length, 'write')} dropped.`;
  return { text, failures: [...overlaps, ...dropped, ...untested], delays: [] };
}

function judgeRequests(rounds: readonly RoundRecord[]): Verdict {
  const failures: string[] = [];
  const totals = { all: 0, failed: 0 };
  for (const [index, { round, visits }] of rounds.entries()) {
    if (!INVISIBLE_FAULTS.includes(round.fault)) continue;
    const failed = visits.filter(({ failure }) => failure !== null);
    totals.all += visits.length;
    totals.failed += failed.length;
    if (visits.length === 0) failures.push(`${nameOf(rounds, index)}: no request was sent`);
    if (failed.length > 0) failures.push(`${nameOf(rounds, index)}: ${describeFailed(failed)}`);
  }
  const text = `Failed requests when one node fails, or the nodes or services restart in turn: ${totals.failed} of ${totals.all}.`;
  return { text, failures, delays: [] };
}

function judgeIndependentPages({ rounds, exits }: Observations): Verdict {
  const healthy = rounds.flatMap(({ visits, faultMs }) => visits.filter(({ doneMs }) => doneMs < faultMs));
  const usualMs = new Map(
    [...Map.groupBy(healthy, seriesOf)].map(([series, visits]) => [series, percentile(visits.map(durationOf), 50)]),
  );
  const slowdownOf = (visit: Visit): number => durationOf(visit) - (usualMs.get(seriesOf(visit)) ?? 0);
  // A service instance that is shutting down may close a connection before it has read the request.
  const isCutShort = ({ copy, sentMs, doneMs, failure }: Visit): boolean =>
    failure !== null &&
    exits.some((exit) => exit.copy === copy && (exit.signalledMs ?? Infinity) < doneMs && sentMs < exit.endedMs);
  const [failures, delays, slowdowns]: [string[], string[], number[][]] = [[], [], []];
  for (const [index, record] of rounds.entries()) {
    const visits = visitsDuringOutage(record).filter((visit) => !isCutShort(visit));
    slowdowns.push(visits.map(slowdownOf));
    const failed = visits.filter(({ failure }) => failure !== null);
    if (failed.length > 0) failures.push(`${nameOf(rounds, index)}: during the outage, ${describeFailed(failed)}`);
    const slow = visits.filter((visit) => slowdownOf(visit) >= SLOWDOWN_MS_MAX);
    const [worst] = slow.sort((one, other) => slowdownOf(other) - slowdownOf(one));
    if (worst === undefined) continue;
    const when = `${milliseconds(worst.sentMs - record.faultMs)} ms into the outage`;
    const example = `${seriesOf(worst)} took ${milliseconds(slowdownOf(worst))} ms longer than usual, ${when}`;
    delays.push(`${nameOf(rounds, index)}: ${slow.length} of ${visits.length} pages were slow; ${example}`);
  }
  // Response times during the recovery have no limit, because the starting nodes take CPU time from the service.
  const recovering = rounds.flatMap(({ round, repairMs, servesMs, visits }) =>
    visits
      .filter(({ page }) => isFullOutage(round.fault) && INDEPENDENT_PAGES.includes(page))
      .filter(({ sentMs }) => sentMs >= repairMs && sentMs < servesMs),
  );
  const figures = (times: readonly number[]): string => {
    const [median, p99, max] = [50, 99, 100].map((percent) => milliseconds(percentile(times, percent)));
    return `median ${median} ms, 99th percentile ${p99} ms, maximum ${max} ms in ${count(times.length, 'request')}`;
  };
  const text = [
    'Extra time of the pages that can do without the cluster',
    `  from 3 s into a full outage (limit ${SLOWDOWN_MS_MAX} ms): ${figures(slowdowns.flat())}`,
    `  between the repair and the cluster serving again: ${figures(recovering.map(slowdownOf))}`,
  ].join('\n');
  return { text, failures, delays };
}

/**
 * Returns the requests that must be fast even though the whole cluster is down, because their pages do not need the
 * cluster. Two periods are excluded. One is the 3 s after a service instance's last successful transaction, when its
 * keyval client may still wait instead of failing fast. The other is the last 100 ms of the outage, when restarting
 * nodes may slow down the service.
 */
function visitsDuringOutage({ round, faultMs, repairMs, visits, probes }: RoundRecord): Visit[] {
  if (!isFullOutage(round.fault)) return [];
  const startMs = new Map<string, number>();
  for (const { copy, feature, works, doneMs } of probes) {
    if (feature !== 'transaction' || !works || doneMs >= repairMs) continue;
    startMs.set(copy, Math.max(startMs.get(copy) ?? faultMs, doneMs));
  }
  return visits.filter(
    ({ copy, page, sentMs }) =>
      INDEPENDENT_PAGES.includes(page) &&
      sentMs >= (startMs.get(copy) ?? faultMs) + FAIL_FAST_AFTER_MS &&
      sentMs + SLOWDOWN_MS_MAX < repairMs,
  );
}

function judgeResumption(rounds: readonly RoundRecord[]): Verdict {
  const [failures, delays]: [string[], string[]] = [[], []];
  const rows = FEATURES.map((feature) => {
    const [plain, withLeases]: [number[], number[]] = [[], []];
    for (const [index, { round, servesMs, listeningMs, probes }] of rounds.entries()) {
      const leaseMs = waitsForOldLeases(feature, round.fault) ? OLD_LEASE_MS : 0;
      for (const [copy, startedMs] of Object.entries(listeningMs)) {
        const sinceMs = Math.max(servesMs, startedMs);
        const tookMs = resumedMs(probes, copy, feature, sinceMs) - sinceMs;
        (leaseMs === 0 ? plain : withLeases).push(tookMs);
        const subject = `${nameOf(rounds, index)}: '${feature}' of ${copy}`;
        if (tookMs === Number.POSITIVE_INFINITY) failures.push(`${subject} did not resume`);
        else if (tookMs > RESUME_MS_MAX + leaseMs) delays.push(`${subject} resumed after ${milliseconds(tookMs)} ms`);
      }
    }
    const figures = (times: number[]): string[] => [50, 100].map((percent) => milliseconds(percentile(times, percent)));
    return [feature, ...figures(plain), ...figures(withLeases)];
  });
  const heading =
    `Milliseconds until a feature has resumed after the cluster serves again (limit ${milliseconds(RESUME_MS_MAX)}, ` +
    `or ${milliseconds(RESUME_MS_MAX + OLD_LEASE_MS)} with the wait for old leases):`;
  const columns = ['feature', 'median', 'maximum', 'median with old leases', 'maximum with old leases'];
  return { text: `${heading}\n\n${table(columns, rows)}`, failures, delays };
}

function judgeStops(exits: readonly Exit[]): Verdict {
  const stops = exits.flatMap(({ signalledMs, endedMs, ...exit }) =>
    signalledMs === null ? [] : [{ ...exit, tookMs: endedMs - signalledMs }],
  );
  const times = stops.map(({ tookMs }) => tookMs);
  const [median, max] = [50, 100].map((percent) => milliseconds(percentile(times, percent)));
  return {
    text: `Exit after ${count(stops.length, 'SIGTERM')}: median ${median} ms, maximum ${max} ms (limit 6,000 ms).`,
    failures: stops
      .filter(({ status }) => status !== 0)
      .map(({ copy, status }) => `${copy} ended with ${status} after SIGTERM, expected exit code 0`),
    delays: stops
      .filter(({ tookMs }) => tookMs > STOP_MS_MAX)
      .map(({ copy, tookMs }) => `${copy} ended ${milliseconds(tookMs)} ms after SIGTERM`),
  };
}

function isFullOutage(fault: Fault): boolean {
  return !INVISIBLE_FAULTS.includes(fault) && fault !== 'store-outage';
}

/**
 * Returns true if, after this fault, the service's feature works again only once the leases of the locks that were held
 * before the fault have expired.
 */
function waitsForOldLeases(feature: Feature, fault: Fault): boolean {
  if (feature === 'registration') return fault.startsWith('black-hole');
  return ['leader', 'semaphore', 'schedule', 'distribute'].includes(feature) && isFullOutage(fault);
}

function describeFailed(failed: readonly Visit[]): string {
  const first = failed[0] as Visit;
  return `${count(failed.length, 'request')} failed, such as ${seriesOf(first)} with ${first.failure}`;
}

function nameOf(rounds: readonly RoundRecord[], index: number): string {
  return `round ${index + 1} (${describeRound((rounds[index] as RoundRecord).round)})`;
}

function seriesOf({ page, copy }: Visit): string {
  return `${page} of ${copy}`;
}

function durationOf({ sentMs, doneMs }: Visit): number {
  return doneMs - sentMs;
}
