/** The Keys view. */
import type { VNode } from 'preact';
import { Page } from '../shared/page.tsx';
import type { Route } from '../shared/route.ts';

export function KeysView({ route }: { readonly route: Route }): VNode {
  return <Page title="Keys">{route.path}</Page>;
}
