/**
 * Computes the effective configuration. Each option comes from the first of these sources that sets it: the command
 * line, the environment, the configuration file, the default. Every source is validated even if another one overrides
 * it, and all errors are collected.
 */

import * as v from 'valibot';
import { pushAll } from '../../base/arrays.ts';
import { redactStoreUrl } from '../../durable/store-url.ts';
import { requireUtf8Options } from '../shared/argument-bytes.ts';
import { type RawValues, Values } from '../shared/values.ts';
import { type FileSettings, readConfigFile, shownText } from './config-file.ts';
import { resolvePaths, type Setting } from './kinds.ts';
import type { ConfigOption } from './option.ts';

export type Source =
  | { readonly from: 'flag' }
  | { readonly from: 'environment'; readonly variable: string }
  | { readonly from: 'file'; readonly path: string }
  | { readonly from: 'default' };

export interface ResolvedOption {
  readonly option: ConfigOption;
  readonly value: Setting | null;
  readonly source: Source;
}

export interface Configuration {
  readonly found: ReadonlyMap<string, ResolvedOption>;
  /** The validation errors. Each states where the value was set, what is wrong with it and what is allowed. */
  readonly problems: readonly string[];
}

export interface Sources {
  readonly options: readonly ConfigOption[];
  /** The parsed command line. */
  readonly raw: RawValues;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** The environment variable with the path of the configuration file. `--config` overrides it. */
  readonly fileVariable: string;
}

/**
 * Reads all sources and returns the value and origin of every option, together with any validation errors.
 * @throws KeyvalError KV_USAGE if the value of an option is not valid UTF-8.
 */
export async function configurationOf(sources: Sources): Promise<Configuration> {
  const { options, raw, environment } = sources;
  requireUtf8Options(raw);
  const problems: string[] = [];
  const file = await fileOf(sources);
  const fromFlags = parseSource(
    options,
    (option) => commandLineValue(option, raw),
    ({ name }) => `--${name}`,
    problems,
  );
  const fromEnvironment = parseSource(
    options,
    ({ environment: variable }) => (variable === undefined ? undefined : environment[variable] || undefined),
    (option) => option.environment as string,
    problems,
  );
  pushAll(problems, file.problems);
  const found = new Map<string, ResolvedOption>();
  for (const option of options) {
    const { name } = option;
    const take = (value: Setting, source: Source): void => void found.set(name, { option, value, source });
    const [flag, variable, member] = [fromFlags.get(name), fromEnvironment.get(name), file.settings.get(name)];
    if (flag !== undefined) take(flag, { from: 'flag' });
    else if (variable !== undefined) take(variable, { from: 'environment', variable: option.environment as string });
    else if (member !== undefined) take(member, { from: 'file', path: file.path });
    else found.set(name, { option, value: option.defaultValue, source: { from: 'default' } });
  }
  return { found, problems };
}

async function fileOf(sources: Sources): Promise<FileSettings & { readonly path: string }> {
  const { options, raw, environment, fileVariable } = sources;
  const flag = new Values(raw).text('config');
  const path = flag ?? (environment[fileVariable] || undefined);
  if (path === undefined) return { path: '', settings: new Map(), problems: [] };
  const what = flag === undefined ? fileVariable : '--config';
  return { path, ...(await readConfigFile(path, what, options)) };
}

/**
 * Parses and validates the options of one text-based source (the command line or the environment). Returns the valid
 * values by option name, and appends errors to `problems`.
 */
function parseSource(
  options: readonly ConfigOption[],
  textOf: (option: ConfigOption) => string | boolean | undefined,
  nameOf: (option: ConfigOption) => string,
  problems: string[],
): Map<string, Setting> {
  const settings = new Map<string, Setting>();
  for (const option of options) {
    const text = textOf(option);
    if (text === undefined) continue;
    const { kind, name } = option;
    const result = v.safeParse(kind.schema, typeof text === 'string' ? kind.ofText(text) : text);
    for (const issue of result.issues ?? [])
      problems.push(`${nameOf(option)}${issue.message.replace('%', () => shownText(issue.input))}`);
    if (result.success) settings.set(name, resolvePaths(kind, result.output));
  }
  return settings;
}

/**
 * Returns the raw command-line value of an option, or undefined if it was not passed. If the option is repeated, the
 * last value wins, except that lists are concatenated.
 */
function commandLineValue({ name, kind }: ConfigOption, raw: RawValues): string | boolean | undefined {
  const values = new Values(raw);
  if (!values.isGiven(name)) return undefined;
  if (kind.isFlag) return values.flag(name);
  return kind.isList ? values.list(name)?.join(',') : values.text(name);
}

/** Describes where an option's value came from, such as `flag --port` or `environment KEYVAL_PEERS`. */
export function sourceText({ option, source }: ResolvedOption): string {
  if (source.from === 'flag') return `flag --${option.name}`;
  if (source.from === 'environment') return `environment ${source.variable}`;
  return source.from === 'file' ? `file ${source.path}` : 'default';
}

/**
 * Returns the option's name as the user wrote it (a flag, a variable, or a file path and option name), for the start of
 * an error message.
 */
export function optionLabel({ option, source }: ResolvedOption): string {
  if (source.from === 'environment') return source.variable;
  return source.from === 'file' ? `${source.path}: ${option.name}` : `--${option.name}`;
}

/**
 * Formats the output of `--print-config`. The result is itself a valid configuration file, whose `$from` field records
 * the source of each value. Passwords in store URLs are redacted.
 */
export function printedConfiguration(found: Iterable<ResolvedOption>): string {
  const all = [...found];
  const values = Object.fromEntries(all.map(({ option, value }) => [option.name, value]));
  const from = Object.fromEntries(all.map((one) => [one.option.name, sourceText(one)]));
  const shown = (_: string, value: unknown): unknown => (typeof value === 'string' ? redactStoreUrl(value) : value);
  return `${JSON.stringify({ ...values, $from: from }, shown, 2)}\n`;
}
