/** The Locks view. */
import type { VNode } from 'preact';
import { Page } from '../shared/page.tsx';
import type { Route } from '../shared/route.ts';

export function LocksView({ route }: { readonly route: Route }): VNode {
  return <Page title="Locks">{route.path}</Page>;
}
