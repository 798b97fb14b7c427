/** Chooses the Locks view for a URL: the table of locks, one lock's details, or the wait-for graph. */
import type { VNode } from 'preact';
import { Empty, Page } from '../shared/page.tsx';
import { linkTo, type Route } from '../shared/route.ts';
import { useSession } from '../shared/session.ts';
import { GraphView } from './graph-view.tsx';
import { LockDetail } from './lock-detail.tsx';
import { LockTable } from './lock-table.tsx';
import { visiblePrefixes } from './parts.tsx';

export function LocksView({ route: { path, query } }: { readonly route: Route }): VNode {
  const prefixes = visiblePrefixes(useSession().user);
  const key = query.get('key');
  if (path === 'locks/show' && key) return <LockDetail key={key} lockKey={key} />;
  const prefix = query.get('prefix') ?? prefixes[0];
  if (prefix === undefined)
    return (
      <Page title="Locks">
        <Empty>
          You may not see any locks. Your user needs the permission <code>lock</code> or <code>admin</code> for a key
          prefix.
        </Empty>
      </Page>
    );
  const scope = { prefix, prefixes };
  const isGraph = path === 'locks/graph';
  const sharedQuery = { prefix: query.get('prefix') };
  const tabs = (
    <nav class="tabs" aria-label="Table or graph">
      <a href={linkTo('locks', sharedQuery)} aria-current={isGraph ? undefined : 'page'}>
        Held locks
      </a>
      <a href={linkTo('locks/graph', sharedQuery)} aria-current={isGraph ? 'page' : undefined}>
        Wait-for graph
      </a>
    </nav>
  );
  return (
    <Page title="Locks" actions={tabs}>
      {isGraph ? <GraphView scope={scope} /> : <LockTable scope={scope} query={query} />}
    </Page>
  );
}
