/** The Cluster view: the health, the warnings, the nodes, the quotas, the partition map and the charts. */

import type { VNode } from 'preact';
import { printable } from '../../base/printable.ts';
import type { NodeReport, Severity, WarningDocument } from '../../documents/status-json.ts';
import { SchedulesNotice } from '../schedules/schedules-view.tsx';
import { formatCount } from '../shared/format.ts';
import { Badge, Card, Empty, ErrorNotice, Page, Properties, type Tone } from '../shared/page.tsx';
import type { Route } from '../shared/route.ts';
import { Charts } from './charts.tsx';
import { type ClusterState, HealthBadge, useClusterStatus } from './cluster-status.tsx';
import { hasAllPrimaries } from './history.ts';
import { NodeTable } from './node-table.tsx';
import { PartitionMap } from './partition-map.tsx';
import { QuotaTable } from './quota-table.tsx';

const SEVERITIES: Readonly<Record<Severity, readonly [Tone, string]>> = {
  critical: ['danger', 'Critical'],
  warning: ['warning', 'Warning'],
  info: ['info', 'Note'],
};

export function ClusterView({ route }: { readonly route: Route }): VNode {
  const { data, error, isStale } = useClusterStatus();
  if (data === undefined)
    return <Page title="Cluster">{error === null ? <Empty>Loading…</Empty> : <ErrorNotice error={error} />}</Page>;
  const { status, samples } = data;
  return (
    <Page title="Cluster">
      <section class="card" aria-label="Health">
        <p class="health-summary" aria-live="polite">
          <HealthBadge health={status.health} isStale={isStale} /> {status.health.summary}
        </p>
        <Figures {...data} />
      </section>
      {status.warnings.length > 0 && <Warnings warnings={status.warnings} />}
      {status.partitions !== null && (
        <>
          {status.partitions.unavailable + status.partitions.lost === 0 && !status.isMapOutdated && <SchedulesNotice />}
          <NodeTable status={status} />
          {status.quotas && (
            <Card title="Quotas">
              <QuotaTable quotas={status.quotas} />
            </Card>
          )}
          <PartitionMap status={status} route={route} />
          <Charts samples={samples} />
        </>
      )}
    </Page>
  );
}

function Figures({ status: { nodesUp, nodes, partitions }, samples }: ClusterState): VNode | null {
  if (partitions === null) return null;
  const atLeast = hasAllPrimaries({ nodes, partitions }) ? '' : '≥ ';
  const total = (of: (report: NodeReport) => number): string =>
    atLeast + formatCount(nodes.reduce((sum, { report }) => sum + (report === null ? 0 : of(report)), 0));
  const { reads, writes = 0, lockRequests = 0 } = samples.at(-1) ?? {};
  const figures = {
    'Nodes up': `${nodesUp} of ${nodes.length}`,
    Keys: total(({ keys }) => keys),
    'Locks held': total(({ locks }) => locks),
    'Waiting for a lock': total(({ waiters }) => waiters),
    'Requests per second': reads === undefined ? '–' : formatCount(reads + writes + lockRequests),
  };
  return <Properties class="facts figures" values={figures} />;
}

function Warnings({ warnings }: { readonly warnings: readonly WarningDocument[] }): VNode {
  return (
    <Card title={warnings.every(({ severity }) => severity === 'info') ? 'Notes' : 'Warnings'}>
      <ul class="warnings">
        {warnings.map(({ severity, message, action }) => (
          <li key={message}>
            <Badge tone={SEVERITIES[severity][0]}>{SEVERITIES[severity][1]}</Badge>
            <div>
              <p>{printable(message)}</p>
              <p class="hint">
                {printable(action)
                  .split('`')
                  .map((part, index) => (index % 2 === 0 ? part : <code key={part}>{part}</code>))}
              </p>
            </div>
          </li>
        ))}
      </ul>
    </Card>
  );
}
