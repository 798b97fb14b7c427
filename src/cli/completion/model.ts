/** A shell-independent description of the commands and options, from which the completion scripts are generated. */

import type { Command } from '../shared/command.ts';
import { type Completes, flag, type OptionTable } from '../shared/command-line.ts';

export interface CompletedOption {
  readonly name: string;
  readonly describe: string;
  readonly takesValue: boolean;
  /** The suggestions for the option's value. */
  readonly completes: Completes;
}

export interface CompletedCommand {
  readonly name: string;
  readonly summary: string;
  /** The command's own options, without the options that all commands share. */
  readonly options: readonly CompletedOption[];
  /** The suggestions for each operand, by position. */
  readonly operands: readonly Completes[];
  /** True if the arguments after `--` are a program to run. */
  readonly takesCommand: boolean;
}

export interface CompletedProgram {
  readonly name: string;
  readonly options: readonly CompletedOption[];
  /** The subcommands. Empty for a program that has only options, such as `keyval-node`. */
  readonly commands: readonly CompletedCommand[];
}

const builtInOptions: OptionTable = {
  help: flag('show help'),
  version: flag('show the version'),
};

export function completedProgram(
  name: string,
  options: OptionTable,
  commands: readonly Command[] = [],
): CompletedProgram {
  return {
    name,
    options: completedOptions({ ...options, ...builtInOptions }),
    commands: commands.map(completedCommand),
  };
}

function completedCommand({ name, summary, options, operands, choices = {}, takesCommand }: Command): CompletedCommand {
  return {
    name,
    summary,
    options: completedOptions(options),
    operands: operands.map((operand) => choices[operand] ?? (operand.includes('FILE') ? 'files' : 'nothing')),
    takesCommand: takesCommand === true,
  };
}

function completedOptions(options: OptionTable): CompletedOption[] {
  return Object.entries(options).map(([name, { type, describe, completes }]) => ({
    name,
    describe: typeof describe === 'string' ? describe : '',
    takesValue: type !== 'boolean',
    completes: completes ?? 'nothing',
  }));
}
