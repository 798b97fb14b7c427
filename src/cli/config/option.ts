/**
 * Defines a configuration option. Command-line flags, environment variables, the configuration file schema, the help
 * text, shell completion and the table in the manual are all derived from a list of these definitions.
 */
import { flag, type OptionTable, valueOption } from '../shared/command-line.ts';
import type { Kind, Setting } from './kinds.ts';

export interface ConfigOption {
  /** The option's name in kebab-case. It is `--name` on the command line and `"name"` in the configuration file. */
  readonly name: string;
  readonly kind: Kind;
  /** A one-line description for the help text and the manual. */
  readonly describe: string;
  /** The default value, or null if there is no fixed default. */
  readonly defaultValue: Setting | null;
  /** A description of the default for the help text, if the value alone does not explain it. */
  readonly defaultText?: string;
  /**
   * The environment variable that sets the option. It must not collide with the variables that Kubernetes injects for a
   * service, so it must not end in `_PORT` or `_SERVICE_HOST`, for example.
   */
  readonly environment?: string;
}

/** Returns the option's default as shown in the help text and the manual, or an empty string if there is none. */
export function defaultText({ defaultValue, defaultText: words }: ConfigOption): string {
  if (words !== undefined) return words;
  return defaultValue === null || defaultValue === false ? '' : String(defaultValue);
}

/** Converts configuration options to yargs option definitions. */
export function yargsOptions(options: readonly ConfigOption[]): OptionTable {
  return Object.fromEntries(options.map((option) => [option.name, yargsOption(option)]));
}

function yargsOption(option: ConfigOption): OptionTable[string] {
  const { kind } = option;
  if (kind.isFlag) return flag(option.describe);
  const defaultValue = defaultText(option);
  return valueOption(descriptionWithRule(option), defaultValue === '' ? undefined : defaultValue, kind.completes);
}

export function variablesOf(options: readonly ConfigOption[]): string[] {
  return options.flatMap(({ environment }) => environment ?? []);
}

/** Returns the option's description followed by its allowed values. */
function descriptionWithRule({ describe, kind }: ConfigOption): string {
  return kind.rule === '' || kind.isFlag ? describe : `${describe}: ${kind.rule}`;
}

/** Returns the option's row for the Markdown table in docs/reference/configuration.md. */
export function manualRow(option: ConfigOption): string {
  const variable = option.environment === undefined ? '' : `\`${option.environment}\``;
  const defaultValue = defaultText(option);
  const shown = defaultValue === '' ? 'none' : defaultValue.includes(' ') ? defaultValue : `\`${defaultValue}\``;
  const none = option.kind.isFlag && defaultValue === '' ? 'off' : shown;
  return `| \`${option.name}\` | ${variable} | ${none} | ${descriptionWithRule(option)} |`;
}
