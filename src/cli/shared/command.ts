/** What a command of `keyval` is: its words, its options and what it does. */

import { withoutSecret } from '../../base/secret.ts';
import { requireUtf8 } from './argument-bytes.ts';
import type { OptionTable } from './command-line.ts';
import { usage, type Values } from './values.ts';

export interface Command {
  readonly name: string;
  /** Names of what it takes: `KEY`, `VALUE`. */
  readonly operands: readonly string[];
  /** How many of them, the last ones, may be left out; default 0. */
  readonly optionalOperands?: number;
  /** True when the last operand may be given several times. */
  readonly takesMore?: boolean;
  /** Words that an operand is one of, for completion. One that is named FILE is completed with names of files. */
  readonly choices?: Readonly<Record<string, readonly string[]>>;
  /** One line for the list of commands. */
  readonly summary: string;
  /** More for its own help. */
  readonly details?: string;
  readonly options: OptionTable;
  /** Command lines and what they do. */
  readonly examples: readonly (readonly [string, string])[];
  /** True when what follows `--` is a command line of its own, not operands. */
  readonly takesCommand?: boolean;
  /** Does it; gives the exit code. */
  run(invocation: Invocation): Promise<number>;
}

export interface Invocation {
  /** As many as the command has operands, less those left out; more where it takes more. */
  readonly operands: readonly string[];
  /** What follows `--`, for a command that runs another. */
  readonly command: readonly string[];
  readonly values: Values;
}

/** As its usage line has it: `put [options] KEY VALUE`, `lock [options] KEY -- COMMAND…`. */
export function synopsis(command: Command, options = ''): string {
  const { name, operands, takesCommand, takesMore } = command;
  const words = operands.map((operand, at) => (at < requiredOperands(command) ? operand : `[${operand}]`));
  const rest = takesCommand ? ['-- COMMAND…'] : takesMore ? ['…'] : [];
  return [name, ...(options === '' ? [] : [options]), ...words, ...rest].join(' ');
}

function requiredOperands({ operands, optionalOperands = 0 }: Command): number {
  return operands.length - optionalOperands;
}

/**
 * `found` stands before `--`, `rest` behind it.
 * @throws KeyvalError KV_USAGE when operands are missing or too many, or are not valid UTF-8 where text is required
 */
export function invocationOf(
  command: Command,
  found: readonly string[],
  rest: readonly string[] | null,
  values: Values,
): Invocation {
  const operands = command.takesCommand ? found : [...found, ...(rest ?? [])];
  const missing = command.operands.slice(operands.length, requiredOperands(command));
  if (missing.length > 0) throw usage(`${missing.join(' and ')} missing; write: keyval ${synopsis(command)}`);
  const surplus = operands[command.operands.length];
  if (surplus !== undefined && !command.takesMore)
    throw usage(`unexpected argument '${withoutSecret(surplus)}'; write: keyval ${synopsis(command)}`);
  const invocation = { operands, command: command.takesCommand ? (rest ?? []) : [], values };
  checkEncoding(command, invocation);
  return invocation;
}

/** Keys and values may be any bytes. Node.js can only pass UTF-8 to the file system and to other programs. */
function checkEncoding({ operands: names, takesCommand }: Command, { operands, command }: Invocation): void {
  for (const [at, operand] of operands.entries()) {
    const name = names[Math.min(at, names.length - 1)] as string;
    if (name !== 'KEY' && name !== 'VALUE') requireUtf8(name, operand);
    // The command receives the key in an environment variable.
    else if (takesCommand) requireUtf8(name, operand, 'pass it with --base64-key');
  }
  for (const word of command) requireUtf8('an argument of COMMAND', word, 'put the command into a script');
}
