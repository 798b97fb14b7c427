/** `keyval locate KEY` shows the partition of a key and the nodes that store it. */
import type { KeyLocation } from '../../client/admin/locate.ts';
import { ExitCode } from '../../errors.ts';
import type { Command } from '../shared/command.ts';
import { withAnyCluster } from '../shared/connection.ts';
import { keyField, keyOf, keyOptions } from '../shared/key.ts';
import { printReport } from '../shared/output.ts';
import { table } from '../shared/table.ts';

export const locate: Command = {
  name: 'locate',
  operands: ['KEY'],
  summary: 'show the partition, primary and replicas of a key',
  details:
    'The key does not have to exist. The replicas are the nodes that hold every committed write, including the primary. The exit code is 5 if the partition has no primary, or if the result may be out of date because the cluster has no commander (Raft leader).',
  options: keyOptions,
  examples: [
    ['keyval locate greeting', 'show which nodes store a key'],
    ['keyval locate {order-7}.total --output json', 'only the hash tag in braces determines the partition'],
  ],
  async run({ operands: [operand = ''], values, format }) {
    const key = keyOf(operand, values);
    const location = await withAnyCluster(values, (client) => client.locate(key));
    await printReport(format, { ...keyField(key), ...location }, locationText(location));
    return location.primary === null || location.stale ? ExitCode.noQuorum : ExitCode.ok;
  },
};

function locationText({ partition, state, primary, replicas, outOfSync, stale }: KeyLocation): string {
  return table([
    ['partition', `${partition}`],
    ['state', stale ? `unknown: there is no commander (last known: ${state})` : state],
    ['primary', primary ?? '-'],
    ['replicas', replicas.join(' ') || '-'],
    ...(outOfSync.length === 0 ? [] : [['out of sync', outOfSync.join(' ')]]),
  ]);
}
