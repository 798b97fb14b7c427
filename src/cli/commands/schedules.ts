/** `keyval schedules` lists the schedules of `kv.schedule`, or shows, pauses, resumes, runs or removes one of them. */
import { printable } from '../../base/printable.ts';
import type { ScheduleInfo } from '../../client/admin/schedule-info.ts';
import { missingScheduleError, SCHEDULES_LISTED_MAX } from '../../client/admin/schedules.ts';
import { formatKey } from '../../client/input/key-in-errors.ts';
import { RESTORED_TEXT, type ScheduleHistoryEntry } from '../../client/recipes/schedule-state.ts';
import { ExitCode, type KeyvalError, usage } from '../../errors.ts';
import { timeText } from '../locks/text.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { quoted } from '../shared/key.ts';
import { type Format, printResult, printResults } from '../shared/output.ts';
import { quoteForShell } from '../shared/shell.ts';
import { note } from '../shared/streams.ts';
import { fittedTable, shortened, table } from '../shared/table.ts';
import { exactTimeText, parseZonedTime } from '../shared/time.ts';
import type { Values } from '../shared/values.ts';

const HEADINGS = ['NAME', 'SCHEDULE', 'LAST RUN', 'RESULT', 'NEXT RUN', 'STATE', 'MANUAL RUN', 'ERROR'];
const HISTORY_HEADINGS = ['OCCURRENCE', 'ATTEMPT', 'STARTED', 'DURATION', 'RESULT', 'PROCESS', 'ERROR'];

const ACTIONS = { history: showHistory, pause, resume, run: requestRun, remove };
type Action = keyof typeof ACTIONS;

export const schedules: Command = {
  name: 'schedules',
  operands: [],
  summary: 'list, pause, resume or run schedules',
  details:
    'Times are in UTC. A schedule is failed from the last attempt of a failed occurrence until that occurrence or a later one succeeds. It is overdue if its next run is more than a minute late, because no process runs it or the previous run has not ended. The exit code is 1 if a listed schedule is overdue. --output json adds durations, attempts and longer error texts.',
  options: {
    prefix: valueOption('list only names that start with this prefix'),
    limit: valueOption('maximum number of schedules to list: 1 to 10000', '1000'),
    history: valueOption('list the last 20 runs of the schedule with this name'),
    pause: valueOption('pause the schedule with this name'),
    resume: valueOption('resume the schedule with this name'),
    run: valueOption('request one run of the schedule with this name'),
    occurrence: valueOption('with --run, the time of the failed or missed occurrence to run', 'now'),
    force: flag('with --occurrence, run it although no record shows whether it has succeeded'),
    remove: valueOption('delete the state of the retired schedule with this name'),
  },
  examples: [
    ['keyval schedules', 'list the schedules as a table'],
    ['keyval schedules --output json', 'print them as JSON'],
  ],
  async run({ values, format }) {
    const action = selectAction(values);
    if (action === undefined) return await list(values, format);
    await ACTIONS[action](values.text(action) as string, values, format);
    return ExitCode.ok;
  },
};

/** Returns the requested action, or undefined for the listing. Throws KV_USAGE if options conflict. */
function selectAction(values: Values): Action | undefined {
  const [action, other] = (Object.keys(ACTIONS) as Action[]).filter((name) => values.isGiven(name));
  if (other !== undefined) throw usage(`--${action} cannot be combined with --${other}; use one command for each`);
  if (action !== 'run' && values.isGiven('occurrence')) throw usage('--occurrence requires --run NAME');
  if (values.isGiven('force') && !values.isGiven('occurrence')) throw usage('--force requires --occurrence TIME');
  if (action === undefined) return action;
  for (const name of [action, 'occurrence']) values.rejectRepeated(name, 'use one command for each');
  const filter = ['prefix', 'limit'].find((name) => values.isGiven(name));
  if (filter !== undefined) throw usage(`--${filter} applies to the listing and cannot be combined with --${action}`);
  return action;
}

async function list(values: Values, format: Format): Promise<number> {
  const options = { prefix: values.text('prefix'), limit: values.integerInRange('limit', 1, SCHEDULES_LISTED_MAX) };
  const document = await withClient(values, (client) => client.admin().schedules(options)).catch((error) => {
    if (error?.code === 'KV_FORBIDDEN' && format === 'table')
      note('pass --prefix with a prefix for which the user has the read permission');
    throw error;
  });
  const rows = document.schedules.map(rowOf);
  const optional = ['SCHEDULE', 'LAST RUN', 'ERROR', 'MANUAL RUN'];
  const text = rows.length === 0 ? 'no schedules' : fittedTable([HEADINGS, ...rows], optional);
  await printResults(format, { document: { ...document }, lines: document.schedules, text });
  if (format === 'table') for (const schedule of document.schedules) if (schedule.failed) note(adviceFor(schedule));
  if (document.truncated) note('there are more schedules; use --limit or --prefix');
  return document.schedules.some(({ overdue }) => overdue) ? ExitCode.error : ExitCode.ok;
}

async function showHistory(name: string, values: Values, format: Format): Promise<void> {
  const runs = await withClient(values, (client) => client.admin().scheduleHistory(name));
  const text = runs.length === 0 ? 'no runs' : table([HISTORY_HEADINGS, ...runs.map(historyRowOf)]);
  await printResults(format, { document: { name, runs }, lines: runs, text });
}

async function pause(name: string, values: Values, format: Format): Promise<void> {
  await withClient(values, (client) => client.admin().pauseSchedule(name));
  await printResult(format, { name, paused: true }, `paused ${formatKey(name)}`);
  note('a run in progress continues, and a manual run that has not started is cancelled');
}

async function resume(name: string, values: Values, format: Format): Promise<void> {
  await withClient(values, (client) => client.admin().resumeSchedule(name));
  await printResult(format, { name, paused: false }, `resumed ${formatKey(name)}`);
  note('the latest missed occurrence runs now, if there is one and maxLateMs allows it');
}

async function requestRun(name: string, values: Values, format: Format): Promise<void> {
  const time = values.text('occurrence');
  const scheduledAtMs = time === undefined ? undefined : parseTime(time);
  // The client's message names an option of the API and a Unix time.
  const onError = (error: KeyvalError): never => {
    if (time === undefined || error.code !== 'KV_USAGE') throw error;
    throw usage(`--occurrence must be the time of a past occurrence, got ${quoted(time)}`);
  };
  const manual = await withClient(values, (client) =>
    client
      .admin()
      .runSchedule(name, { scheduledAtMs, force: values.flag('force') })
      .catch(onError),
  );
  await printResult(
    format,
    { name, manual },
    `requested a run of ${formatKey(name)} for ${formatTime(manual.scheduledAtMs)}`,
  );
  note(
    `one of the schedule's processes starts it when no other run is in progress; see: ${commandFor('history', name)}`,
  );
}

async function remove(name: string, values: Values, format: Format): Promise<void> {
  if (!(await withClient(values, (client) => client.admin().removeSchedule(name)))) throw missingScheduleError(name);
  await printResult(format, { removed: name }, `removed ${formatKey(name)}`);
}

function rowOf({ name, spec, last, nextAtMs, overdue, failed, pausedAtMs, manual }: ScheduleInfo): string[] {
  const isPaused = typeof pausedAtMs === 'number';
  const next = `${formatTime(isPaused ? null : nextAtMs)}${overdue ? ' (overdue)' : ''}`;
  const state = [failed && 'failed', isPaused && 'paused'].filter(Boolean).join(', ') || 'active';
  const lastRun = [formatTime(last?.scheduledAtMs), last?.result ?? '-'];
  return [name, spec, ...lastRun, next, state, manual?.result ?? '-', last?.error ?? '-'].map(shortened);
}

function historyRowOf(run: ScheduleHistoryEntry): string[] {
  return [
    formatTime(run.scheduledAtMs),
    `${run.attempt}${run.manual ? ' (manual)' : ''}`,
    formatTime(run.startedAtMs),
    run.durationMs === null ? '-' : timeText(run.durationMs),
    run.attempt === 0 ? 'skipped' : run.result,
    run.process ?? '-',
    run.error ?? '-',
  ];
}

/** Returns what an operator can do about a failed schedule. */
function adviceFor({ name, last, manual }: ScheduleInfo): string {
  const problem = `${formatKey(name)} has failed`;
  if (last?.result !== 'failed' || manual?.result === 'requested' || manual?.result === 'running')
    return `${problem}, and another run is pending; see: ${commandFor('history', name)}`;
  const command = `${commandFor('run', name)} --occurrence ${formatTime(last.scheduledAtMs)}`;
  if (last.error !== RESTORED_TEXT) return `${problem}; repeat it with: ${command}`;
  return `${problem}: ${RESTORED_TEXT}; if your own records show that it did not, run it with: ${command} --force`;
}

/** Returns a command that is safe to paste into a shell. A name that could not be pasted is left to the operator. */
function commandFor(action: Action, name: string): string {
  // Shells disagree about backslashes in single quotes.
  if (printable(name, 'exact') !== name) return `keyval schedules --${action} NAME`;
  const word = /^[\w./:-]+$/.test(name) ? name : quoteForShell(name);
  return `keyval schedules --${action}${name.startsWith('-') ? '=' : ' '}${word}`;
}

/** Prints milliseconds unless they are 0, because the exact time identifies an occurrence. */
function formatTime(ms: number | null | undefined): string {
  return ms ? exactTimeText(ms) : '-';
}

function parseTime(text: string): number {
  const ms = parseZonedTime(text);
  if (ms !== null) return ms;
  throw usage(
    `--occurrence must be a valid time with a zone, such as 2026-03-01T02:30:00Z, got ${quoted(text)}; copy it from --history`,
  );
}
