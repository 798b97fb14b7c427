/** `keyval completion SHELL` prints a tab-completion script for `keyval` and `keyval-node`. */

import { nearest } from '../../base/nearest.ts';
import { usage } from '../../errors.ts';
import { bashScript } from '../completion/bash.ts';
import { fishScript } from '../completion/fish.ts';
import { type CompletedProgram, completedProgram } from '../completion/model.ts';
import { zshScript } from '../completion/zsh.ts';
import { NODE_PROGRAM, nodeCommandOptions } from '../node/node-option-table.ts';
import { sharedOptions } from '../shared/client-configuration.ts';
import type { Command } from '../shared/command.ts';
import { print } from '../shared/streams.ts';

const scripts: ReadonlyMap<string, (programs: readonly CompletedProgram[]) => string> = new Map([
  ['bash', bashScript],
  ['zsh', zshScript],
  ['fish', fishScript],
]);

const shells = [...scripts.keys()];

/** Creates the `completion` command. `commands` loads all `keyval` commands, including this one. */
export function completion(commands: () => Promise<readonly Command[]>): Command {
  return {
    name: 'completion',
    operands: ['SHELL'],
    choices: { SHELL: shells },
    summary: `print a shell completion script: ${shells.join(', ')}`,
    details: 'The script completes both keyval and keyval-node. Regenerate it after an upgrade.',
    options: {},
    examples: [
      ['source <(keyval completion bash)', 'add this line to ~/.bashrc'],
      ['source <(keyval completion zsh)', 'add this line to ~/.zshrc, after compinit'],
      ['keyval completion fish > ~/.config/fish/completions/keyval.fish', 'run this once'],
    ],
    async run({ operands: [shell = ''] }) {
      await print(scriptFor(shell, await commands()));
    },
  };
}

/**
 * Returns the completion script for `shell`.
 * @throws KeyvalError KV_USAGE if the shell is not supported.
 */
export function scriptFor(shell: string, commands: readonly Command[]): string {
  const script = scripts.get(shell);
  if (script === undefined) {
    const near = nearest(shell, shells);
    throw usage(
      `SHELL must be one of ${shells.join(', ')}, got '${shell}'${near === null || shell === '' ? '' : `; did you mean ${near}?`}`,
    );
  }
  return script([
    completedProgram('keyval', sharedOptions, commands),
    completedProgram(NODE_PROGRAM, nodeCommandOptions),
  ]);
}
