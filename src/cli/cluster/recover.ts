/**
 * `keyval cluster recover` makes one node the only Raft voter after a majority of the voters has been permanently lost
 * (R9).
 */
import type { ClusterView } from '../../client/admin/cluster-admin.ts';
import { usage } from '../../errors.ts';
import type { Action } from '../shared/action-command.ts';
import { printReport } from '../shared/output.ts';
import { toMemberAddress } from './text.ts';

export const recoverAction: Action = {
  name: 'recover',
  acceptsAnyCluster: true,
  synopsis: 'recover [ADDRESS] [--yes]',
  summary:
    'make one node the only Raft voter after a majority of the voters is permanently lost. The default is the node with the most recent Raft log. Without --yes, only show what would happen',
  options: ['yes'],
  takesOperand: true,
  async run({ client, values, format, operand }) {
    const admin = client.admin();
    const chosen = operand === '' ? longestLog(await admin.views()) : toMemberAddress(operand);
    const isDryRun = !values.flag('yes');
    const { steps, obstacle, isBegun } = await admin.recover(chosen, isDryRun);
    const trial = `Nothing was changed. ${obstacle === null ? 'To proceed, add --yes.' : `Recovery is not possible now: ${obstacle}.`}`;
    const end = isBegun ? `${chosen} is now recovering the cluster.` : trial;
    await printReport(format, { node: chosen, steps, obstacle, isBegun }, [...steps, '', end].join('\n'));
  },
};

/**
 * Returns the address of the node with the most up-to-date Raft log, by last term and then by last index. That node is
 * the most likely to have all committed entries.
 * @throws KeyvalError KV_USAGE if no reachable node has cluster state on disk.
 */
export function longestLog(views: readonly ClusterView[]): string {
  const candidates = views.flatMap((view) =>
    'answer' in view && view.answer.cluster !== null && view.answer.node.directory !== '' ? [view.answer.node] : [],
  );
  const [longest] = candidates.sort((one, other) => other.lastTerm - one.lastTerm || other.lastIndex - one.lastIndex);
  if (longest === undefined) throw usage('no reachable node has cluster state on disk, so there is nothing to recover');
  return longest.address;
}
