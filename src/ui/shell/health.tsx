/** What every view shows of the cluster's health: a badge in the header, and a banner if the data is stale. */
import type { ComponentChildren, VNode } from 'preact';
import { printable } from '../../base/printable.ts';
import type { NodeDocument, StatusDocument } from '../../documents/status-json.ts';
import { HealthBadge, useClusterStatus } from '../cluster/cluster-status.tsx';
import { formatTime } from '../shared/format.ts';
import { Notice } from '../shared/page.tsx';
import { linkTo } from '../shared/route.ts';

const LINKS_MAX = 5;

export function HeaderHealth(): VNode | null {
  const { data, isStale } = useClusterStatus();
  if (data === undefined) return null;
  const { cluster, health } = data.status;
  return (
    <a class="header-health" href={linkTo('cluster')} title={isStale ? undefined : health.summary}>
      <span class="cluster-name">
        Cluster: <bdi>{printable(cluster)}</bdi>
      </span>
      <HealthBadge health={health} isStale={isStale} />
    </a>
  );
}

/** Shows a banner above a view while the serving node has no majority or is unreachable, which also greys the view out. */
export function StaleGuard({ children }: { readonly children: ComponentChildren }): VNode {
  const { data, error, isStale, loadedAtMs } = useClusterStatus();
  const status = data?.status;
  const hasNoMajority = status?.warnings.some(({ code }) => code === 'no-majority') === true;
  const hasBanner = status !== undefined && (isStale || hasNoMajority);
  const failure = error === null || error.code === 'KV_UNREACHABLE' ? 'does not reply' : `reports ${error.code}`;
  return (
    <>
      {hasBanner && (
        <div class="banner">
          <Notice tone="danger">
            <strong>
              Node {printable(status.servedBy)} {isStale ? failure : 'cannot reach a majority'}.
            </strong>{' '}
            {isStale
              ? `The data below is stale: it is from ${formatTime(loadedAtMs)}. Reconnecting…`
              : 'The data below may be stale, and changes may fail. The page recovers when the majority is back.'}
            <OtherNodes status={status} />
          </Notice>
        </div>
      )}
      <div class={hasBanner && isStale ? 'stack stale' : 'stack'}>{children}</div>
    </>
  );
}

/** Links to the same view on other nodes. Behind a proxy or a port mapping their addresses are useless, so it is empty. */
function OtherNodes({ status: { servedBy, nodes } }: { readonly status: StatusDocument }): VNode | null {
  const isDirect = location.pathname === '/ui/' && servedBy.endsWith(`:${location.port}`);
  if (!isDirect) return null;
  const others = nodes.filter(({ address, state }) => address !== servedBy && state !== 'down');
  return (
    <>
      <NodeLinks label="Try another node:" nodes={others.filter(({ state }) => state !== 'unreachable')} />
      <NodeLinks
        label="These nodes may be down, or unreachable only from this node:"
        nodes={others.filter(({ state }) => state === 'unreachable')}
      />
    </>
  );
}

function NodeLinks({
  label,
  nodes,
}: {
  readonly label: string;
  readonly nodes: readonly NodeDocument[];
}): VNode | null {
  if (nodes.length === 0) return null;
  return (
    <p class="actions">
      {label}
      {nodes.slice(0, LINKS_MAX).map(({ address }) => (
        <a key={address} href={`${location.protocol}//${address}/ui/${location.hash}`}>
          {printable(address)}
        </a>
      ))}
    </p>
  );
}
