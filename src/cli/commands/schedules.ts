/** `keyval schedules` lists the schedules of `kv.schedule`, or removes a retired one. */
import type { ScheduleInfo } from '../../client/admin/schedule-info.ts';
import { SCHEDULES_LISTED_MAX } from '../../client/admin/schedules.ts';
import { formatKey } from '../../client/input/key-in-errors.ts';
import { ExitCode, KeyvalError } from '../../errors.ts';
import type { Command } from '../shared/command.ts';
import { valueOption } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { printResults } from '../shared/output.ts';
import { note } from '../shared/streams.ts';
import { fittedTable, shortened } from '../shared/table.ts';

const HEADINGS = ['NAME', 'SCHEDULE', 'LAST RUN', 'RESULT', 'NEXT RUN', 'ERROR'];

export const schedules: Command = {
  name: 'schedules',
  operands: [],
  summary: 'list the schedules with their last result and next run',
  details:
    'Times are in UTC. A schedule is overdue if its next run is more than a minute late, because no process runs it or the previous run has not ended. The exit code is 1 if a listed schedule is overdue. --output json adds durations, attempts and longer error texts.',
  options: {
    prefix: valueOption('list only names that start with this prefix'),
    limit: valueOption('maximum number of schedules to list: 1 to 10000', '1000'),
    remove: valueOption('delete the state of the retired schedule with this name'),
  },
  examples: [
    ['keyval schedules', 'list the schedules as a table'],
    ['keyval schedules --output json', 'print them as JSON'],
  ],
  async run({ values, format }) {
    const name = values.text('remove');
    if (name !== undefined) {
      if (!(await withClient(values, (client) => client.admin().removeSchedule(name))))
        throw new KeyvalError('KV_NOT_FOUND', `no schedule is named ${formatKey(name)}; see 'keyval schedules'`);
      const document = { removed: name };
      await printResults(format, { document, lines: [document], text: `removed ${formatKey(name)}` });
      return ExitCode.ok;
    }
    const options = { prefix: values.text('prefix'), limit: values.integerInRange('limit', 1, SCHEDULES_LISTED_MAX) };
    const document = await withClient(values, (client) => client.admin().schedules(options));
    const rows = document.schedules.map(rowOf);
    const text =
      rows.length === 0 ? 'no schedules' : fittedTable([HEADINGS, ...rows], ['SCHEDULE', 'LAST RUN', 'ERROR']);
    await printResults(format, { document: { ...document }, lines: document.schedules, text });
    if (document.truncated) note('there are more schedules; use --limit or --prefix');
    return document.schedules.some(({ overdue }) => overdue) ? ExitCode.error : ExitCode.ok;
  },
};

function rowOf({ name, spec, last, nextAtMs, overdue }: ScheduleInfo): string[] {
  const time = (ms?: number | null): string => (ms ? `${new Date(ms).toISOString().slice(0, 19)}Z` : '-');
  const next = `${time(nextAtMs)}${overdue ? ' (overdue)' : ''}`;
  return [name, spec, time(last?.scheduledAtMs), last?.result ?? '-', next, last?.error ?? '-'].map(shortened);
}
