/**
 * The yargs setup that `keyval` and `keyval-node` share: flat kebab-case options, values left as strings, English
 * messages, and an exception for every invalid argument.
 *
 * Operands such as KEY and VALUE are read from `_` instead of being declared as positionals. yargs parses declared
 * positionals a second time, which would turn `-` into an empty string and drop the arguments after `--`.
 */
import yargs, { type Argv, type Options } from 'yargs';
import { nearest } from '../../base/nearest.ts';
import { usage } from '../../errors.ts';
import { version } from '../../version.ts';
import { formats } from './output.ts';

/** The suggestions that shell completion offers for a value: file names, a fixed list of words, or nothing. */
export type Completes = 'files' | 'nothing' | readonly string[];

/** A yargs option definition, extended with the suggestions for shell completion. */
export interface CommandOption extends Options {
  readonly completes?: Completes;
}

export type OptionTable = Readonly<Record<string, CommandOption>>;

const LINE_LENGTH_MAX = 110;

/** Defines an option that takes a value. `defaultText` describes its default in `--help`. */
export function valueOption(describe: string, defaultText?: string, completes: Completes = 'nothing'): CommandOption {
  const shown = defaultText === undefined ? {} : { defaultDescription: defaultText };
  return { type: 'string', requiresArg: true, describe, completes, ...shown };
}

/** Defines a boolean option that takes no value. */
export function flag(describe: string): CommandOption {
  return { type: 'boolean', describe };
}

export function commandLine(program: string, args: readonly string[]): Argv {
  return yargs([...args])
    .scriptName(program)
    .locale('en')
    .wrap(Math.min(LINE_LENGTH_MAX, process.stdout.columns ?? LINE_LENGTH_MAX))
    .version(version)
    .help()
    .alias('help', 'h')
    .parserConfiguration({
      'boolean-negation': false,
      'camel-case-expansion': false,
      'dot-notation': false,
      'greedy-arrays': false,
      'parse-numbers': false,
      'parse-positional-numbers': false,
      'short-option-groups': false,
    })
    .string('_')
    .strictOptions()
    .exitProcess(false)
    .fail(false);
}

/**
 * Formats the examples section of `--help`. Each description goes below its command, so that a long command stays on
 * one line and can be copied.
 */
export function examplesText(examples: readonly (readonly [line: string, what: string])[]): string {
  return ['Examples:', ...examples.flatMap(([line, what]) => [`  ${line}`, `      ${what}`])].join('\n');
}

/** Splits `args` at the first `--`. `rest` contains the arguments after it, or is null if there is no `--`. */
export function splitAtDashes(args: readonly string[]): { args: readonly string[]; rest: readonly string[] | null } {
  const at = args.indexOf('--');
  return at < 0 ? { args, rest: null } : { args: args.slice(0, at), rest: args.slice(at + 1) };
}

/**
 * Converts a yargs parse error to a KV_USAGE error with a more helpful message. `options` lists the valid option names,
 * which are used to suggest a correction for a typo.
 */
export function toUsageError(
  program: string,
  args: readonly string[],
  options: readonly string[],
  error: unknown,
): unknown {
  if (!(error instanceof Error)) return error;
  const unknownOption = /^Unknown arguments?: ([^,]+)/.exec(error.message)?.[1];
  if (unknownOption !== undefined) return usage(unknownOptionText(unknownOption, args, options));
  const valueless = /^Not enough arguments following: (.+)$/.exec(error.message)?.[1];
  if (valueless !== undefined) return usage(`--${valueless} needs a value`);
  return usage(`${error.message}; see ${program} --help`);
}

function unknownOptionText(name: string, args: readonly string[], options: readonly string[]): string {
  const isLong = args.some((arg) => arg === `--${name}` || arg.startsWith(`--${name}=`));
  if (!isLong)
    return `unknown option -${name}; options have the form --name; put -- before an argument that starts with a dash`;
  if (formats.some((format) => format === name)) return `unknown option --${name}; did you mean --output ${name}?`;
  const near = nearest(name, options);
  return `unknown option --${name}${near === null ? '' : `; did you mean --${near}?`}`;
}
