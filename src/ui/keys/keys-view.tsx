/** Chooses the Keys view by URL, and explains why a key cannot be opened. */
import type { VNode } from 'preact';
import { Notice, Page } from '../shared/page.tsx';
import type { Route } from '../shared/route.ts';
import { may, useSession } from '../shared/session.ts';
import { Browse } from './browse.tsx';
import { CreateKey } from './create.tsx';
import { EditKey } from './edit.tsx';
import { HotKeys } from './hot-keys.tsx';
import { KeyPage } from './key-page.tsx';
import { fitsInUrl } from './key-text.ts';
import { Breadcrumbs, TooLong } from './parts.tsx';

export function KeysView({ route }: { readonly route: Route }): VNode {
  const { user } = useSession();
  const { path, query } = route;
  const key = query.get('key') ?? '';
  const prefix = query.get('prefix') ?? '';
  const unavailable = (reason: VNode): VNode => (
    <Page title="Key">
      <Breadcrumbs path={key} />
      {reason}
    </Page>
  );
  const forbidden = (action: string): VNode =>
    unavailable(<Notice tone="info">You do not have the permission to {action}.</Notice>);

  if (path === 'keys/hot') return <HotKeys />;
  if (path === 'keys/new')
    return user.permissions.write.length > 0 ? <CreateKey key={prefix} prefix={prefix} /> : forbidden('create keys');
  if (key === '') return <Browse route={route} />;
  if (!fitsInUrl(key)) return unavailable(<TooLong what="key" />);
  if (!may(user, 'read', key)) return forbidden('read this key');
  if (path !== 'keys/edit') return <KeyPage key={key} name={key} format={query.get('as')} />;
  return may(user, 'write', key) ? <EditKey key={key} name={key} /> : forbidden('change this key');
}
