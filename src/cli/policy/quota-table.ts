/** Formats the use of quotas for `keyval policy ls`, `keyval status` and `keyval usage`. */

import { bytesText } from '../../base/quantities.ts';
import type { PolicyInfo } from '../../client/admin/policies.ts';
import type { QuotaDocument } from '../../documents/quota-json.ts';
import { durationText, reportWidth, splitTable } from '../shared/table.ts';

const HEADINGS = ['PREFIX', 'QUOTA', 'USED', 'UNEVICTABLE', 'EVICTED', 'REJECTED', 'FULLEST NODE'];

/** Returns a table of the policies, or an empty string if there are none. */
export function policyTable(policies: readonly PolicyInfo[], width: number = reportWidth()): string {
  if (policies.length === 0) return '';
  const columns = Object.entries({ EVICTION: evictionCell, HISTORY: historyCell }).filter(([, cellOf]) =>
    policies.some((policy) => cellOf(policy) !== '-'),
  );
  const rows = policies.map((policy) => [...quotaCells(policy), ...columns.map(([, cellOf]) => cellOf(policy))]);
  return splitTable([[...HEADINGS, ...columns.map(([heading]) => heading)], ...rows], width);
}

/** Returns a table of the quotas, or an empty string if there are none. */
export function quotaTable(quotas: readonly QuotaDocument[], width?: number): string {
  return policyTable(
    quotas.map((use) => ({ prefix: use.prefix, quotaBytes: use.quotaBytes, use })),
    width,
  );
}

function quotaCells({ prefix, quotaBytes, use }: PolicyInfo): string[] {
  // The quotes make the empty prefix and trailing spaces visible.
  const cells = [JSON.stringify(prefix), quotaBytes === undefined ? '-' : bytesText(quotaBytes)];
  if (use === undefined) return HEADINGS.map((_, at) => cells[at] ?? '-');
  const share = `${Math.floor((100 * use.unevictableBytes) / use.quotaBytes)}%`;
  const counts = [use.evictedKeys, use.rejectedWrites].map((count) => count.toLocaleString('en-US'));
  return [...cells, bytesText(use.usedBytes), share, ...counts, use.node];
}

function evictionCell({ use, eviction }: PolicyInfo): string {
  return eviction ?? use?.eviction ?? '-';
}

function historyCell({ history, historyTtlMs }: PolicyInfo): string {
  if (history === undefined) return '-';
  return historyTtlMs === undefined
    ? `${history}`
    : `last ${history}, for ${durationText(historyTtlMs).replace(/ 0\w$/, '')}`;
}
