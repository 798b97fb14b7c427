/** The live table of the most frequently read keys. */

import type { VNode } from 'preact';
import type { HotKey, HotKeysDocument } from '../../documents/key-json.ts';
import { keyOf } from '../shared/bytes.ts';
import { formatCount } from '../shared/format.ts';
import { Empty, Live, Notice, Page, Table, UserText } from '../shared/page.tsx';
import { useDocument } from '../shared/poll.ts';
import { shortenKey } from './key-text.ts';
import { KeysTabs, linkToKey } from './parts.tsx';

const RELOAD_MS = 2000;
const COLUMNS = [
  'Key',
  ['Reads/s', 'number'],
  'Primary',
  ['Node copies', 'number'],
  ['Near caches', 'number'],
] as const;

export function HotKeys(): VNode {
  const polled = useDocument<HotKeysDocument>('hot-keys', RELOAD_MS);
  return (
    <Page title="Hot keys" actions={<KeysTabs current="hot" />}>
      <section class="card">
        <Live polled={polled}>
          {({ keys, unreachable }) => (
            <>
              {unreachable.length > 0 && (
                <Notice tone="warning">
                  The list may be incomplete, because there is no reply from <UserText text={unreachable.join(', ')} />.
                </Notice>
              )}
              {keys.length > 0 ? (
                <HotTable keys={keys} />
              ) : (
                <Empty>
                  No key is hot. A key appears here when its reads per second approach <code>--hot-reads</code>, or
                  while it is cached.
                </Empty>
              )}
            </>
          )}
        </Live>
      </section>
    </Page>
  );
}

function HotTable({ keys }: { readonly keys: readonly HotKey[] }): VNode {
  return (
    <Table label="Hot keys" columns={COLUMNS}>
      {keys.map((hot) => {
        const key = keyOf(hot);
        return (
          <tr key={key}>
            <th scope="row" class="key-name">
              <a href={linkToKey(key)}>
                <UserText text={shortenKey(key)} />
              </a>
            </th>
            <td class="number">{formatCount(hot.readsPerSecond)}</td>
            <td>{hot.primary ?? 'Unknown'}</td>
            <td class="number">{formatCount(hot.nodeCopies)}</td>
            <td class="number">{formatCount(hot.nearCaches)}</td>
          </tr>
        );
      })}
    </Table>
  );
}
