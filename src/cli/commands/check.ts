/** `keyval check` verifies that all replicas of each partition hold the same data. */
import { counted } from '../../base/counted.ts';
import type { PartitionCheck } from '../../client/bulk/check.ts';
import { ExitCode } from '../../errors.ts';
import { splitCheckReason } from '../../protocol/error-texts.ts';
import type { Command } from '../shared/command.ts';
import { withAnyCluster } from '../shared/connection.ts';
import { type Document, printResults } from '../shared/output.ts';
import { unlessReaderGone } from '../shared/streams.ts';
import { table } from '../shared/table.ts';

export const check: Command = {
  name: 'check',
  operands: [],
  summary: 'verify that the replicas of every partition are identical',
  details: `Compares a digest of all keys, values, revisions and TTLs across the replicas of each partition, at the same
committed operation. Writes are not blocked. A node that is down is ignored once other nodes have replaced all its replicas.

The exit code is 0 if all replicas match, 1 if some differ, and 5 if some could not be compared.`,
  options: {},
  examples: [
    ['keyval check', 'list the partitions whose replicas differ'],
    ['keyval check --output json', 'print the digest of every replica'],
  ],
  async run({ values, format }) {
    const checks: PartitionCheck[] = [];
    await withAnyCluster(values, async (client) => {
      for await (const one of client.check()) checks.push(one);
    });
    const { same, differs, unknown } = byVerdict(checks);
    const lines = checks.map(documentOf);
    const document = { same: same.length, differ: differs.length, unknown: unknown.length, partitions: lines };
    await unlessReaderGone(printResults(format, { document, lines, text: checkText(checks) }));
    if (differs.length > 0) return ExitCode.error;
    return unknown.length > 0 ? ExitCode.noQuorum : ExitCode.ok;
  },
};

function byVerdict(checks: readonly PartitionCheck[]): Record<PartitionCheck['verdict'], PartitionCheck[]> {
  return { same: [], differs: [], unknown: [], ...Object.groupBy(checks, ({ verdict }) => verdict) };
}

function documentOf({ partition, verdict, revision, replicas, reason }: PartitionCheck): Document {
  return { partition, verdict, revision: `${revision}`, replicas, reason };
}

export function checkText(checks: readonly PartitionCheck[]): string {
  const { same, differs: differ, unknown } = byVerdict(checks);
  const keys = same.reduce((sum, { replicas }) => sum + (replicas[0]?.keys ?? 0), 0);
  const headline = `${counted(checks.length, 'partition')}: ${same.length} identical on ${replicaText(same)} with ${counted(keys, 'key')}, ${differ.length} differ, ${unknown.length} could not be compared`;
  const tables: string[] = [];
  if (differ.length > 0) tables.push(table([HEADINGS, ...differ.flatMap(rowsOf)]));
  if (unknown.length > 0) tables.push(table([REASON_HEADINGS, ...reasonRowsOf(unknown)]));
  return [headline, ...tables].join('\n\n');
}

function replicaText(checks: readonly PartitionCheck[]): string {
  const counts = [...new Set(checks.map(({ replicas }) => replicas.length))].sort();
  if (counts.length === 0) return 'their replicas';
  return counts.length === 1 && counts[0] === 1 ? '1 replica' : `${counts.join(' to ')} replicas`;
}

const HEADINGS = ['PARTITION', 'VERDICT', 'NODE', 'KEYS', 'DIGEST'];

function rowsOf({ partition, verdict, replicas }: PartitionCheck): string[][] {
  return replicas.map(({ node, primary, keys, digest }) => [
    `${partition}`,
    verdict,
    primary ? `${node} (primary)` : node,
    `${keys}`,
    digest,
  ]);
}

const REASON_HEADINGS = ['NOT COMPARED', 'FOR EXAMPLE', 'REASON'];

/**
 * Returns one table row per distinct reason why partitions could not be compared. Grouping is needed because one failed
 * node produces the same reason for hundreds of partitions.
 */
function reasonRowsOf(checks: readonly PartitionCheck[]): string[][] {
  const groups = new Map<string, { readonly text: string; readonly example: number; count: number }>();
  for (const { partition, replicas, reason } of checks) {
    const clauses = splitCheckReason(reason ?? '', partition);
    if (replicas.length > 1) clauses.push(`the other ${replicas.length} replicas are identical`);
    const key = [...clauses].sort().join(); // Each primary lists its backups in a different order.
    const group = groups.get(key);
    if (group === undefined) groups.set(key, { text: clauses.join('; '), example: partition, count: 1 });
    else group.count += 1;
  }
  return [...groups.values()].map(({ text, example, count }) => [counted(count, 'partition'), `${example}`, text]);
}
