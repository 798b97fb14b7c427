/** The live lists of the busiest users, clients and keys. The nodes sample only while this view is visible. */
import type { ComponentChildren, VNode } from 'preact';
import type { TopJson } from '../../documents/top-json.ts';
import { shortenKey } from '../keys/key-text.ts';
import { linkToKey } from '../keys/parts.tsx';
import { keyOf } from '../shared/bytes.ts';
import { formatCount } from '../shared/format.ts';
import { Card, Empty, Live, Notice, Page, Table, UserText } from '../shared/page.tsx';
import { useDocument } from '../shared/poll.ts';
import { linkTo, type Route } from '../shared/route.ts';

const PAUSE_MS = 1000;
const LABELS = { all: 'All', reads: 'Reads', writes: 'Writes', locks: 'Locks', other: 'Other' } as const;
const KEY_KINDS = ['reads', 'writes', 'locks'] as const;
const KINDS = [...KEY_KINDS, 'other'] as const;
const ORDERS = ['all', ...KEY_KINDS] as const;

export function TopView({ route }: { readonly route: Route }): VNode {
  const by = ORDERS.find((order) => order === route.query.get('by')) ?? 'all';
  // The counts of a one-second sample are also rates.
  const polled = useDocument<TopJson<'Top'>>(`top?duration=1s&by=${by}`, PAUSE_MS);
  const tabs = (
    <nav class="tabs" aria-label="Sort by">
      {ORDERS.map((order) => (
        <a key={order} href={linkTo('top', { by: order })} aria-current={order === by ? 'page' : undefined}>
          {LABELS[order]}
        </a>
      ))}
    </nav>
  );
  return (
    <Page title="Top" actions={tabs}>
      <Live polled={polled}>
        {({ users, clients, keys, missing }) => (
          <>
            {missing.map(({ node, message }) => (
              <Notice key={node} tone="warning">
                <UserText text={`${node} is not included: ${message}`} />
              </Notice>
            ))}
            <List title="Users" rows={users} columns={{ User: userCell }} />
            {clients === null ? (
              <Notice tone="info">Listing clients and other users needs the admin permission for all keys.</Notice>
            ) : (
              <List title="Clients" rows={clients} columns={CLIENT_COLUMNS} />
            )}
            <List title="Keys" rows={keys} columns={{ Key: keyCell }} kinds={KEY_KINDS} />
          </>
        )}
      </Live>
    </Page>
  );
}

/** The cell of each column, by its heading. */
type Columns<Row> = Readonly<Record<string, (row: Row) => ComponentChildren>>;

const CLIENT_COLUMNS: Columns<TopJson<'client'>> = {
  Client: ({ name }) => (name === '' ? 'Unnamed' : <UserText text={shortenKey(name)} />),
  User: userCell,
  Protocol: ({ protocol }) => ({ native: 'Native', redis: 'Redis', http: 'HTTP' })[protocol],
  From: ({ host }) => host,
};

function userCell({ user }: TopJson<'user'>): ComponentChildren {
  return user === null ? (
    'No user'
  ) : (
    <span class="one-line">
      <UserText text={user} />
    </span>
  );
}

function keyCell(row: TopJson<'key'>): VNode {
  const text = <UserText text={shortenKey(keyOf(row) + (row.truncated ? '…' : ''))} />;
  return row.truncated || row.reads + row.writes === 0 ? text : <a href={linkToKey(keyOf(row))}>{text}</a>;
}

interface ListProps<Row> {
  readonly title: string;
  readonly rows: readonly Row[];
  readonly columns: Columns<Row>;
  readonly kinds?: readonly (typeof KINDS)[number][];
}

function List<Row extends TopJson<'counts'>>({ title, rows, columns, kinds = KINDS }: ListProps<Row>): VNode {
  const headings = [...Object.keys(columns), ...kinds.map((kind) => [`${LABELS[kind]}/s`, 'number'] as const)];
  return (
    <Card title={title}>
      {rows.length === 0 ? (
        <Empty>The last sample has no matching requests.</Empty>
      ) : (
        <div class="top-list">
          <Table label={title} columns={headings}>
            {rows.map((row, rank) => (
              <tr key={rank}>
                {Object.values(columns).map((cellOf, at) => (
                  <td key={at} class={at === 0 ? 'key-name' : undefined}>
                    {cellOf(row)}
                  </td>
                ))}
                {kinds.map((kind) => (
                  <td key={kind} class="number">
                    <span class="top-label">{LABELS[kind]}/s</span>
                    {formatCount(row[kind])}
                  </td>
                ))}
              </tr>
            ))}
          </Table>
        </div>
      )}
    </Card>
  );
}
