/** Builds the report of the chaos lock scenario, with its statistics and failed checks. */

import { count, milliseconds, type Percentiles, percent, rounded, tableText } from '../../figures.ts';
import type { Incident } from '../injector.ts';
import { incidentFailures, type Outcome } from '../report.ts';
import { type LockFigures, lengthMs } from './figures.ts';
import { type Harmed, harmKinds } from './harms.ts';
import type { JournalNote } from './journal.ts';
import { type JudgedLocks, lockFailures } from './judging.ts';

export interface LocksReport {
  readonly planned: number;
  readonly incidents: readonly Incident[];
  readonly harmed: readonly Harmed[];
  readonly figures: LockFigures;
  readonly judged: Omit<JudgedLocks, 'operations' | 'grants'>;
  /** The errors that indicate a bug in a node or a client process. */
  readonly complaints: readonly string[];
}

export function locksOutcome(report: LocksReport): Outcome {
  const { planned, incidents, figures, judged, complaints } = report;
  const blocks = [harmTable(report), grantLines(figures), lossLines(judged.notes), lateLines(figures), proof(judged)];
  const failures = [
    ...lockFailures(judged),
    ...(figures.grants === 0 ? ['no lock was granted: nothing was tried'] : []),
    ...(figures.late.refused === 0 ? ["no paused holder's late write was refused: nothing was tried"] : []),
    ...incidentFailures(planned, incidents),
    ...complaints,
  ];
  return { title: 'locks', text: blocks.join('\n\n'), failures };
}

function harmTable({ harmed, incidents }: LocksReport): string {
  const heads = ['done to programs', 'count', 'longest ms', 'in leases'];
  const rows = harmKinds.map((kind) => {
    const those = harmed.filter((harm) => harm.kind === kind);
    const ms = Math.max(0, ...those.map(lengthMs));
    const leases = Math.max(0, ...those.map((harm) => lengthMs(harm) / harm.leaseMs));
    return [kind, rounded(those.length), ...(kind === 'kill' ? ['', ''] : [rounded(ms), leases.toFixed(1)])];
  });
  return `${tableText(heads, rows)}\ndone to nodes: ${tally(incidents.map(({ kind }) => kind)) || 'nothing'}`;
}

/** Formats how often each name occurs, in alphabetical order. */
function tally(names: readonly string[]): string {
  const groups = Map.groupBy(names.toSorted(), (name) => name);
  return Array.from(groups, ([name, { length }]) => `${name} ${rounded(length)}`).join(', ');
}

function grantLines({ grants, afterWait, afterExpiry, waitsMs, perLoop, ...rest }: LockFigures): string {
  const { afterKillMs, afterKillLeases } = rest;
  return [
    `grants: ${rounded(grants)}; after waiting for another holder: ${rounded(afterWait)} (${percent(afterWait, grants)}); ` +
      `after the lease of the holder before: ${rounded(afterExpiry)}`,
    `waits of programs left alone meanwhile: ${spreadText(waitsMs)} (${rounded(waitsMs.count)})`,
    `after kill −9 of a holder, until who waited was granted its lock: ${spreadText(afterKillMs)} (${rounded(afterKillMs.count)}); ` +
      `in leases of the holder p50 ${inLeases(afterKillLeases.p50)}, p99 ${inLeases(afterKillLeases.p99)}`,
    `grants of a loop: ${rounded(perLoop.min)} to ${rounded(perLoop.max)}, of ${count(perLoop.loops, 'loop')}`,
  ].join('\n');
}

function inLeases(leases: number): string {
  return Number.isNaN(leases) ? '–' : leases.toFixed(2);
}

function spreadText({ p50, p99, max }: Percentiles): string {
  return `p50 ${milliseconds(p50)} ms, p99 ${milliseconds(p99)} ms, longest ${milliseconds(max)} ms`;
}

function lossLines(notes: readonly JournalNote[]): string {
  const byCode = (what: JournalNote['what']): string =>
    tally(notes.filter((note) => note.what === what).map(({ code }) => code)) || 'none';
  return `locks lost, by cause: ${byCode('lost')}\nwaits told that they were over before their time: ${byCode('early')}\nrequests that failed: ${byCode('error')}`;
}

function lateLines({ holdersPaused, longestPauseLeases, late }: LockFigures): string {
  return (
    `holders paused: ${rounded(holdersPaused)}, the longest for ${longestPauseLeases.toFixed(1)} leases; a paused holder's late write is ` +
    `refused: ${rounded(late.refused)}, accepted for the lock was its own still: ${rounded(late.accepted)}, not answered: ${rounded(late.unanswered)}`
  );
}

function proof({ judgement, letThrough, miscounted, tokensBack, sections }: LocksReport['judged']): string {
  const { verdict, violations } = judgement;
  const broken = (...rules: string[]): number =>
    violations.filter((text) => rules.some((rule) => text.endsWith(`: ${rule}`))).length;
  const sum = (of: 'acknowledged' | 'unknown'): string => rounded(sections.reduce((all, one) => all + one[of], 0));
  return [
    `locks granted twice: ${broken('two-holders', 'renew-not-held')}; tokens that went back: ` +
      `${broken('token-back', 'token-reused') + tokensBack.length}; fenced writes let through: ${broken('fence-broken') + letThrough.length}`,
    `sections counted under their locks: ${sum('acknowledged')}, and ${sum('unknown')} that nobody knows of; ` +
      `counters that do not agree: ${miscounted.length}`,
    `history: ${verdict}, violations ${violations.length}`,
  ].join('\n');
}
