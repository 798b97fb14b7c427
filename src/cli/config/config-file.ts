/**
 * Reads and validates a configuration file, which is a JSON object keyed by option name. All errors are collected, each
 * with its file, line, column and option.
 */
import { dirname } from 'node:path';
import * as v from 'valibot';
import { nearest } from '../../base/nearest.ts';
import { redactCredentials } from '../../base/secret.ts';
import { KeyvalError } from '../../errors.ts';
import { readConfigText } from '../../io/fs/files.ts';
import { JsonDocument, type JsonPath, JsonSyntaxError, type TextPosition } from '../../json/json-text.ts';
import { resolvePaths, type Setting } from './kinds.ts';
import type { ConfigOption } from './option.ts';
import { fileSchema, unknownMembers } from './schema.ts';

export interface FileSettings {
  /** The valid settings by option name. Paths have been made absolute. */
  readonly settings: ReadonlyMap<string, Setting>;
  readonly problems: readonly string[];
}

/**
 * Reads and validates the configuration file at `path`. Errors are returned in `problems`. `what` is the flag or
 * environment variable that named the file, for error messages.
 */
export async function readConfigFile(
  path: string,
  what: string,
  options: readonly ConfigOption[],
): Promise<FileSettings> {
  try {
    return checkConfigText(await readConfigText(path, what), path, options);
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
    return { settings: new Map(), problems: [error.message] };
  }
}

/** Validates the contents of a configuration file. `path` is used in error messages and to resolve relative paths. */
export function checkConfigText(text: string, path: string, options: readonly ConfigOption[]): FileSettings {
  try {
    return checkDocument(new JsonDocument(text), path, options);
  } catch (error) {
    if (!(error instanceof JsonSyntaxError)) throw error;
    return { settings: new Map(), problems: [`${at(path, error.position)}: ${error.message}`] };
  }
}

function checkDocument(document: JsonDocument, path: string, options: readonly ConfigOption[]): FileSettings {
  const { value } = document;
  if (typeof value !== 'object' || value === null || Array.isArray(value)) {
    const where = at(path, document.positionOf([]));
    return {
      settings: new Map(),
      problems: [`${where}: the configuration must be a JSON object, got ${shownJson(value)}`],
    };
  }
  const { output, issues = [] } = v.safeParse(fileSchema(options), value);
  const invalid = new Set(issues.map((issue) => pathOf(issue)[0]));
  const problems = [
    ...unknownMembers(value, options).map((name) => ({ path: [name], text: unknownText(name, options) })),
    ...issues.map((issue) => ({ path: pathOf(issue), text: issueText(issue) })),
  ];
  return {
    settings: settingsOf(output as Record<string, Setting | null | undefined>, invalid, path, options),
    problems: problems
      .map(({ path: member, text }) => ({ place: document.positionOf(member), text }))
      .sort((a, b) => a.place.line - b.place.line || a.place.column - b.place.column)
      .map(({ place, text }) => `${at(path, place)}: ${text}`),
  };
}

function at(path: string, { line, column }: TextPosition): string {
  return `${path}:${line}:${column}`;
}

function pathOf(issue: v.BaseIssue<unknown>): JsonPath {
  return issue.path?.map(({ key }) => key as string | number) ?? [];
}

/** Formats a validation issue with the name of its option, as in `peers[1]: "x" is not a valid address; …`. */
function issueText(issue: v.BaseIssue<unknown>): string {
  const [name = '', ...steps] = pathOf(issue);
  const member = `${name}${steps.map((step) => `[${step}]`).join('')}`;
  return `${member}${issue.message.replace('%', () => shownJson(issue.input))}`;
}

function unknownText(name: string, options: readonly ConfigOption[]): string {
  const names = options.map((option) => option.name);
  const near = nearest(name.replaceAll('_', '-'), names) ?? nearest(kebab(name), names);
  const hint = near === null ? `; expected one of ${names.join(', ')}` : `; did you mean ${JSON.stringify(near)}?`;
  return `unknown option ${shownJson(name)}${hint}`;
}

/** Converts camelCase to kebab-case, such as `maxMemory` to `max-memory`. */
function kebab(name: string): string {
  return name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

function settingsOf(
  found: Readonly<Record<string, Setting | null | undefined>>,
  invalid: ReadonlySet<unknown>,
  path: string,
  options: readonly ConfigOption[],
): Map<string, Setting> {
  const settings = new Map<string, Setting>();
  for (const { name, kind } of options) {
    const value = found[name];
    if (value === undefined || value === null || invalid.has(name)) continue;
    settings.set(name, resolvePaths(kind, value, dirname(path)));
  }
  return settings;
}

const LENGTH_MAX = 100;

/** Formats a value from a configuration file as JSON. */
function shownJson(value: unknown): string {
  return shortened(JSON.stringify(value) ?? String(value));
}

/** Formats a value from the command line or an environment variable, with strings in single quotes. */
export function shownText(value: unknown): string {
  return typeof value === 'string' ? `'${shortened(value)}'` : shownJson(value);
}

/** Redacts the secrets in an invalid value and truncates it for an error message. */
function shortened(written: string): string {
  const text = redactCredentials(written);
  return text.length > LENGTH_MAX ? `${text.slice(0, LENGTH_MAX)}…` : text;
}
