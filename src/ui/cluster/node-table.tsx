/** The table of the cluster's members. */
import type { VNode } from 'preact';
import { printable } from '../../base/printable.ts';
import type { NodeDocument, NodeReport, StatusDocument } from '../../documents/status-json.ts';
import { formatBytes, formatCount, formatDuration } from '../shared/format.ts';
import { Badge, Card, Table, UserText } from '../shared/page.tsx';
import { StateBadge } from './cluster-status.tsx';

const NONE = '–';
const TEXT_COLUMNS = ['Node', 'State', 'Role', 'Zone', 'Version', 'Memory'];
const NUMBER_COLUMNS = ['Store lag', 'Primaries', 'Keys', 'As primary', 'Locks', 'Uptime', 'Round trip'];

export function NodeTable({ status }: { readonly status: StatusDocument }): VNode {
  const hasBackupOnlyNode = status.nodes.some(({ partitions }) => partitions.primary === 0 && partitions.inSync > 0);
  return (
    <Card
      title="Nodes"
      actions={<span class="hint">Keys are counted on every replica. Locks are counted at their primary.</span>}
    >
      <Table label="Nodes" columns={[...TEXT_COLUMNS, ...NUMBER_COLUMNS.map((name) => [name, 'number'] as const)]}>
        {status.nodes.map((node) => (
          <NodeRow key={node.address} node={node} isServing={node.address === status.servedBy} />
        ))}
      </Table>
      {hasBackupOnlyNode && (
        <p class="hint">
          It is normal for a node to hold replicas but no primaries: by default, one node is the primary for all
          partitions of its group. To distribute the primaries, run{' '}
          <code>keyval cluster settings primaries=spread</code>.
        </p>
      )}
    </Card>
  );
}

function NodeRow({ node, isServing }: { readonly node: NodeDocument; readonly isServing: boolean }): VNode {
  const { address, state, aside, roundTripMs, role, isCommander, isVoter, zone, partitions, report } = node;
  return (
    <tr>
      <th scope="row" class="wraps">
        <UserText text={address} /> {isServing && <span class="hint">this node</span>}
      </th>
      <td>
        {aside && state === 'up' ? (
          <Badge tone="warning">set aside: {aside.reason}</Badge>
        ) : (
          <StateBadge state={state} />
        )}
      </td>
      <td class="wraps">{isCommander ? `${role}, commander` : isVoter ? `${role}, voter` : role}</td>
      <td>{zone === '' ? NONE : <UserText text={zone} />}</td>
      <td>{report ? printable(report.version) : NONE}</td>
      <td>{report ? <Memory {...report.memory} /> : NONE}</td>
      <td class="number">{report?.store ? <StoreLag {...report.store} /> : NONE}</td>
      <td class="number">{formatCount(partitions.primary)}</td>
      <td class="number">{report ? formatCount(report.heldKeys) : NONE}</td>
      <td class="number">{report ? formatCount(report.keys) : NONE}</td>
      <td class="number">{report ? formatCount(report.locks) : NONE}</td>
      <td class="number">{report ? formatDuration(report.uptimeMs - (report.uptimeMs % 1000)) : NONE}</td>
      <td class="number">{roundTripMs === null ? NONE : `${roundTripMs} ms`}</td>
    </tr>
  );
}

function Memory({ usedBytes, maxBytes, state, eviction }: NodeReport['memory']): VNode {
  if (maxBytes === 0) return <>{formatBytes(usedBytes)}</>;
  const tone = state === 'full' ? 'danger' : state === 'high' ? 'warning' : 'info';
  return (
    <>
      {formatBytes(usedBytes)} <span class="hint">of {formatBytes(maxBytes)}</span>
      <svg class={`memory-bar ${tone}`} viewBox="0 0 96 4" aria-hidden="true">
        <rect width={96 * Math.min(1, usedBytes / maxBytes)} height="4" />
      </svg>
      {eviction !== 'none' && <span class="hint">eviction={eviction}</span>}
    </>
  );
}

function StoreLag({ mode, lagMs, failure }: NonNullable<NodeReport['store']>): VNode {
  if (failure !== null) return <Badge tone="danger">failing</Badge>;
  return <>{mode === 'off' ? 'not in use' : formatDuration(lagMs)}</>;
}
