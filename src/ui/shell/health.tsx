/** What every view shows of the cluster's health: a badge in the header, and a banner if the data is stale. */
import type { ComponentChildren, VNode } from 'preact';
import { printable } from '../../base/printable.ts';
import type { StatusDocument } from '../../json/documents/status-json.ts';
import { HealthBadge } from '../cluster/badges.tsx';
import { useClusterStatus } from '../cluster/cluster-status.tsx';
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
      <bdi>{printable(cluster)}</bdi>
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
              Node {printable(status.servedBy)} {isStale ? failure : 'has lost its majority'}.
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
  const others = nodes.filter(({ address, state }) => address !== servedBy && state !== 'down').slice(0, LINKS_MAX);
  if (!isDirect || others.length === 0) return null;
  return (
    <p class="actions">
      Try another node:
      {others.map(({ address }) => (
        <a key={address} href={`${location.protocol}//${address}/ui/${location.hash}`}>
          {printable(address)}
        </a>
      ))}
    </p>
  );
}
