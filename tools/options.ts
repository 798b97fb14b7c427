/**
 * Command-line parsing shared by the development tools. A tool declares a table of options and a main function that
 * receives their values. An invalid option prints an error and exits with code 2, and `--help` prints the table.
 *
 *     await runTool(
 *       { name: 'sums', about: 'Adds numbers.', options: { upTo: integer('the last number', 10), json: flag('as JSON') } },
 *       async ({ upTo, json }) => …, // returns the exit code
 *     );
 */
import {
  type CommandOption,
  commandLine,
  flag as flagOption,
  toUsageError,
  valueOption,
} from '../src/cli/shared/command-line.ts';
import { type RawValues, Values } from '../src/cli/shared/values.ts';
import { KeyvalError, usage } from '../src/errors.ts';

export { usage };

/** An option, and how its value is read from the command line. */
export interface Option<T> {
  readonly shown: CommandOption;
  /**
   * Returns the option's value from the parsed command line. Throws a KV_USAGE error naming the option if it is
   * invalid.
   */
  read(values: Values, name: string): T;
}

export interface Tool<V> {
  /** The name of the npm script, including any fixed arguments, such as `bench -- store`. */
  readonly name: string;
  readonly about: string;
  /** The options, keyed by their names in camel case: `upTo` is `--up-to`. */
  readonly options: { readonly [Name in keyof V]: Option<V[Name]> };
  /** Describes the positional arguments in the help. If it is omitted, the tool accepts none. */
  readonly operands?: string;
  /** Text that the help prints below the options, such as examples and exit codes. */
  readonly notes?: string;
}

type DefaultNumber = number | null;

export function flag(what: string): Option<boolean> {
  return { shown: flagOption(what), read: (values, name) => values.flag(name) };
}

export function text<S extends string | null>(what: string, fallback: S): Option<string | S> {
  return { shown: valueOption(what, fallback ?? undefined), read: (values, name) => values.text(name) ?? fallback };
}

/** Declares an integer option. */
export function integer<S extends DefaultNumber>(what: string, fallback: S, min = 1, max?: number): Option<number | S> {
  return { shown: shown(what, fallback), read: (values, name) => values.integerInRange(name, min, max) ?? fallback };
}

/**
 * Declares an option whose value is a decimal number. The value must be at least `min`, or above 0 if `min` is omitted.
 */
export function decimal<S extends DefaultNumber>(
  what: string,
  fallback: S,
  max = 1e9,
  min?: number,
): Option<number | S> {
  const read = (values: Values, name: string): number | S => {
    const given = values.text(name);
    if (given === undefined) return fallback;
    const number = /^\d+(?:\.\d+)?$/.test(given) ? Number(given) : Number.NaN;
    if (number <= max && (min === undefined ? number > 0 : number >= min)) return number;
    throw usage(
      `--${name} must be a number ${min === undefined ? 'above 0 and at most' : `from ${min} to`} ${max}, got '${given}'`,
    );
  };
  return { shown: shown(what, fallback), read };
}

/** Declares a size of at least one byte, which may have a suffix, as in 64K or 1M. */
export function bytes(what: string, fallback: number, max: number): Option<number> {
  const read = (values: Values, name: string): number => {
    const given = values.byteSize(name) ?? fallback;
    if (given >= 1 && given <= max) return given;
    throw usage(`--${name} must be from 1 to ${max} bytes, got ${given}`);
  };
  return { shown: shown(what, fallback), read };
}

/** Declares the seed of a random number generator. The default is a random seed. */
export function seed(what: string): Option<number> {
  const max = 2 ** 32 - 1;
  return {
    shown: valueOption(what, 'random'),
    read: (values, name) => values.integerInRange(name, 0, max) ?? Math.floor(Math.random() * max),
  };
}

export function oneOf<T extends string>(what: string, choices: readonly T[], fallback: T): Option<T> {
  return {
    shown: valueOption(`${what}: ${choices.join(', ')}`, fallback),
    read: (values, name) => values.oneOf(name, choices) ?? fallback,
  };
}

/**
 * Declares an option whose value is a comma-separated subset of `choices`. The parsed list has the order of `choices`.
 */
export function someOf<T extends string>(
  what: string,
  choices: readonly T[],
  fallback: readonly T[] = choices,
): Option<readonly T[]> {
  const read = (values: Values, name: string): readonly T[] => {
    const given = values.list(name)?.map((one) => one.trim());
    if (given === undefined) return fallback;
    if (given.includes('all')) return choices;
    const invalid = given.find((one) => !choices.some((choice) => choice === one));
    if (invalid === undefined) return choices.filter((choice) => given.includes(choice));
    throw usage(`--${name} must list one or more of ${choices.join(', ')}, got '${invalid}'`);
  };
  return {
    shown: valueOption(
      `${what} (comma-separated): ${choices.join(', ')}`,
      fallback === choices ? 'all' : fallback.join(','),
    ),
    read,
  };
}

/** Declares a comma-separated list of positive integers. */
export function integers(what: string, fallback: readonly number[], max: number): Option<readonly number[]> {
  const read = (values: Values, name: string): readonly number[] => {
    return (
      values.list(name)?.map((one) => new Values({ _: [], [name]: one }).integerInRange(name, 1, max) as number) ??
      fallback
    );
  };
  return { shown: valueOption(`${what} (comma-separated)`, fallback.join(',')), read };
}

function shown(what: string, fallback: DefaultNumber): CommandOption {
  return valueOption(what, fallback === null ? undefined : `${fallback}`);
}

/**
 * Parses a tool's command line. For `--help`, it prints the help and returns null. Throws KV_USAGE if an option is
 * invalid.
 */
export async function parseOptions<V>(
  { name, about, options, operands, notes = '' }: Tool<V>,
  argv: readonly string[],
): Promise<{ readonly values: V; readonly operands: readonly string[] } | null> {
  const script = name === 'start' ? 'npm start' : `npm run ${name}`;
  const command = name.includes(' -- ') ? script : `${script} --`;
  const entries = Object.entries<Option<unknown>>(options);
  const table = Object.fromEntries(entries.map(([key, option]) => [optionName(key), option.shown]));
  const parser = commandLine(name, argv)
    .usage(`Usage: ${command} [options]${operands === undefined ? '' : ` ${operands}`}\n\n${about}`)
    .version(false)
    .options(table)
    .epilogue(notes);
  let raw: RawValues;
  try {
    raw = (await parser.parseAsync()) as RawValues;
  } catch (error) {
    throw toUsageError(command, argv, [...Object.keys(table), 'help'], error);
  }
  if (raw.help === true) return null;
  if (operands === undefined && raw._.length > 0) {
    throw usage(`unexpected argument '${raw._[0]}'; see ${command} --help`);
  }
  const values = new Values(raw);
  const read = entries.map(([key, option]) => [key, option.read(values, optionName(key))]);
  return { values: Object.fromEntries(read) as V, operands: raw._ };
}

function optionName(key: string): string {
  return key.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

/** Runs `main`, which returns the exit code. An invalid option exits with 2, and any other KeyvalError with 1. */
export async function runTool<V>(
  tool: Tool<V>,
  main: (values: V, operands: readonly string[]) => Promise<number>,
): Promise<void> {
  try {
    const parsed = await parseOptions(tool, process.argv.slice(2));
    if (parsed !== null) process.exitCode = await main(parsed.values, parsed.operands);
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
    process.stderr.write(`${tool.name}: ${error.code}: ${error.message}\n`);
    process.exitCode = error.code === 'KV_USAGE' ? 2 : 1;
  }
}
