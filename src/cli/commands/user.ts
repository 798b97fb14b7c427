/**
 * `keyval user ACTION` edits the users file that nodes read with `--users`. It works offline and does not contact the
 * cluster.
 */
import { ExitCode } from '../../errors.ts';
import { USER_NAME_FORM, USER_NAME_RULE } from '../../protocol/password-proofs.ts';
import { chosenAction } from '../shared/action-command.ts';
import type { Command } from '../shared/command.ts';
import { type OptionTable, valued } from '../shared/command-line.ts';
import { formatOf } from '../shared/output.ts';
import { usage } from '../shared/values.ts';
import { actions } from '../user/actions.ts';

const names: readonly string[] = actions.map(({ name }) => name);

const options: OptionTable = {
  users: valued('the users file', 'KEYVAL_USERS', 'files'),
  read: valued("add: prefixes of the keys that it may read, with commas; '*' for all"),
  write: valued('add: of the keys that it may write'),
  lock: valued('add: of the keys that it may lock'),
  admin: valued("add: of the locks that it may break; '*' also changes the cluster"),
  certificate: valued('add: it logs in by client certificates of this name'),
};

export const user: Command = {
  name: 'user',
  operands: ['ACTION', 'NAME'],
  optionalOperands: 2,
  // Extra arguments are accepted here so that `run` can reject them without printing them. An extra argument is most
  // likely a password.
  takesMore: true,
  choices: { ACTION: names },
  summary: `edit a file of users and their rights: ${names.join(', ')}`,
  details: [
    ...actions.map(({ synopsis, summary }) => `user ${synopsis}: ${summary}.`),
    'The password is asked for at a terminal, or read from standard input or --password-file. Nodes read the file again by themselves; copy it to each of them.',
  ].join('\n\n'),
  options,
  examples: [
    ['keyval user add shop --users users.json --read shop/', 'a user that reads the keys below shop/'],
    ['keyval user ls --users users.json', 'who may do what'],
  ],
  async run({ operands: [word = 'ls', name = '', ...more], values }) {
    const action = chosenAction({ name: 'user', actions, options }, word, name, values);
    if (more.length > 0) throw usage('unexpected argument behind NAME; a password comes on standard input');
    if (action.takesOperand && !USER_NAME_FORM.test(name)) {
      throw usage(`NAME is ${USER_NAME_RULE}; write: keyval user ${action.synopsis}`);
    }
    const path = values.text('users') ?? process.env.KEYVAL_USERS;
    if (!path) throw usage('--users missing; name the file that the nodes are given');
    await action.run({ file: { option: '--users', path }, name, values, format: formatOf(values) });
    return ExitCode.ok;
  },
};
