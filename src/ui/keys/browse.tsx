/**
 * The key browser: one live page of the folders and keys with a prefix.
 *
 * It polls the visible page, because a watch would first list the entire prefix.
 */
import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { resolveEscapes } from '../../base/raw-text.ts';
import { escapeText } from '../shared/escape.ts';
import { formatBytes } from '../shared/format.ts';
import { Empty, Live, Notice, Page, Table, UserText } from '../shared/page.tsx';
import { usePoll } from '../shared/poll.ts';
import { linkTo, navigate, type Route } from '../shared/route.ts';
import { may, useSession } from '../shared/session.ts';
import { DeletedKeys } from './deleted.tsx';
import { type Cursor, cursorOf, type KeyPage, loadPage, type Row } from './key-pages.ts';
import { fitsInUrl, folderOf, shortenKey } from './key-text.ts';
import {
  Breadcrumbs,
  EscapeNote,
  formatTtl,
  KeysTabs,
  type Layout,
  linkToKey,
  linkToPrefix,
  TooLong,
} from './parts.tsx';
import { Usage } from './usage.tsx';

const RELOAD_MS = 2000;
/** Each folder costs a request to every primary, so a page is reloaded this much later for each of its folders. */
const RELOAD_MS_PER_FOLDER = 200;
const LAYOUTS = [
  ['folders', 'Folders'],
  ['flat', 'Flat list'],
  ['deleted', 'Deleted'],
  ['usage', 'Usage'],
] as const;

interface View {
  readonly prefix: string;
  readonly layout: Layout;
}

export function Browse({ route: { query } }: { readonly route: Route }): VNode {
  const { user } = useSession();
  const prefix = query.get('prefix') ?? '';
  const layout = LAYOUTS.find(([name]) => query.has(name))?.[0] ?? 'folders';
  const cursor = cursorOf(query);
  const newKey = may(user, 'write', prefix) ? prefix : user.permissions.write.find((own) => own.startsWith(prefix));

  // Opening a folder removes the focused link, so the focus moves to the new rows.
  const results = useRef<HTMLDivElement>(null);
  const href = linkTo('keys', { prefix, layout, ...cursor });
  const shownHref = useRef(href);
  useLayoutEffect(() => {
    if (shownHref.current !== href && document.activeElement === document.body) {
      results.current?.focus({ preventScroll: true });
      scrollTo(0, 0);
    }
    shownHref.current = href;
  }, [href]);

  const actions = (
    <>
      <KeysTabs current="browse" />
      {newKey !== undefined && (
        <a class="button primary" href={linkTo('keys/new', { prefix: newKey || undefined })}>
          New key
        </a>
      )}
    </>
  );
  return (
    <Page title="Keys" actions={actions}>
      <section class="card">
        <div class="key-toolbar">
          <PrefixField prefix={prefix} layout={layout} />
          <nav class="tabs" aria-label="Layout">
            {LAYOUTS.map(([name, label]) => (
              <a key={name} href={linkToPrefix(prefix, name)} aria-current={name === layout ? 'true' : undefined}>
                {label}
              </a>
            ))}
          </nav>
        </div>
        <Breadcrumbs path={prefix} layout={layout} />
        <div ref={results} class="stack key-results" tabIndex={-1}>
          <Results key={href} prefix={prefix} layout={layout} cursor={cursor} />
        </div>
      </section>
    </Page>
  );
}

function PrefixField({ prefix, layout }: View): VNode {
  const [typed, setTyped] = useState('');
  useLayoutEffect(() => setTyped(escapeText(prefix)), [prefix]);
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault();
    navigate(linkToPrefix(resolveEscapes(typed), layout));
  };
  return (
    <form onSubmit={onSubmit}>
      <input
        aria-label="Prefix"
        placeholder="Prefix, such as app/config/"
        autocomplete="off"
        autocapitalize="none"
        spellcheck={false}
        value={typed}
        onInput={(event) => setTyped(event.currentTarget.value)}
      />
      <button type="submit">Show</button>
      <EscapeNote typed={typed} />
    </form>
  );
}

interface ResultsProps extends View {
  readonly cursor: Cursor;
}

/** The node rejects a listing that is wider than the user's permissions, so the permitted prefixes are shown instead. */
function Results({ prefix, layout, cursor }: ResultsProps): VNode {
  const { user } = useSession();
  if (!fitsInUrl(prefix)) return <TooLong what="prefix" />;
  const { read } = user.permissions;
  const narrower = read.some((own) => prefix.startsWith(own)) ? [] : read.filter((own) => own.startsWith(prefix));
  if (narrower.length > 0)
    return (
      <>
        <p class="hint">You may read the keys with these prefixes{user.truncated && ', and with others'}.</p>
        <Rows rows={narrower.toSorted().map((name) => ({ name, details: null }))} prefix="" layout={layout} />
      </>
    );
  if (!may(user, 'read', prefix))
    return <Notice tone="info">You do not have the permission to read {prefix === '' ? 'any' : 'these'} keys.</Notice>;
  if (layout === 'usage') return <Usage prefix={prefix} />;
  if (layout === 'deleted') return <DeletedKeys prefix={prefix} cursor={cursor} />;
  return <LivePage prefix={prefix} layout={layout} cursor={cursor} />;
}

function reloadMsOf({ rows }: KeyPage): number {
  return RELOAD_MS + RELOAD_MS_PER_FOLDER * rows.filter(({ details }) => details === null).length;
}

function LivePage({ prefix, layout, cursor }: ResultsProps): VNode {
  const { api } = useSession();
  const flat = layout === 'flat';
  const polled = usePoll('page', reloadMsOf, (signal) => loadPage(api, { prefix, flat }, cursor, signal));
  const pageLink = (label: string, target: Cursor | null): VNode =>
    target === null ? (
      <button type="button" disabled>
        {label}
      </button>
    ) : (
      <a class="button" href={linkTo('keys', { prefix: prefix || undefined, flat, ...target })}>
        {label}
      </a>
    );
  const nothing = prefix === '' ? 'The cluster has no keys.' : 'No key has this prefix.';
  return (
    <Live polled={polled}>
      {({ rows, previous, next }) => (
        <>
          {rows.length > 0 ? (
            <Rows rows={rows} prefix={prefix} layout={layout} />
          ) : (
            <Empty>
              {previous || next ? 'The keys of this page have been deleted.' : nothing}{' '}
              <a href={linkToPrefix(prefix, 'deleted')}>Show deleted keys</a>
            </Empty>
          )}
          {(previous || next) && (
            <nav class="actions key-paging" aria-label="Pages">
              {pageLink('Previous', previous)}
              {pageLink('Next', next)}
            </nav>
          )}
        </>
      )}
    </Live>
  );
}

function Rows({ rows, prefix, layout }: View & { readonly rows: readonly Row[] }): VNode {
  const start = layout === 'flat' ? 0 : folderOf(prefix).length;
  return (
    <Table label="Keys" columns={['Name', ['Size', 'number'], ['TTL', 'number'], ['Revision', 'number key-revision']]}>
      {rows.map(({ name, details }) => (
        <tr key={name}>
          <th scope="row" class="key-name">
            <a class={details ? 'key' : 'folder'} href={details ? linkToKey(name) : linkToPrefix(name, layout)}>
              <UserText text={shortenKey(name.slice(start) || name)} />
            </a>
          </th>
          <td class="number">{details ? formatBytes(details.bytes) : <span class="hint">Folder</span>}</td>
          <td class={details?.ttlMs ? 'number' : 'number hint'}>{details && formatTtl(details.ttlMs)}</td>
          <td class="number key-revision hint">{details?.revision}</td>
        </tr>
      ))}
    </Table>
  );
}
