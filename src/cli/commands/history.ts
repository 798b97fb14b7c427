/** `keyval history KEY` lists the previous values of a key, and `keyval history --purge` deletes them. */
import type { KeyVersion } from '../../client/requests/history.ts';
import { usage } from '../../errors.ts';
import { purge } from '../history/purge.ts';
import { hasHistory, noPolicyError, type Selection, selectionOf } from '../history/selection.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { type BytesClient, withClient } from '../shared/connection.ts';
import { keyOptions } from '../shared/key.ts';
import { type ItemFormats, printItems } from '../shared/listing.ts';
import { bytesField, type Format, oneLine } from '../shared/output.ts';
import { note } from '../shared/streams.ts';

const VERSION_FORMATS: ItemFormats<KeyVersion<Uint8Array>> = {
  lineOf: ({ revision, replacedAt, value, hadTtl }) =>
    `${revision}\t${replacedAt.toISOString()}\t${value === null ? absenceText(hadTtl) : oneLine(value)}`,
  documentOf: ({ revision, replacedAt, value, hadTtl }) => ({
    revision: `${revision}`,
    replacedAtMs: replacedAt.getTime(),
    ...(value === null ? { value } : bytesField('value', value)),
    ...(hadTtl && { hadTtl }),
  }),
};

function absenceText(hadTtl: boolean | undefined): string {
  if (hadTtl === undefined) return '(absent or had a TTL)';
  return hadTtl ? '(had a TTL)' : '(absent)';
}

export const history: Command = {
  name: 'history',
  operands: ['KEY'],
  optionalOperands: 1,
  summary: 'list or purge the previous values of a key',
  details: [
    'Prints one line per version, newest first: its revision, the time at which it was replaced, and its value, separated by tabs and escaped as by keyval scan. Revision 0 means that the key was absent or had a TTL. The exit code is 3 if the key has no versions and no policy gives it a history.',
    '--purge permanently deletes the previous values, and leaves the current ones, which the next write or delete saves. It also works on a full node, at a quota, and after history=off. keyval rollback --at then skips these keys for the times that the deleted values covered.',
    'The nodes then erase the values from their SQLite files. The command waits for that, and names the files that it leaves. It exits with 5 if a node is down, or makes no progress for 15s or --timeout. Such a node erases the values when it can.',
  ].join('\n\n'),
  options: {
    ...keyOptions,
    limit: valueOption('maximum number of versions to list'),
    purge: flag('delete the previous values instead of listing them'),
    prefix: valueOption('with --purge, select all keys that start with this prefix, instead of KEY'),
    'dry-run': flag('with --purge, count the versions and delete nothing'),
  },
  examples: [
    ['keyval history config/flags', 'list the previous values of a key'],
    ['keyval history --purge config/password', 'delete the previous values of a key'],
    ['keyval history --purge --prefix config/', 'free the memory of the histories under a prefix'],
  ],
  async run({ operands: [operand], values, format }) {
    const purges = values.flag('purge');
    const misplaced = (purges ? ['limit'] : ['prefix', 'dry-run']).find((name) => values.isGiven(name));
    if (misplaced !== undefined) throw usage(`--${misplaced} ${purges ? 'cannot be combined with' : 'needs'} --purge`);
    if (!purges && operand === undefined) throw usage('missing KEY; usage: keyval history KEY');
    const selection = selectionOf('history --purge', operand, values);
    const limit = values.integerInRange('limit', 1) ?? Number.POSITIVE_INFINITY;
    await withClient(values, (client) =>
      purges ? purge(client, selection, format, values) : list(client, selection, format, limit),
    );
  },
};

async function list(client: BytesClient, selection: Selection, format: Format, limit: number): Promise<void> {
  const count = await printItems(client.history(selection.name), format, VERSION_FORMATS, limit);
  if (!(await hasHistory(client, selection))) {
    if (count === 0) throw noPolicyError(selection);
    note(`no policy records the changes of ${selection.label} any more, so the newest versions may be missing`);
  } else if (count === 0) note(`${selection.label} has no previous values`);
}
