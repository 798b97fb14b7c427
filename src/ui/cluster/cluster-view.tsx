/** The Cluster view. */
import type { VNode } from 'preact';
import { Page } from '../shared/page.tsx';
import type { Route } from '../shared/route.ts';

export function ClusterView({ route }: { readonly route: Route }): VNode {
  return <Page title="Cluster">{route.path}</Page>;
}
