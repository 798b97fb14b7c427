/**
 * Command-line parsing shared by the development tools. A tool declares a table of options and a main function that
 * receives their values. An invalid option prints an error and exits with code 2, and `--help` prints the table.
 *
 *     await runTool(
 *       { name: 'sums', about: 'Adds numbers.', options: { upTo: whole('the last number', 10), json: flag('as JSON') } },
 *       async ({ upTo, json }) => …, // returns the exit code
 *     );
 */
import {
  type CommandOption,
  commandLine,
  flag as plain,
  toUsageError,
  valueOption,
} from '../src/cli/shared/command-line.ts';
import { type RawValues, usage, Values } from '../src/cli/shared/values.ts';
import { KeyvalError } from '../src/errors.ts';

export { usage };

/** An option, and how its value is read from the command line. */
export interface Option<T> {
  readonly shown: CommandOption;
  /** @throws KeyvalError KV_USAGE naming the option */
  read(values: Values, name: string): T;
}

export interface Tool<V> {
  /** That of the script in package.json. */
  readonly name: string;
  readonly about: string;
  /** By their names in camel case: `upTo` is `--up-to`. */
  readonly options: { readonly [Name in keyof V]: Option<V[Name]> };
  /** What may stand besides options, for the help; without it nothing may. */
  readonly operands?: string;
  /** Examples and exit codes, below the options. */
  readonly notes?: string;
}

type Standard = number | null;

export function flag(what: string): Option<boolean> {
  return { shown: plain(what), read: (values, name) => values.flag(name) };
}

export function text<S extends string | null>(what: string, standard: S): Option<string | S> {
  return { shown: valueOption(what, standard ?? undefined), read: (values, name) => values.text(name) ?? standard };
}

/** A whole number from `least` on. */
export function whole<S extends Standard>(what: string, standard: S, least = 1, most?: number): Option<number | S> {
  return { shown: shown(what, standard), read: (values, name) => values.wholeNumber(name, least, most) ?? standard };
}

/** A number above 0, or from `least` on. */
export function decimal<S extends Standard>(what: string, standard: S, most = 1e9, least?: number): Option<number | S> {
  const read = (values: Values, name: string): number | S => {
    const given = values.text(name);
    if (given === undefined) return standard;
    const number = /^\d+(?:\.\d+)?$/.test(given) ? Number(given) : Number.NaN;
    if (number <= most && (least === undefined ? number > 0 : number >= least)) return number;
    throw usage(
      `--${name} must be a number ${least === undefined ? 'above 0 and at most' : `from ${least} to`} ${most}, got '${given}'`,
    );
  };
  return { shown: shown(what, standard), read };
}

/** Bytes, also as 64K or 1M; from 1 on. */
export function bytes(what: string, standard: number, most: number): Option<number> {
  const read = (values: Values, name: string): number => {
    const given = values.byteSize(name) ?? standard;
    if (given >= 1 && given <= most) return given;
    throw usage(`--${name} must be from 1 to ${most} bytes, got ${given}`);
  };
  return { shown: shown(what, standard), read };
}

/** Decides what is random; drawn where none is given. */
export function seed(what: string): Option<number> {
  const most = 2 ** 32 - 1;
  return {
    shown: valueOption(what, 'random'),
    read: (values, name) => values.wholeNumber(name, 0, most) ?? Math.floor(Math.random() * most),
  };
}

export function oneOf<T extends string>(what: string, choices: readonly T[], standard: T): Option<T> {
  return {
    shown: valueOption(`${what}: ${choices.join(', ')}`, standard),
    read: (values, name) => values.oneOf(name, choices) ?? standard,
  };
}

/** Some of the choices, with commas, in their own order. */
export function someOf<T extends string>(
  what: string,
  choices: readonly T[],
  standard: readonly T[] = choices,
): Option<readonly T[]> {
  const read = (values: Values, name: string): readonly T[] => {
    const given = values.list(name)?.map((one) => one.trim());
    if (given === undefined) return standard;
    if (given.includes('all')) return choices;
    const strange = given.find((one) => !choices.some((choice) => choice === one));
    if (strange === undefined) return choices.filter((choice) => given.includes(choice));
    throw usage(`--${name} must list one or more of ${choices.join(', ')}, got '${strange}'`);
  };
  return {
    shown: valueOption(
      `${what} (comma-separated): ${choices.join(', ')}`,
      standard === choices ? 'all' : standard.join(','),
    ),
    read,
  };
}

/** Whole numbers above 0, with commas. */
export function wholes(what: string, standard: readonly number[], most: number): Option<readonly number[]> {
  const read = (values: Values, name: string): readonly number[] => {
    return (
      values.list(name)?.map((one) => new Values({ _: [], [name]: one }).wholeNumber(name, 1, most) as number) ??
      standard
    );
  };
  return { shown: valueOption(`${what} (comma-separated)`, standard.join(',')), read };
}

function shown(what: string, standard: Standard): CommandOption {
  return valueOption(what, standard === null ? undefined : `${standard}`);
}

/** Null when help was asked for, and printed. @throws KeyvalError KV_USAGE naming what is wrong */
export async function parseOptions<V>(
  { name, about, options, operands, notes = '' }: Tool<V>,
  argv: readonly string[],
): Promise<{ readonly values: V; readonly operands: readonly string[] } | null> {
  const command = name === 'start' ? 'npm start' : `npm run ${name}`;
  const entries = Object.entries<Option<unknown>>(options);
  const table = Object.fromEntries(entries.map(([key, option]) => [optionName(key), option.shown]));
  const parser = commandLine(name, argv)
    .usage(`Usage: ${command} -- [options]${operands === undefined ? '' : ` ${operands}`}\n\n${about}`)
    .version(false)
    .options(table)
    .epilogue(notes);
  let raw: RawValues;
  try {
    raw = (await parser.parseAsync()) as RawValues;
  } catch (error) {
    throw toUsageError(`${command} --`, argv, [...Object.keys(table), 'help'], error);
  }
  if (raw.help === true) return null;
  if (operands === undefined && raw._.length > 0) {
    throw usage(`unexpected argument '${raw._[0]}'; see ${command} -- --help`);
  }
  const values = new Values(raw);
  const read = entries.map(([key, option]) => [key, option.read(values, optionName(key))]);
  return { values: Object.fromEntries(read) as V, operands: raw._ };
}

function optionName(key: string): string {
  return key.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

/** `main` gives the exit code; a wrong option ends the tool with 2, another KeyvalError with 1. */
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
