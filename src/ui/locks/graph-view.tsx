/** The wait-for graph: its cycles in words, a picture, and a table with the same edges. */

import type { VNode } from 'preact';
import type { OwnerDocument, WaitDocument, WaitGraphDocument } from '../../documents/lock-json.ts';
import { keyOf } from '../shared/bytes.ts';
import { counted, formatCount, formatDuration } from '../shared/format.ts';
import { Badge, Card, Empty, Live, Notice, Table, UserText } from '../shared/page.tsx';
import { useDocument } from '../shared/poll.ts';
import { withQuery } from '../shared/query.ts';
import { linkTo, navigate } from '../shared/route.ts';
import { GraphPicture } from './graph-picture.tsx';
import { Clipped, LockLink, MissingNotice, PrefixSelect, type Scope, useStableOrder } from './parts.tsx';

const POLL_MS = 2000;

export function GraphView({ scope }: { readonly scope: Scope }): VNode {
  const path = withQuery('locks/graph', { prefix: scope.prefix || undefined });
  const polled = useDocument<WaitGraphDocument>(path, POLL_MS);
  return (
    <>
      <PrefixSelect scope={scope} onSelect={(prefix) => navigate(linkTo('locks/graph', { prefix }))} />
      <Live polled={polled}>{(graph) => <Graph graph={graph} prefix={scope.prefix} />}</Live>
    </>
  );
}

function Graph({ graph, prefix }: { readonly graph: WaitGraphDocument; readonly prefix: string }): VNode {
  const { waits, waitCount, isComplete, silentPartitions } = graph;
  return (
    <>
      <MissingNotice missing={graph} />
      {!isComplete && silentPartitions === 0 && (
        <Notice tone="warning">
          <strong>The graph is incomplete and may miss cycles,</strong> because not all holders and waiters could be
          read. Run <code>keyval locks graph</code>, which has no size limit.
        </Notice>
      )}
      {graph.cycleCount > 0 && <CycleNotice graph={graph} />}
      <Card title="Who waits for whom">
        {waits.length === 0 ? (
          <Empty>
            {isComplete ? 'No client is waiting for a lock.' : 'No waits were found.'} When one does, this graph shows
            which holder blocks it.
          </Empty>
        ) : (
          <>
            <p class="hint">
              A dashed arrow leads from a client to the lock that it waits for, and a solid arrow from the lock to its
              holder. Cycles are red.{' '}
              {waitCount > waits.length &&
                `Showing ${formatCount(waits.length)} of ${counted(waitCount, 'wait')}: cycles first, then the longest waits.`}
            </p>
            <GraphPicture waits={waits} />
          </>
        )}
        {prefix !== '' && (
          <p class="hint">
            The graph covers only the locks under <UserText text={prefix} />, so it misses cycles that involve others.
          </p>
        )}
      </Card>
      {waits.length > 0 && <WaitTable waits={waits} />}
    </>
  );
}

function CycleNotice({ graph: { cycles, cycleCount } }: { readonly graph: WaitGraphDocument }): VNode {
  const isCertain = cycles.some((cycle) => cycle.isCertain);
  return (
    <Notice tone={isCertain ? 'danger' : 'warning'}>
      <strong>
        {isCertain ? 'Deadlock' : 'Possible deadlock'}: clients wait for each other in {counted(cycleCount, 'cycle')}.
      </strong>{' '}
      {!isCertain && (
        <>
          The clients may not be blocked. Either the waits are very recent, or the locks were requested outside a flow
          (a callback of <code>client.lock</code> or <code>client.flow</code>), where keyval cannot tell whether the
          task that holds one lock is the task that waits for the next.{' '}
        </>
      )}
      If a cycle persists, open one of its locks and break it.
    </Notice>
  );
}

function WaitTable({ waits }: { readonly waits: readonly WaitDocument[] }): VNode {
  const rows = useStableOrder(waits, (wait) => `${wait.from.id} ${wait.to?.id} ${wait.held} ${keyOf(wait)}`);
  return (
    <Card title="Waits">
      <Table label="Waits" columns={['Client', 'Lock', 'Wants', ['Waited', 'number'], 'Blocked by', 'Reason', 'Cycle']}>
        {rows.map(([id, wait]) => (
          <tr key={id}>
            <th scope="row">
              <Owner owner={wait.from} />
            </th>
            <td>
              <LockLink lock={wait} />
            </td>
            <td>{modeText(wait, wait.wanted)}</td>
            <td class="number">{formatDuration(wait.waitedMs)}</td>
            <td>{wait.to ? <Owner owner={wait.to} /> : <Badge tone="warning">Lock-delay</Badge>}</td>
            <td>{wait.held === null ? 'ahead in the queue' : `holds it (${modeText(wait, wait.held)})`}</td>
            <td>
              {wait.cycle === null ? <span class="hint">–</span> : <Badge tone="danger">Cycle {wait.cycle}</Badge>}
            </td>
          </tr>
        ))}
      </Table>
    </Card>
  );
}

/** A semaphore's permits use the mode concurrent-write, which would mean nothing to its user. */
function modeText({ kind }: WaitDocument, mode: WaitDocument['wanted']): string {
  return kind === 'semaphore' && mode === 'concurrent-write' ? 'permits' : mode;
}

function Owner({ owner: { name, flow } }: { readonly owner: OwnerDocument }): VNode {
  return (
    <>
      <Clipped text={name} /> {flow > 0 && <span class="hint">flow {flow}</span>}
    </>
  );
}
