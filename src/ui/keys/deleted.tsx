/** The deleted keys with a prefix whose history has a value, including those in subfolders. */
import type { VNode } from 'preact';
import { keyOf } from '../shared/bytes.ts';
import { formatDate } from '../shared/format.ts';
import { Empty, Live, Table, UserText } from '../shared/page.tsx';
import { usePoll } from '../shared/poll.ts';
import { linkTo } from '../shared/route.ts';
import { useSession } from '../shared/session.ts';
import { type Cursor, loadDeleted } from './key-pages.ts';
import { shortenKey } from './key-text.ts';
import { linkToKey } from './parts.tsx';

/** A reload may have to examine every version with the prefix. */
const RELOAD_MS = 30_000;

export function DeletedKeys({ prefix, cursor }: { readonly prefix: string; readonly cursor: Cursor }): VNode {
  const { api } = useSession();
  const polled = usePoll('deleted', RELOAD_MS, (signal) => loadDeleted(api, prefix, cursor, signal));
  return (
    <Live polled={polled}>
      {({ rows, next }) => (
        <>
          {rows.length === 0 ? (
            <Empty>No {cursor.after && 'further '}deleted key with this prefix has a value in its history.</Empty>
          ) : (
            <Table label="Deleted keys" columns={['Name', 'Last saved value']}>
              {rows.map((row) => (
                <tr key={keyOf(row)}>
                  <th scope="row" class="key-name">
                    <a class="key" href={linkToKey(keyOf(row))}>
                      <UserText text={shortenKey(keyOf(row))} />
                    </a>
                  </th>
                  <td class="key-time">Until {formatDate(row.replacedAtMs)}</td>
                </tr>
              ))}
            </Table>
          )}
          {next && (
            <nav class="actions key-paging" aria-label="Pages">
              <a class="button" href={linkTo('keys', { prefix: prefix || undefined, deleted: true, ...next })}>
                Next
              </a>
            </nav>
          )}
        </>
      )}
    </Live>
  );
}
