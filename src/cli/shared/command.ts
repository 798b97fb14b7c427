/** Defines the interface that every `keyval` command implements, and validates a command's operands. */

import { redactCredentials } from '../../base/secret.ts';
import { usage } from '../../errors.ts';
import { requireUtf8 } from './argument-bytes.ts';
import type { OptionTable } from './command-line.ts';
import { type Format, formatOf } from './output.ts';
import type { Values } from './values.ts';

const BINARY_OPERANDS: readonly string[] = ['KEY', 'VALUE', 'CHANNEL', 'MESSAGE'];

export interface Command {
  readonly name: string;
  /** The names of the positional arguments, such as `KEY` and `VALUE`. */
  readonly operands: readonly string[];
  /** The number of trailing operands that may be omitted. Defaults to 0. */
  readonly optionalOperands?: number;
  /** True if the last operand may be repeated. */
  readonly takesMore?: boolean;
  /** The allowed values of each operand, for shell completion. An operand named FILE is completed with file names. */
  readonly choices?: Readonly<Record<string, readonly string[]>>;
  /** A one-line description for the command list in `keyval --help`. */
  readonly summary: string;
  /** A longer description for `keyval COMMAND --help`. */
  readonly details?: string;
  readonly options: OptionTable;
  /** The examples for `--help`, as pairs of a command line and its description. */
  readonly examples: readonly (readonly [string, string])[];
  /** True if the arguments after `--` are a program to run, not further operands. */
  readonly takesCommand?: boolean;
  /** Runs the command. The exit code is 0 unless it returns another one or throws. */
  run(invocation: Invocation): Promise<number> | Promise<void>;
}

export interface Invocation {
  /** The positional arguments. Optional operands may be missing, and a repeatable last operand may add more. */
  readonly operands: readonly string[];
  /** The program and arguments after `--`. Empty unless the command runs another program, as `keyval lock` does. */
  readonly command: readonly string[];
  readonly values: Values;
  /** The output format that `--output` selects. */
  readonly format: Format;
}

/** Returns the usage line of a command, such as `put [options] KEY VALUE` or `lock [options] KEY -- COMMAND…`. */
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
 * Validates the operands of a command and builds its invocation. `found` holds the operands before `--`, and `rest` the
 * arguments after it.
 * @throws KeyvalError KV_USAGE if there are too few or too many operands, or if an operand that must be text is not
 *   valid UTF-8.
 */
export function invocationOf(
  command: Command,
  found: readonly string[],
  rest: readonly string[] | null,
  values: Values,
): Invocation {
  const operands = command.takesCommand ? found : [...found, ...(rest ?? [])];
  const missing = command.operands.slice(operands.length, requiredOperands(command));
  if (missing.length > 0) throw usage(`missing ${missing.join(' and ')}; usage: keyval ${synopsis(command)}`);
  const surplus = operands[command.operands.length];
  if (surplus !== undefined && !command.takesMore)
    throw usage(`unexpected argument '${redactCredentials(surplus)}'; usage: keyval ${synopsis(command)}`);
  const invocation = { operands, command: command.takesCommand ? (rest ?? []) : [], values, format: formatOf(values) };
  checkEncoding(command, invocation);
  return invocation;
}

/**
 * Rejects arguments that are not valid UTF-8, because Node.js can only pass UTF-8 to the file system and to other
 * programs. Keys, values, channels and messages may contain any bytes.
 */
function checkEncoding({ operands: names, takesCommand }: Command, { operands, command }: Invocation): void {
  for (const [at, operand] of operands.entries()) {
    const name = names[Math.min(at, names.length - 1)] as string;
    if (!BINARY_OPERANDS.includes(name)) requireUtf8(name, operand);
    // `keyval lock` passes the key to the child process in an environment variable, so the key must be UTF-8 too.
    else if (takesCommand) requireUtf8(name, operand, 'pass it with --base64-key');
  }
  for (const word of command) requireUtf8('an argument of COMMAND', word, 'put the command into a script');
}
