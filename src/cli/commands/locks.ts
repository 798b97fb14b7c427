/**
 * `keyval locks ACTION` shows the holders, waiters and past losses of locks, and can forcibly release a lock (L14). The
 * actions are in src/cli/locks.
 */

import { usage } from '../../errors.ts';
import { breakAction } from '../locks/break.ts';
import { graphAction } from '../locks/graph.ts';
import { lsAction } from '../locks/ls.ts';
import { showAction, whyAction } from '../locks/show.ts';
import { type Action, runAction, selectAction } from '../shared/action-command.ts';
import type { Command } from '../shared/command.ts';
import { flag, type OptionTable, valueOption } from '../shared/command-line.ts';
import { keyOf, keyOptions } from '../shared/key.ts';

const actions: readonly Action[] = [lsAction, showAction, whyAction, breakAction, graphAction];
const names: readonly string[] = actions.map(({ name }) => name);

const options: OptionTable = {
  ...keyOptions,
  prefix: valueOption('(ls) list only keys that start with this prefix'),
  search: valueOption('(ls) list only locks with this text in the key, a label or a client name, ignoring case'),
  limit: valueOption('(ls) maximum number of locks to list: 1 to 1000', '100'),
  token: valueOption('(break) release only the grant with this fencing token'),
  yes: flag('(break) confirm the operation'),
  dot: flag('(graph) print the graph in the Graphviz DOT format'),
};

export const locks: Command = {
  name: 'locks',
  operands: ['ACTION', 'KEY'],
  optionalOperands: 2,
  choices: { ACTION: names },
  summary: `inspect or break locks: ${names.join(', ')}`,
  details: [
    ...actions.map(({ synopsis, summary }) => `locks ${synopsis}: ${summary}.`),
    'Tables truncate long keys and escape non-printable bytes, for example as \\x1b. With --output json or ndjson, keys are printed up to their first 1024 bytes. Keys that are binary or contain control characters appear in keyBase64, which you can pass back with --base64-key.',
  ].join('\n\n'),
  options,
  examples: [
    ['keyval locks', 'list the held locks with their holders and the number of waiters'],
    ['keyval locks show nightly', 'show the holders and waiters of one lock'],
    ['keyval locks why nightly', 'show how previous holders lost the lock'],
    ['keyval locks break nightly --yes', 'forcibly release a lock whose holder hangs'],
    ['keyval locks graph --dot | dot -Tsvg > waits.svg', 'draw the wait-for graph'],
  ],
  async run({ operands: [name = lsAction.name, found], values, format }) {
    const operand = found ?? '';
    const action = selectAction({ name: 'locks', actions, options }, name, operand, values);
    if (action.takesOperand) {
      if (found === undefined) throw usage(`missing KEY; usage: keyval locks ${action.name} KEY`);
      keyOf(found, values); // Reports an invalid key before connecting.
    }
    return await runAction(action, { values, format, operand });
  },
};
