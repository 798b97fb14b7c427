/** `keyval locks ls` lists the locks that are currently held anywhere in the cluster. */
import type { LockInfo, LockList } from '../../client/admin/lock-admin.ts';
import { ExitCode } from '../../errors.ts';
import { LOCKS_LISTED_MAX } from '../../protocol/lock-facts.ts';
import type { Action } from '../shared/action-command.ts';
import { printResults } from '../shared/output.ts';
import { note } from '../shared/streams.ts';
import { fittedTable, shortened } from '../shared/table.ts';
import {
  holderName,
  keyText,
  leaseText,
  lockDocument,
  missingDocument,
  missingLines,
  modeText,
  shownText,
  timeText,
} from './text.ts';

export const lsAction: Action = {
  name: 'ls',
  acceptsAnyCluster: true,
  synopsis: 'ls [--prefix P] [--search TEXT] [--limit N]',
  summary:
    'list the held locks, sorted by number of waiters and then by time held. The exit code is 1 if some nodes or partitions do not reply, or if the search is incomplete',
  options: ['prefix', 'search', 'limit'],
  check(values) {
    values.integerInRange('limit', 1, LOCKS_LISTED_MAX);
  },
  async run({ client, values, format }) {
    const prefix = values.text('prefix');
    const search = values.text('search');
    const limit = values.integerInRange('limit', 1, LOCKS_LISTED_MAX);
    const found = await client.admin().locks({
      ...(prefix === undefined ? {} : { prefix }),
      ...(search === undefined ? {} : { search }),
      ...(limit === undefined ? {} : { limit }),
    });
    const lines = found.locks.map(lockDocument);
    await printResults(format, {
      document: { locks: lines, ...missingDocument(found) },
      lines,
      text: search && lines.length === 0 ? 'no lock matches the search' : lsText(found.locks),
    });
    const missing = missingLines(found);
    for (const line of [...truncationNotes(found), ...missing]) note(line);
    return missing.length === 0 ? ExitCode.ok : ExitCode.error;
  },
};

const HEADINGS = ['KEY', 'MODE', 'HOLDER', 'TOKEN', 'HELD', 'LEASE LEFT', 'WAITERS', 'LABEL'];
/** The columns to drop, in this order, if the terminal is too narrow. */
const OPTIONAL_COLUMNS = ['LEASE LEFT', 'MODE', 'TOKEN', 'LABEL'];

export function lsText(locks: readonly LockInfo[]): string {
  const rows = locks.flatMap(rowsOf);
  return rows.length === 0 ? 'no lock is held' : fittedTable([HEADINGS, ...rows], OPTIONAL_COLUMNS);
}

export function truncationNotes({ locks, matching }: LockList): string[] {
  return matching > locks.length ? [`${locks.length} of ${matching} locks; --limit shows more`] : [];
}

function rowsOf(lock: LockInfo): string[][] {
  const { holders, holderCount, waiterCount } = lock;
  const key = shortened(keyText(lock));
  const rows = holders.map((holder) => [
    key,
    modeText(holder, lock),
    holderName(holder),
    `${holder.token}`,
    timeText(holder.heldMs),
    leaseText(holder),
    `${waiterCount}`,
    shownText(holder.label),
  ]);
  const more = holderCount - holders.length;
  return more > 0 ? [...rows, [key, '-', `and ${more} more`, '-', '-', '-', `${waiterCount}`, '-']] : rows;
}
