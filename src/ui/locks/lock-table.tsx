/** The searchable live table of the held locks. */

import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { LockDocument, LockListDocument } from '../../documents/lock-json.ts';
import { keyOf } from '../shared/bytes.ts';
import { counted, formatCount, formatDuration } from '../shared/format.ts';
import { Badge, Empty, Live, Table, UserText } from '../shared/page.tsx';
import { useDocument } from '../shared/poll.ts';
import { type Query, withQuery } from '../shared/query.ts';
import { linkTo, navigate, type Route } from '../shared/route.ts';
import {
  Clipped,
  HolderName,
  Kind,
  Lease,
  LockLink,
  MissingNotice,
  PrefixSelect,
  type Scope,
  useStableOrder,
} from './parts.tsx';

const POLL_MS = 2000;
const TYPING_PAUSE_MS = 200;
const SEARCH_LENGTH_MAX = 256;

export function LockTable({ scope, query }: { readonly scope: Scope; readonly query: Route['query'] }): VNode {
  const search = query.get('search') ?? '';
  const path = withQuery('locks', { prefix: scope.prefix || undefined, search: search || undefined });
  const polled = useDocument<LockListDocument>(path, POLL_MS);
  const hrefWith = (change: Query): string => linkTo('locks', { ...Object.fromEntries(query), ...change });
  return (
    <section class="card">
      <div class="lock-filters">
        <SearchField
          search={search}
          onSearch={(text) => navigate(hrefWith({ search: text || undefined }), { replace: true })}
        />
        <PrefixSelect scope={scope} onSelect={(prefix) => navigate(hrefWith({ prefix }))} />
      </div>
      <Live polled={polled}>{(list) => <Listing list={list} search={search} />}</Live>
    </section>
  );
}

/** Reports the text after a pause in typing. A change of `search` from elsewhere, such as a link, replaces the text. */
function SearchField({ search, onSearch }: { readonly search: string; onSearch(text: string): void }): VNode {
  const [text, setText] = useState(search);
  const reported = useRef(search);
  const latestOnSearch = useRef(onSearch);
  latestOnSearch.current = onSearch;
  useEffect(() => {
    if (search !== reported.current) setText(search);
    reported.current = search;
  }, [search]);
  useEffect(() => {
    const timer = setTimeout(() => {
      if (text === reported.current) return;
      reported.current = text;
      latestOnSearch.current(text);
    }, TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [text]);
  return (
    <label class="lock-search">
      Search
      <input
        type="search"
        placeholder="Key, holder, waiter or label"
        maxLength={SEARCH_LENGTH_MAX}
        spellcheck={false}
        value={text}
        onInput={({ currentTarget }) => setText(currentTarget.value)}
      />
    </label>
  );
}

function Listing({ list, search }: { readonly list: LockListDocument; readonly search: string }): VNode {
  const { locks, matching } = list;
  return (
    <>
      <MissingNotice missing={list} />
      {locks.length === 0 ? (
        <NoLocks search={search} isComplete={!list.truncated} />
      ) : (
        <>
          <p class="hint">
            {matching > locks.length
              ? `Showing ${formatCount(locks.length)} of ${counted(matching, 'lock')}. Search to find the others.`
              : `${counted(matching, 'lock')}.`}{' '}
            Locks with the most waiters come first, then those held longest.
          </p>
          <Rows locks={locks} />
        </>
      )}
    </>
  );
}

function NoLocks({ search, isComplete }: { readonly search: string; readonly isComplete: boolean }): VNode {
  if (!isComplete) return <Empty>No locks were found, but the result is incomplete.</Empty>;
  if (search === '')
    return (
      <Empty>
        No lock is held. To see one here, run <code>keyval lock demo -- sleep 60</code>
      </Empty>
    );
  return (
    <Empty>
      No held lock matches “<UserText text={search} />
      ”. <a href={linkTo('locks/show', { key: search })}>Show the recent losses of the lock with this key</a>
    </Empty>
  );
}

function Rows({ locks }: { readonly locks: readonly LockDocument[] }): VNode {
  const ordered = useStableOrder(locks, keyOf);
  const key = (
    <>
      Key<span class="lock-holders-below"> and holders</span>
    </>
  );
  return (
    <Table
      label="Held locks"
      columns={[
        key,
        ['Waiters', 'number'],
        ['Holders', 'lock-holders'],
        ['Held for', 'number'],
        'Kind',
        'Lease left',
        'Label',
      ]}
    >
      {ordered.map(([id, lock]) => (
        <Row key={id} lock={lock} />
      ))}
    </Table>
  );
}

function Row({ lock }: { readonly lock: LockDocument }): VNode {
  const { holders, holderCount, waiterCount } = lock;
  const [first] = holders;
  const holderNames = (): VNode => (
    <>
      {first && <HolderName holder={first} />}
      {holderCount > 1 && <span class="hint"> and {formatCount(holderCount - 1)} more</span>}
    </>
  );
  return (
    <tr>
      <th scope="row">
        <LockLink lock={lock} />
        <div class="lock-holders-below">{holderNames()}</div>
      </th>
      <td class="number">
        {waiterCount > 0 ? (
          <Badge tone="warning">{formatCount(waiterCount)} waiting</Badge>
        ) : (
          <span class="hint">0</span>
        )}
      </td>
      <td class="lock-holders">{holderNames()}</td>
      <td class="number">{first && formatDuration(first.heldMs)}</td>
      <td>
        <Kind lock={lock} />
      </td>
      <td>{first && <Lease holder={first} />}</td>
      <td>
        <Clipped text={first?.label ?? ''} />
      </td>
    </tr>
  );
}
