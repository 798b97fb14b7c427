/**
 * `npm run hostile`: starts a local cluster and attacks it with malformed, unauthorized and excessive traffic.
 * Well-behaved clients run at the same time and must be unaffected.
 */

import { decimal, flag, integer, runTool, seed, text, usage } from '../options.ts';
import type { Attack } from './attack.ts';
import { attacks } from './attacks/index.ts';
import { type Row, runHostile } from './run.ts';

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
  ['stolen CPU %', ({ stolenMs, wallMs }) => percent(stolenMs, wallMs)],
  ['honest op/s', ({ honest, wallMs }) => Math.round((honest.operations / wallMs) * 1000)],
  ['p50 ms', ({ honest }) => honest.p50Ms.toFixed(1)],
  ['p99 ms', ({ honest }) => honest.p99Ms.toFixed(1)],
  ['max ms', ({ honest }) => honest.maxMs.toFixed(0)],
  ['errors', ({ honest }) => honest.errors.reduce((sum, { count }) => sum + count, 0)],
  ['held', ({ failures }) => (failures.length === 0 ? 'yes' : 'NO')],
];

/** Formats the failures and notes of all attacks, which are printed below the table. */
function remarks(rows: readonly Row[]): string {
  return rows
    .flatMap(({ attack, failures, findings }) => [
      ...failures.map((text) => `${attack}: FAILED: ${text}`),
      ...findings.notes.map((text) => `${attack}: ${text}`),
    ])
    .join('\n');
}

function lastLine(rows: readonly Row[]): string {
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

const CONNECTIONS = 10_000;
const NOTES = `Attacks: ${attacks.map(({ name }) => name).join(', ')}

Exit codes: 0 all checks passed; 1 a check failed; 2 invalid options.`;

function attacksNamed(prefix: string): readonly Attack[] {
  const found = attacks.filter(({ name }) => name.startsWith(prefix));
  if (found.length > 0 && prefix !== '') return found;
  throw usage(`--only: no attack name starts with '${prefix}'; see --help`);
}

await runTool(
  {
    name: 'hostile',
    about: 'Attacks a local cluster that it starts, and checks that well-behaved clients are unaffected.',
    notes: NOTES,
    options: {
      seconds: decimal('approximate duration of each attack', 3, 600),
      only: text('run only the attacks whose names start with one of these comma-separated prefixes', null),
      connections: integer(
        `number of connections to hold open concurrently; the default needs ulimit -n ${CONNECTIONS + 2000}`,
        CONNECTIONS,
        1,
        100_000,
      ),
      requests: integer('number of requests per burst', 50_000, 1, 1_000_000),
      rate: integer('operations per second of the well-behaved clients', 300, 1, 10_000),
      seed: seed('random seed, which is printed so that a run can be repeated'),
      port: integer('port of the nodes; the next two ports are also used', 27_100, 1, 65_533),
      json: flag('print the results as JSON'),
    },
  },
  async (options) => {
    const chosen = options.only === null ? attacks : options.only.split(',').flatMap(attacksNamed);
    const say = options.json ? console.error : console.log;
    say(`seed ${options.seed}; ${chosen.length} attacks of about ${options.seconds} s; figures of the nodes are those
of all together (CPU) or of the one that grew most (memory); CPU in per cent of one core\n`);
    say(line(columns.map(([head]) => head)));
    say(line(columns.map(() => '---')));
    const rows = await runHostile({ ...options, attacks: chosen }, (row) =>
      say(line(columns.map(([, of]) => of(row)))),
    );
    say(`\n${remarks(rows)}\n\n${lastLine(rows)}`);
    if (options.json) console.log(JSON.stringify(rows, null, 2));
    return rows.every(({ failures }) => failures.length === 0) && rows.length === chosen.length ? 0 : 1;
  },
);
