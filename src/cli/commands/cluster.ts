/** `keyval cluster ACTION` lets operators inspect and administer the cluster. The actions are in src/cli/cluster. */

import type { Action } from '../cluster/action.ts';
import { loadAction } from '../cluster/load.ts';
import { membersAction } from '../cluster/members.ts';
import { partitionsAction } from '../cluster/partitions.ts';
import { recoverAction } from '../cluster/recover.ts';
import { removeAction, replaceAction } from '../cluster/remove.ts';
import { settingsAction } from '../cluster/settings.ts';
import { statusAction } from '../cluster/status.ts';
import { transferAction } from '../cluster/transfer.ts';
import { chosenAction } from '../shared/action-command.ts';
import type { Command } from '../shared/command.ts';
import { flag, type OptionTable, valued } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { formatOf } from '../shared/output.ts';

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
  of: valued('partitions: only those that the node at this address keeps'),
  'all-from': valued('transfer: all partitions that the node at this address is primary of'),
  to: valued('transfer: the node that takes over; default: one that holds everything'),
  lost: flag('partitions: only those whose every copy is gone; remove: the node is down for good'),
  keep: flag('remove: it is to stay after all'),
  'accept-loss': flag('load: give up what the best copy lacks'),
  yes: flag('recover, remove --lost: do it, whatever that means'),
};

export const cluster: Command = {
  name: 'cluster',
  operands: ['ACTION', 'OPERAND', 'OTHER'],
  optionalOperands: 3,
  choices: { ACTION: names },
  summary: `the cluster itself: ${names.join(', ')}`,
  details: actions.map(({ synopsis, summary }) => `cluster ${synopsis}: ${summary}.`).join('\n\n'),
  options,
  examples: [
    ['keyval cluster', 'is all well, and how many nodes can be lost?'],
    ['keyval cluster partitions --lost', 'what waits for an operator'],
    ['keyval cluster transfer --all-from 10.0.0.1:6234', 'before work on that machine'],
    ['keyval cluster settings min=2', 'every write on two nodes at least'],
    ['keyval cluster replace 10.0.0.3:6234 10.0.0.9:6234', 'another machine in place of that one'],
    ['keyval cluster members --output json', 'for programs'],
  ],
  async run({ operands: [name = statusAction.name, operand = '', second = ''], values }) {
    const action = chosenAction({ name: 'cluster', actions, options }, name, operand, values, second);
    const format = formatOf(values);
    return await withClient(values, (client) => action.run({ client, values, format, operand, second }));
  },
};
