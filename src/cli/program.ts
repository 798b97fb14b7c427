/** The main function of the `keyval` command-line client: selects the command, parses its options and runs it. */
import type { Argv } from 'yargs';
import { largestOf } from '../base/arrays.ts';
import { redactCredentials } from '../base/secret.ts';
import { ExitCode, type KeyvalError, usage } from '../errors.ts';
import { commandGroups, commandNames, loadCommands, suggestCommand } from './command-list.ts';
import { variablesOf } from './config/option.ts';
import { exactArguments } from './shared/argument-bytes.ts';
import {
  CLIENT_FILE_VARIABLE,
  clientConfiguration,
  clientOptionTable,
  sharedOptions,
} from './shared/client-configuration.ts';
import { type Command, invocationOf, synopsis } from './shared/command.ts';
import { commandLine, examplesText, splitAtDashes, toUsageError } from './shared/command-line.ts';
import { withLockKeyAdvice } from './shared/fence.ts';
import { print } from './shared/streams.ts';
import type { RawValues } from './shared/values.ts';

const NAME = 'keyval';

const EXAMPLES: Command['examples'] = [
  [`${NAME} status`, 'show the nodes of the cluster'],
  [`${NAME} put greeting hello --if-absent --ttl 10m`, 'create a key that expires after ten minutes'],
  [`${NAME} get greeting`, 'print its value'],
  [`${NAME} lock demo -- echo locked`, 'run a command while holding a lock'],
];

const EPILOGUE = `${examplesText(EXAMPLES)}

Run keyval COMMAND --help for a command's operands, options and examples.
Use keyval-node to start a node. Nodes hold keys in memory, and persist them in their state directories.

Exit codes: 0 ok, 1 error, 2 usage, 3 not found, 4 conflict, 5 no quorum, 6 lock busy or lost, 70 a bug.
Errors are printed to standard error as one line: keyval: KV_CODE: message.

Command-line options override environment variables, which override the configuration file.
Environment: ${[...variablesOf(clientOptionTable), CLIENT_FILE_VARIABLE].join(', ')}.`;

/**
 * Runs one `keyval` command line and returns the exit code.
 * @throws KeyvalError, Failure or ReaderGone, which `reportFailure` converts to a message and an exit code.
 */
export async function program(argv: readonly string[]): Promise<number> {
  const { args, rest } = splitAtDashes(exactArguments(argv));
  const chosen = await choose(args[0] === 'help' ? rewriteHelpCommand(args.slice(1)) : args);
  if (chosen === null) return ExitCode.ok;
  const { command, raw } = chosen;
  const { values, printed } = await clientConfiguration(raw);
  if (values.flag('print-config') || command === null) {
    await print(printed);
    return ExitCode.ok;
  }
  try {
    return (await command.run(invocationOf(command, raw._.slice(1), rest, values))) ?? ExitCode.ok;
  } catch (error) {
    throw withLockKeyAdvice(error, values);
  }
}

/**
 * Rewrites the arguments of `keyval help COMMAND` to `COMMAND --help`.
 * @throws KeyvalError KV_USAGE if the command does not exist.
 */
function rewriteHelpCommand(args: readonly string[]): readonly string[] {
  const [name] = args;
  if (name !== undefined && !name.startsWith('-') && !commandNames.includes(name)) throw unknownCommand(name);
  return [...args, '--help'];
}

interface Choice {
  /** The command to run. Null if `--print-config` was passed without a command. */
  readonly command: Command | null;
  readonly raw: RawValues;
}

/**
 * Parses the arguments and returns the selected command with its operands and options. Returns null if `--help` or
 * `--version` was passed, in which case the output has already been printed.
 * @throws KeyvalError KV_USAGE if the command line is invalid.
 */
async function choose(args: readonly string[]): Promise<Choice | null> {
  let chosen: Choice | null = null;
  const commands = await loadCommands(candidateCommandNames(args));
  let raw: RawValues;
  try {
    const parser = parserOf(args, commands, (choice) => {
      chosen = choice;
    });
    raw = unmaskNegativeNumbers((await parser.parseAsync()) as RawValues);
  } catch (error) {
    throw toUsageError(NAME, args, optionNames(args, commands), error);
  }
  if (chosen !== null || raw.help === true || raw.version === true) return chosen;
  const [word] = raw._;
  if (word === undefined && raw['print-config'] === true) return { command: null, raw };
  throw unknownCommand(word ?? '');
}

/**
 * Returns the names of the commands that must be loaded to parse `args`: every command name that appears in `args`,
 * even as an option value. Returns all names if none appears or if help is requested.
 */
function candidateCommandNames(args: readonly string[]): readonly string[] {
  const named = commandNames.filter((name) => args.includes(name));
  return named.length === 0 || args.includes('--help') || args.includes('-h') ? commandNames : named;
}

function unknownCommand(name: string): KeyvalError {
  const near = suggestCommand(name);
  return usage(
    `unknown command '${redactCredentials(name)}'; ${near === null ? `expected one of ${commandNames.join(', ')}` : `did you mean ${near}?`}`,
  );
}

function parserOf(args: readonly string[], commands: readonly Command[], onChoice: (choice: Choice) => void): Argv {
  const parser = commandLine(NAME, maskNegativeNumbers(args))
    .usage(`Usage: ${NAME} COMMAND [options]\n\n${commandsText(commands)}`)
    .options(sharedOptions)
    .demandCommand(
      args.includes('--print-config') ? 0 : 1,
      `missing command; expected one of ${commandNames.join(', ')}`,
    )
    .epilogue(EPILOGUE);
  for (const command of commands) {
    parser.command(
      command.name,
      false,
      (own: Argv, isHelp?: boolean) => {
        own.options(command.options);
        if (isHelp) return own.usage(usageOf(command)).epilogue(examplesText(command.examples));
        // yargs formats the help on every run, which is slow unless the help is empty. The types of yargs omit
        // the null that removes the usage line.
        own.usage(null as unknown as string);
        return optionNames(args, [command]).reduce((rest, name) => rest.hide(name), own.wrap(null));
      },
      (values) => onChoice({ command, raw: unmaskNegativeNumbers(values as RawValues) }),
    );
  }
  return parser;
}

/** Lists `commands` with their summaries, under the headings of their groups. */
function commandsText(commands: readonly Command[]): string {
  const width = largestOf(commandNames.map((name) => name.length));
  const groups = Object.entries(commandGroups).map(([heading, group]) => {
    const members = commands.filter(({ name }) => name in group);
    return [`${heading}:`, ...members.map(({ name, summary }) => `${name.padEnd(width)}  ${summary}`)].join('\n');
  });
  return groups.join('\n\n');
}

function usageOf(command: Command): string {
  const details = command.details === undefined ? '' : `\n\n${unwrapParagraphs(command.details)}`;
  return `Usage: ${NAME} ${synopsis(command, '[options]')}\n\n${command.summary}${details}`;
}

/**
 * Joins the lines of each paragraph, so that the help text is wrapped to the terminal's width and not as in the source.
 */
function unwrapParagraphs(text: string): string {
  return text.replaceAll(/(?<!\n)\n(?!\n)/g, ' ');
}

/**
 * Returns the option names to consider for a "did you mean" hint: the shared options plus those of the command in
 * `args`, or of all commands if `args` contains no command.
 */
function optionNames(args: readonly string[], commands: readonly Command[]): string[] {
  const named = commands.filter(({ name }) => args.includes(name));
  const known = (named.length === 0 ? commands : named).map(({ options }) => options);
  return [...Object.keys(sharedOptions), ...known.flatMap((options) => Object.keys(options)), 'help', 'version'];
}

/** The operating system cannot pass NUL in an argument, so the mask never collides with real input. */
const MASK = '\0';
const NEGATIVE_NUMBER = /^-\.?\d/;

/**
 * Masks operands such as `-5`, `-0.5` and `-1e3`, which yargs would take for options. No option starts with a digit.
 */
function maskNegativeNumbers(args: readonly string[]): string[] {
  return args.map((arg) => (NEGATIVE_NUMBER.test(arg) ? `${MASK}${arg}` : arg));
}

/** Removes the mask that `maskNegativeNumbers` added from all operands and option values. */
function unmaskNegativeNumbers(raw: RawValues): RawValues {
  return Object.fromEntries(Object.entries(raw).map(([name, value]) => [name, unmask(value)])) as RawValues;
}

function unmask(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(unmask);
  return typeof value === 'string' && value.startsWith(MASK) ? value.slice(MASK.length) : value;
}
