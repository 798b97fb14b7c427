/** Builds the report of a chaos run: statistics, tables per fault type, and the failed checks. */

import { count, milliseconds, percent, percentilesOf, rounded, tableText } from '../figures.ts';
import { faultKinds } from './faults.ts';
import type { Incident } from './injector.ts';
import type { Judgement } from './judging.ts';
import type { LoadEnd } from './load.ts';
import type { Recorded } from './load-thread.ts';

/** A run fails if more than this fraction of its requests end without the client knowing whether they took effect. */
export const UNKNOWN_SHARE_MAX = 0.05;

/** The result of a scenario. */
export interface Outcome {
  readonly title: string;
  readonly text: string;
  /** The failed checks. The scenario has passed if this is empty. */
  readonly failures: readonly string[];
}

export interface FaultsReport {
  readonly planned: number;
  readonly incidents: readonly Incident[];
  readonly end: LoadEnd;
  readonly judgements: readonly Judgement[];
  /** The lines of the nodes' logs that indicate a bug. */
  readonly complaints: readonly string[];
}

export function faultsOutcome({ planned, incidents, end, judgements, complaints }: FaultsReport): Outcome {
  const unknown = end.totals.unknown / Math.max(1, requestsOf(end));
  const failures = [
    ...incidentFailures(planned, incidents),
    ...(end.totals.succeeded === 0 ? ['no request succeeded'] : []),
    ...(unknown > UNKNOWN_SHARE_MAX ? [`${percent(unknown, 1)} of the requests have an unknown outcome`] : []),
    ...loadFailures(end, judgements),
    ...complaints,
  ];
  const blocks = [kindTable(incidents), failoverTable(incidents), requestLines(end), judgementLine(judgements)];
  return { title: `faults: ${incidents.length} of ${planned}`, text: blocks.join('\n\n'), failures };
}

/** Returns the number of completed requests, whatever their outcome. */
export function requestsOf({ totals }: LoadEnd): number {
  return totals.succeeded + totals.refused + totals.unknown;
}

/**
 * Returns a message for each fault from which the cluster did not recover. Also reports a failure if faults were
 * planned but none was injected.
 */
export function incidentFailures(planned: number, incidents: readonly Incident[]): string[] {
  const stuck = incidents.filter(({ blocker }) => blocker !== null);
  return [
    ...(planned > 0 && incidents.length === 0 ? [`none of ${count(planned, 'fault')} came`] : []),
    ...stuck.map(({ kind, node, blocker }) => `not recovered in time after a ${kind} at ${node}: ${blocker}`),
  ];
}

/**
 * Lists the keys that could not be read and the linearizability violations. A lost write shows up as a violation,
 * because the history ends with a read of every key.
 */
export function loadFailures({ unread }: Pick<Recorded, 'unread'>, judgements: readonly Judgement[]): string[] {
  return [
    ...(unread > 0 ? [`${count(unread, 'key')} could not be read at the end`] : []),
    ...(judgements.length === 0 ? ['no history was recorded'] : []),
    ...judgements.flatMap(({ violations }) => violations),
  ];
}

/** Formats one row for each kind of fault that occurred. */
function kindTable(incidents: readonly Incident[]): string {
  const heads = 'fault,count,hit a primary,the commander,gap p50 ms,longest ms,unknown,not recovered'.split(',');
  const rows = faultKinds.flatMap((kind) => {
    const those = incidents.filter((incident) => incident.kind === kind);
    if (those.length === 0) return [];
    const number = (counts: (incident: Incident) => boolean): string => rounded(those.filter(counts).length);
    const gaps = percentilesOf(those.map(({ longestGapMs }) => longestGapMs));
    const cells = [
      rounded(those.length),
      number(({ primaryOf }) => primaryOf > 0),
      number(({ hitCommander }) => hitCommander),
      milliseconds(gaps.p50),
      milliseconds(gaps.max),
      rounded(those.reduce((sum, { unknown }) => sum + unknown, 0)),
      number(({ blocker }) => blocker !== null),
    ];
    return [[kind, ...cells]];
  });
  return tableText(heads, rows);
}

/** Formats a table of failover times, with separate rows for kills of the Raft leader and of other nodes. */
function failoverTable(incidents: readonly Incident[]): string {
  const heads = ['killed', 'kills', 'failovers', 'p50 ms', 'p99 ms', 'slowest: p50', 'p99', 'max'];
  const rows = [false, true].map((commander) => {
    const kills = incidents.filter((one) => one.failoversMs.length > 0 && one.hitCommander === commander);
    const all = percentilesOf(kills.flatMap(({ failoversMs }) => failoversMs));
    const slowest = percentilesOf(kills.map(({ failoversMs }) => Math.max(...failoversMs)));
    const times = [all.p50, all.p99, slowest.p50, slowest.p99, slowest.max];
    const what = commander ? 'a primary that is the commander' : 'a primary, not the commander';
    return [what, rounded(kills.length), rounded(all.count), ...times.map(milliseconds)];
  });
  const note =
    'failover: from the kill to the first success of a request sent after it, each partition; slowest: of each kill';
  return `${tableText(heads, rows)}\n${note}`;
}

export function requestLines(end: LoadEnd): string {
  const { totals, seconds, errors } = end;
  const all = requestsOf(end);
  return [
    `requests: ${rounded(all)} in ${seconds.toFixed(0)} s, ${rounded(all / seconds)} a second; ${rounded(totals.succeeded)} answered`,
    `unknown outcome: ${rounded(totals.unknown)} (${percent(totals.unknown, all)}); certainly not done: ${rounded(totals.refused)}`,
    ...errors.map(
      ({ code, count: times, unknown, message }) =>
        `  ${rounded(times)} × ${code}${unknown > 0 ? ` (${rounded(unknown)} unknown)` : ''}, first: ${message}`,
    ),
  ].join('\n');
}

function judgementLine(judgements: readonly Judgement[]): string {
  const good = judgements.filter(({ verdict }) => verdict === 'linearizable').length;
  const violations = judgements.flatMap((judgement) => judgement.violations);
  return `histories: ${judgements.length}, linearizable ${good}, violations ${violations.length}`;
}
