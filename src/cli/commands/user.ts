/**
 * `keyval user ACTION` edits the users file that nodes read with `--users`. It works offline and does not contact the
 * cluster.
 */
import { usage } from '../../errors.ts';
import { USER_NAME_FORM, USER_NAME_RULE } from '../../protocol/password-proofs.ts';
import { selectAction } from '../shared/action-command.ts';
import type { Command } from '../shared/command.ts';
import { type OptionTable, valueOption } from '../shared/command-line.ts';
import { actions } from '../user/actions.ts';

const names: readonly string[] = actions.map(({ name }) => name);

const options: OptionTable = {
  users: valueOption('path of the users file', 'KEYVAL_USERS', 'files'),
  read: valueOption("(add) comma-separated prefixes of the keys that the user may read; '*' for all keys"),
  write: valueOption('(add) prefixes of the keys that the user may write'),
  lock: valueOption('(add) prefixes of the keys that the user may lock'),
  admin: valueOption("(add) prefixes of the locks that the user may break; '*' also allows cluster administration"),
  'redis-database': valueOption('(add) Redis databases, from 1 to 15, that the user may read, write and lock'),
  certificate: valueOption('(add) let the user log in with a client certificate that has this common name'),
};

export const user: Command = {
  name: 'user',
  operands: ['ACTION', 'NAME'],
  optionalOperands: 2,
  // Extra arguments are accepted here so that `run` can reject them without printing them. An extra argument is most
  // likely a password.
  takesMore: true,
  choices: { ACTION: names },
  summary: `manage users and their permissions: ${names.join(', ')}`,
  details: [
    ...actions.map(({ synopsis, summary }) => `user ${synopsis}: ${summary}.`),
    'The password is prompted for on a terminal, or read from standard input or --password-file. This command edits a local file, so copy it to every node afterwards. Nodes reload the file automatically.',
  ].join('\n\n'),
  options,
  examples: [
    ['keyval user add shop --users users.json --read shop/', 'add a user who may read the keys that start with shop/'],
    ['keyval user ls --users users.json', 'list the users and their permissions'],
  ],
  async run({ operands: [word = 'ls', name = '', ...more], values, format }) {
    const action = selectAction({ name: 'user', actions, options }, word, name, values);
    if (more.length > 0) throw usage('unexpected argument after NAME; pass the password on standard input');
    if (action.takesOperand && !USER_NAME_FORM.test(name)) {
      throw usage(`NAME must be ${USER_NAME_RULE}; usage: keyval user ${action.synopsis}`);
    }
    const path = values.text('users') ?? process.env.KEYVAL_USERS;
    if (!path) throw usage('missing --users; pass the path of the users file that the nodes read');
    await action.run({ file: { option: '--users', path }, name, values, format });
  },
};
