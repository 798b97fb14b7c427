/** `keyval cluster ACTION` lets operators inspect and administer the cluster. The actions are in src/cli/cluster. */

import { loadAction } from '../cluster/load.ts';
import { membersAction } from '../cluster/members.ts';
import { partitionsAction } from '../cluster/partitions.ts';
import { recoverAction } from '../cluster/recover.ts';
import { removeAction, replaceAction } from '../cluster/remove.ts';
import { settingsAction } from '../cluster/settings.ts';
import { statusAction } from '../cluster/status.ts';
import { transferAction } from '../cluster/transfer.ts';
import { type Action, runAction, selectAction } from '../shared/action-command.ts';
import type { Command } from '../shared/command.ts';
import { flag, type OptionTable, valueOption } from '../shared/command-line.ts';

export const actions: readonly Action[] = [
  statusAction,
  membersAction,
  partitionsAction,
  transferAction,
  settingsAction,
  removeAction,
  replaceAction,
  loadAction,
  recoverAction,
];

const names: readonly string[] = actions.map(({ name }) => name);

const options: OptionTable = {
  of: valueOption('(partitions) list only the partitions hosted by the node at this address'),
  'all-from': valueOption('(transfer) move all primaries off the node at this address'),
  to: valueOption('(transfer) address of the new primary; by default an in-sync replica is chosen'),
  lost: flag('(partitions) list only partitions that lost all replicas; (remove) the node is permanently down'),
  keep: flag('(remove) cancel a removal that is in progress'),
  force: flag('(remove, replace, settings) continue even if nodes would stay full and reject writes'),
  'accept-loss': flag('(load) accept the loss of writes that the best stored copy lacks'),
  yes: flag('(recover, remove --lost) confirm the operation, even if it loses data'),
};

export const cluster: Command = {
  name: 'cluster',
  operands: ['ACTION', 'OPERAND', 'OTHER'],
  optionalOperands: 3,
  choices: { ACTION: names },
  summary: 'inspect and administer members, partitions and settings',
  details: actions.map(({ synopsis, summary }) => `cluster ${synopsis}: ${summary}.`).join('\n\n'),
  options,
  examples: [
    ['keyval cluster', 'show the health of the cluster and how many node failures it tolerates'],
    ['keyval cluster partitions --lost', 'list the partitions that lost all replicas'],
    ['keyval cluster transfer --all-from 10.0.0.1:6234', 'move all primaries off a node before maintenance'],
    ['keyval cluster settings min=2', 'require at least two replicas for every write'],
    ['keyval cluster replace 10.0.0.3:6234 10.0.0.9:6234', 'move the data of 10.0.0.3 to 10.0.0.9 and remove 10.0.0.3'],
    ['keyval cluster members --output json', 'list the members as JSON'],
  ],
  async run({ operands: [name = statusAction.name, operand = '', second = ''], values, format }) {
    const action = selectAction({ name: 'cluster', actions, options }, name, operand, values, second);
    return await runAction(action, { values, format, operand, second });
  },
};
