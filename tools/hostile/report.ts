/** Formats the results of `npm run hostile` as a table with one row per attack, followed by a summary. */
import type { Row } from './run.ts';

const columns: readonly (readonly [head: string, of: (row: Row) => string | number])[] = [
  ['attack', ({ attack }) => attack],
  ['tried', ({ findings }) => findings.attempts],
  ['answered', ({ findings }) => findings.answered],
  ['refused', ({ findings }) => findings.refused],
  ['dropped', ({ findings }) => findings.dropped],
  ['crashes', ({ crashes }) => crashes],
  ['hangs', ({ findings }) => findings.hangs],
  ['peak MiB', ({ peakBytes }) => mebibytes(peakBytes)],
  ['growth MiB', ({ growthBytes }) => mebibytes(growthBytes)],
  ['nodes CPU %', ({ nodeCpuMs, wallMs }) => percent(nodeCpuMs, wallMs)],
  ['attacker CPU %', ({ attackerCpuMs, wallMs }) => percent(attackerCpuMs, wallMs)],
  ['others CPU %', ({ othersCpuMs, wallMs }) => percent(othersCpuMs, wallMs)],
  ['honest op/s', ({ honest, wallMs }) => Math.round((honest.operations / wallMs) * 1000)],
  ['p50 ms', ({ honest }) => honest.p50Ms.toFixed(1)],
  ['p99 ms', ({ honest }) => honest.p99Ms.toFixed(1)],
  ['max ms', ({ honest }) => honest.maxMs.toFixed(0)],
  ['errors', ({ honest }) => honest.errors.reduce((sum, { count }) => sum + count, 0)],
  ['held', ({ failures }) => (failures.length === 0 ? 'yes' : 'NO')],
];

export const heading: string = `${line(columns.map(([head]) => head))}\n${line(columns.map(() => '---'))}`;

export function rowText(row: Row): string {
  return line(columns.map(([, of]) => of(row)));
}

/** Formats the failures and notes of all attacks, which are printed below the table. */
export function remarks(rows: readonly Row[]): string {
  return rows
    .flatMap(({ attack, failures, findings }) => [
      ...failures.map((text) => `${attack}: FAILED: ${text}`),
      ...findings.notes.map((text) => `${attack}: ${text}`),
    ])
    .join('\n');
}

export function lastLine(rows: readonly Row[]): string {
  const failed = rows.filter(({ failures }) => failures.length > 0).length;
  const sum = (of: (row: Row) => number): number => rows.reduce((total, row) => total + of(row), 0);
  const highest = (of: (row: Row) => number): number => Math.max(0, ...rows.map(of));
  return [
    `${rows.at(-1)?.crashes ?? 0} crashes, ${sum(({ findings }) => findings.hangs)} hangs`,
    `memory growth at most ${mebibytes(highest(({ growthBytes }) => growthBytes))} MiB`,
    `honest p99 at most ${highest(({ honest }) => honest.p99Ms).toFixed(1)} ms`,
    `${rows.length - failed} passed, ${failed} failed`,
  ].join('; ');
}

function mebibytes(bytes: number): number {
  return Math.round(bytes / 2 ** 20);
}

function percent(ms: number, wallMs: number): number {
  return Math.round((ms / wallMs) * 100);
}

function line(cells: readonly (string | number)[]): string {
  return `| ${cells.join(' | ')} |`;
}
