/** `keyval cluster partitions` lists the primary and the replicas of each partition. */
import type { PartitionFacts } from '../../protocol/cluster-facts.ts';
import type { Action } from '../shared/action-command.ts';
import { printResults } from '../shared/output.ts';
import { fittedTable, joinParagraphs } from '../shared/table.ts';
import { orDash, timestampText, toMemberAddress } from './text.ts';

export const partitionsAction: Action = {
  name: 'partitions',
  acceptsAnyCluster: true,
  synopsis: 'partitions [--of ADDRESS] [--lost]',
  summary: 'list the partitions with their primary, in-sync replicas and target replicas',
  options: ['of', 'lost'],
  async run({ client, values, format }) {
    const of = values.text('of');
    const filter = { ...(of === undefined ? {} : { of: toMemberAddress(of) }), lost: values.flag('lost') };
    const partitions = await client.admin().partitions(filter);
    await printResults(format, { document: { partitions }, lines: partitions, text: partitionsText(partitions) });
  },
};

const HEADINGS = ['PARTITION', 'STATE', 'EPOCH', 'VERSION', 'PRIMARY', 'IN SYNC', 'ELIGIBLE', 'TARGET'];
/** The columns to drop, in this order, if the terminal is too narrow. */
const OPTIONAL_COLUMNS = ['ELIGIBLE', 'TARGET', 'VERSION', 'EPOCH'];

export function partitionsText(partitions: readonly PartitionFacts[]): string {
  if (partitions.length === 0) return 'no partitions match';
  return joinParagraphs([fittedTable([HEADINGS, ...partitions.map(rowOf)], OPTIONAL_COLUMNS), lostText(partitions)]);
}

function rowOf({ partition, state, epoch, version, primary, inSync, eligible, target }: PartitionFacts): string[] {
  const lists = [inSync, eligible, target].map((addresses) => orDash(addresses.join(' ')));
  return [`${partition}`, state, `${epoch}`, `${version}`, primary ?? '-', ...lists];
}

function lostText(partitions: readonly PartitionFacts[]): string {
  return partitions
    .flatMap(({ partition, lost }) => {
      if (lost === null) return [];
      return `partition ${partition}: all replicas were lost at ${timestampText(lost.sinceMs)}; it was hosted on ${lost.keepers.join(', ')}`;
    })
    .join('\n');
}
