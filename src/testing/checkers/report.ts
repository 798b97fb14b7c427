/**
 * Formats the result of a history check as text: each violation with the operations that prove it, followed by a
 * summary table.
 */

import { largestOf } from '../../base/arrays.ts';
import { describeRequest, describeResponse, show } from './describe.ts';
import type { Operation } from './history/operation.ts';
import type { Verdict, Violation } from './judge.ts';
import { rules } from './rules.ts';
import type { Summary } from './summary.ts';

const NS_PER_MS = 1e6;
const NS_PER_S = 1e9;

/** The number of violations that are reported in detail. For the rest, only the key and rule are listed. */
const DETAILED_VIOLATIONS_MAX = 10;

/** The maximum number of operations that are listed for one violation. */
const LISTED_OPERATIONS_MAX = 24;

/** Returns a multi-line report of the verdict, without a trailing newline. */
export function formatVerdict(verdict: Verdict): string {
  const { source, violations, undecided, summary } = verdict;
  const parts = [`${source}: ${headline(verdict)}`];
  for (const violation of violations.slice(0, DETAILED_VIOLATIONS_MAX)) parts.push(formatViolation(violation));
  const omitted = violations.slice(DETAILED_VIOLATIONS_MAX);
  if (omitted.length > 0)
    parts.push(['Further violations:', ...omitted.map(({ key, rule }) => `  ${show(key)}  ${rule}`)].join('\n'));
  if (undecided.length > 0) parts.push(formatUndecided(undecided));
  parts.push(formatSummary(summary));
  return parts.join('\n\n');
}

function headline({ verdict, violations, undecided, summary }: Verdict): string {
  const operations = `${count(summary.calls, 'operation')} on ${count(summary.keys, 'key')}`;
  if (verdict === 'linearizable') return `linearizable, ${operations}`;
  if (verdict === 'violation') return `VIOLATION on ${count(violations.length, 'key')}, ${operations}`;
  return `UNDECIDED on ${count(undecided.length, 'key')}, ${operations}`;
}

function formatViolation({ family, key, rule, why, operations }: Violation): string {
  return [`${family} ${show(key)}: ${rule}. ${rules[rule]}`, ...formatOperations(operations), `  Why: ${why}`].join(
    '\n',
  );
}

/** Formats operations as table rows that show the client, the timestamps, the request and the response. */
function formatOperations(operations: readonly Operation[]): string[] {
  const listed = operations.slice(-LISTED_OPERATIONS_MAX);
  const rows = listed.map((operation) => [
    `id ${operation.id}`,
    operation.client,
    formatTimestamp(operation.sentAt),
    formatTimestamp(operation.answeredAt),
    describeRequest(operation),
    describeResponse(operation),
    `line ${operation.line}`,
  ]);
  const lines = table([['', 'client', 'sent ms', 'returned ms', 'request', 'response', ''], ...rows], 2, 4);
  const left = operations.length - listed.length;
  return left > 0 ? [`  (${count(left, 'earlier operation')} not listed)`, ...lines] : lines;
}

function formatTimestamp(ns: number): string {
  return Number.isFinite(ns) ? (ns / NS_PER_MS).toFixed(6) : '-';
}

function formatUndecided(keys: readonly string[]): string {
  const named = keys.slice(0, DETAILED_VIOLATIONS_MAX).map(show).join(', ');
  const more = keys.length > DETAILED_VIOLATIONS_MAX ? ` and ${keys.length - DETAILED_VIOLATIONS_MAX} more` : '';
  return `Undecided: ${named}${more}. The search reached its step limit because too many operations are concurrent or have unknown outcomes; raise --max-steps.`;
}

function formatSummary(summary: Summary): string {
  const header = ['operation', 'calls', 'ok', 'fail', 'unknown'];
  const rows = [...summary.byKind, { kind: 'all', ...summary }].map(({ kind, calls, ok, fail, unknown }) => [
    kind,
    ...[calls, ok, fail, unknown].map((n) => n.toLocaleString('en')),
  ]);
  const share = (summary.unknownShare * 100).toFixed(2);
  const seconds = (summary.durationNs / NS_PER_S).toFixed(3);
  return [
    ...table([header, ...rows], 1, 5),
    `  ${count(summary.keys, 'key')}, ${count(summary.clients, 'client')}, ${seconds} s of history, ${share} % unknown`,
  ].join('\n');
}

/**
 * Formats rows as lines with aligned columns. Columns from `rightFrom` (inclusive) to `rightTo` (exclusive) are
 * right-aligned.
 */
function table(rows: readonly (readonly string[])[], rightFrom: number, rightTo: number): string[] {
  const width = (column: number) => largestOf(rows.map((row) => (row[column] ?? '').length));
  const widths = (rows[0] ?? []).map((_, column) => width(column));
  const pad = (cell: string, column: number) => {
    const columns = widths[column] as number;
    return column >= rightFrom && column < rightTo ? cell.padStart(columns) : cell.padEnd(columns);
  };
  return rows.map((row) => `  ${row.map(pad).join('  ')}`.trimEnd());
}

function count(n: number, what: string): string {
  return `${n.toLocaleString('en')} ${what}${n === 1 ? '' : 's'}`;
}
