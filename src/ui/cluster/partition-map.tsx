/** The partition map: a row for each node and a column for each partition. Large clusters are shown page by page. */
import type { VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { printable } from '../../base/printable.ts';
import type {
  NodeDocument,
  PartitionDocument,
  PartitionsDocument,
  StatusDocument,
} from '../../documents/status-json.ts';
import { formatCount } from '../shared/format.ts';
import { Badge, Card, Empty, ErrorNotice, Table, UserText } from '../shared/page.tsx';
import { usePoll } from '../shared/poll.ts';
import { withQuery } from '../shared/query.ts';
import { linkTo, navigate, type Route } from '../shared/route.ts';
import { useSession } from '../shared/session.ts';
import { StateBadge } from './cluster-status.tsx';
import { type Placement, RECENT_MS, ROLE_LABELS, trackPlacements } from './replica-roles.ts';

const PAGE_SIZE = 64;
/** The map is reloaded whenever its version changes, so this interval only repeats a load that has failed. */
const RELOAD_MS = 5000;
/** In a cluster with more nodes than this, the nodes that host none of the shown partitions are left out. */
const ALL_ROWS_MAX = 12;

interface Selection {
  readonly offset: number;
  readonly unhealthy: boolean;
}

interface MapPage extends PartitionsDocument {
  readonly selection: Selection;
  readonly placements: ReadonlyMap<number, Placement>;
}

export function PartitionMap({ status, route }: { readonly status: StatusDocument; readonly route: Route }): VNode {
  const { api } = useSession();
  const offset = /^\d{1,9}$/.test(route.query.get('offset') ?? '') ? Number(route.query.get('offset')) : 0;
  const selection = { offset, unhealthy: route.query.has('unhealthy') };
  const path = withQuery('partitions', { ...selection, limit: PAGE_SIZE });
  const placements = useRef<MapPage['placements']>(new Map());
  // The id is constant, so that the previous page and the focused button stay in place while another page loads.
  const { data, error, refresh } = usePoll<MapPage>('partitions', RELOAD_MS, async (signal) => {
    const page = await api.json<PartitionsDocument>(path, { signal });
    placements.current = trackPlacements(placements.current, page.partitions, Date.now());
    return { ...page, selection, placements: placements.current };
  });
  const wanted = `${path} ${status.mapVersion}`;
  const requested = useRef(wanted);
  useEffect(() => {
    if (requested.current !== wanted) refresh();
    requested.current = wanted;
  }, [wanted, refresh]);

  const isPaged = (status.partitions?.total ?? 0) > PAGE_SIZE || offset > 0 || selection.unhealthy;
  const actions = (
    <>
      {status.isMapOutdated && <Badge tone="warning">Outdated</Badge>}
      {isPaged && data && <Pager page={data} />}
    </>
  );
  return (
    <Card title="Partitions" actions={actions}>
      {data === undefined && (error === null ? <Empty>Loading…</Empty> : <ErrorNotice error={error} />)}
      {data?.partitions.length === 0 && <Empty>No partitions match.</Empty>}
      {data !== undefined && data.partitions.length > 0 && <Grid page={data} status={status} />}
      <ul class="legend">
        {Object.entries(ROLE_LABELS).map(([role, label]) => (
          <li key={role}>
            <span class={`replica ${role}`} /> {label}
          </li>
        ))}
        <li>
          <span class="replica changed" /> changed in the last {RECENT_MS / 1000} s
        </li>
      </ul>
    </Card>
  );
}

function Pager({ page: { selection, total, partitions } }: { readonly page: MapPage }): VNode {
  const { offset, unhealthy } = selection;
  const show = (first: number, isUnhealthyOnly: boolean): void =>
    navigate(linkTo('cluster', { offset: first || undefined, unhealthy: isUnhealthyOnly }), { replace: true });
  const previous = Math.max(0, Math.min(offset, total) - PAGE_SIZE);
  const hasNext = offset + PAGE_SIZE < total;
  return (
    <>
      <div class="tabs">
        <button type="button" aria-pressed={!unhealthy} onClick={() => show(0, false)}>
          All
        </button>
        <button type="button" aria-pressed={unhealthy} onClick={() => show(0, true)}>
          Unhealthy
        </button>
      </div>
      <span class="hint">
        {partitions.length > 0 &&
          `${formatCount(offset + 1)}–${formatCount(offset + partitions.length)} of ${formatCount(total)}`}
      </span>
      <button type="button" aria-disabled={offset === 0} onClick={() => show(previous, unhealthy)}>
        Previous
      </button>
      <button type="button" aria-disabled={!hasNext} onClick={() => hasNext && show(offset + PAGE_SIZE, unhealthy)}>
        Next
      </button>
    </>
  );
}

function Grid({ page, status }: { readonly page: MapPage; readonly status: StatusDocument }): VNode {
  const { partitions, placements } = page;
  const hosts = new Set([...placements.values()].flatMap(({ roles }) => [...roles.keys()]));
  const showsAll = status.nodes.length <= ALL_ROWS_MAX;
  const nodes = status.nodes.filter(({ address, role }) => hosts.has(address) || (showsAll && role === 'data'));
  const labelStep = partitions.length > 32 || (partitions.at(-1)?.partition ?? 0) > 99 ? 4 : 1;
  const headings = partitions.map(({ partition }, index) => (
    <span key={partition} class={index % labelStep === 0 ? 'column-label' : 'visually-hidden'}>
      {partition}
    </span>
  ));
  return (
    <div class={`partition-map ${labelStep === 1 ? 'few' : ''} ${status.isMapOutdated ? 'stale' : ''}`}>
      <Table label="Partition map" columns={['Node', ...headings]}>
        {nodes.map((node) => (
          <GridRow key={node.address} node={node} page={page} />
        ))}
        {partitions.some(isBlocked) && (
          <tr>
            <th scope="row">Rejects writes</th>
            {partitions.map((one) => (
              <td key={one.partition} class="blocked" title={`Partition ${one.partition}: ${one.state}`}>
                {isBlocked(one) && '!'}
              </td>
            ))}
          </tr>
        )}
      </Table>
    </div>
  );
}

function isBlocked({ state }: PartitionDocument): boolean {
  return state !== 'ok' && state !== 'incomplete';
}

function GridRow({ node: { address, state }, page }: { readonly node: NodeDocument; readonly page: MapPage }): VNode {
  const recentMs = Date.now() - RECENT_MS;
  return (
    <tr>
      <th scope="row">
        <UserText text={address} /> {state !== 'up' && <StateBadge state={state} />}
      </th>
      {[...page.placements].map(([partition, { roles, changedAtMs }]) => {
        const role = roles.get(address);
        const isChanged = (changedAtMs.get(address) ?? 0) > recentMs;
        if (role === undefined && !isChanged) return <td key={partition} />;
        const label = `${role ? ROLE_LABELS[role] : 'removed'}${isChanged ? ', changed recently' : ''}`;
        return (
          <td key={partition} title={`Partition ${partition} on ${printable(address)}: ${label}`}>
            <span class={`replica ${role ?? ''} ${isChanged ? 'changed' : ''}`} role="img" aria-label={label} />
          </td>
        );
      })}
    </tr>
  );
}
