/** The table of the memory quotas whose prefixes the user may read. */
import type { VNode } from 'preact';
import { printable } from '../../base/printable.ts';
import type { QuotaDocument } from '../../documents/quota-json.ts';
import { formatBytes, formatCount } from '../shared/format.ts';
import { Badge, Table, UserText } from '../shared/page.tsx';
import { problemOf } from './quota-problem.ts';

const NUMBER_COLUMNS = ['Unevictable', 'Evicted keys', 'Rejected writes'].map((name) => [name, 'number'] as const);

export function QuotaTable({ quotas }: { readonly quotas: readonly QuotaDocument[] }): VNode {
  return (
    <Table label="Use of quotas" columns={['Prefix', 'Use of quota', 'Fullest node', ...NUMBER_COLUMNS]}>
      {quotas.map((quota) => (
        <QuotaRow key={quota.prefix} quota={quota} />
      ))}
    </Table>
  );
}

function QuotaRow({ quota }: { readonly quota: QuotaDocument }): VNode {
  const { prefix, quotaBytes, node, usedBytes, unevictableBytes, evictedKeys, rejectedWrites } = quota;
  const percentOf = (bytes: number): string => `${Math.floor((100 * bytes) / quotaBytes)}%`;
  const problem = problemOf(quota);
  return (
    <tr>
      <th scope="row" class="wraps">
        {prefix === '' ? <span class="hint">All other keys</span> : <UserText text={prefix} />}
      </th>
      <td>
        {formatBytes(usedBytes)} <span class="hint">of {formatBytes(quotaBytes)}</span>
        <svg class={`memory-bar ${problem?.tone ?? 'info'}`} viewBox="0 0 96 4" aria-hidden="true">
          <rect width={96 * Math.min(1, usedBytes / quotaBytes)} height="4" />
        </svg>
        <div class="quota-share">
          {percentOf(usedBytes)} {problem && <Badge tone={problem.tone}>{problem.label}</Badge>}
        </div>
      </td>
      <td>{printable(node)}</td>
      <td class="number">{percentOf(unevictableBytes)}</td>
      <td class="number">{formatCount(evictedKeys)}</td>
      <td class="number">{formatCount(rejectedWrites)}</td>
    </tr>
  );
}
