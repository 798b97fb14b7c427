/**
 * Resolves the options that all `keyval` commands share from the command line, the environment and the configuration
 * file.
 */
import { configurationOf, printedConfiguration, type ResolvedOption } from '../config/configuration.ts';
import type { Setting } from '../config/kinds.ts';
import { yargsOptions } from '../config/option.ts';
import { CLIENT_FILE_VARIABLE, clientOptionTable } from './client-option-table.ts';
import { flag, type OptionTable, valueOption } from './command-line.ts';
import { type RawValues, usage, Values } from './values.ts';

export const sharedOptions: OptionTable = {
  ...yargsOptions(clientOptionTable),
  config: valueOption('JSON configuration file for the shared options, keyed by option name', undefined, 'files'),
  'print-config': flag('print the shared options with the source of each value, then exit'),
};

export interface ClientConfiguration {
  /**
   * The option values for the command. The shared options also include values from the environment and the
   * configuration file.
   */
  readonly values: Values;
  /** The output of `--print-config`. */
  readonly printed: string;
}

/**
 * Merges the command line, the environment and the configuration file, in that order of precedence.
 * @throws KeyvalError KV_USAGE with a message that lists every invalid setting.
 */
export async function clientConfiguration(
  raw: RawValues,
  environment: Readonly<Record<string, string | undefined>> = process.env,
): Promise<ClientConfiguration> {
  const fileVariable = CLIENT_FILE_VARIABLE;
  const { found, problems } = await configurationOf({ options: clientOptionTable, raw, environment, fileVariable });
  if (problems.length > 0) throw usage(problems.join('; '));
  return { values: new Values(raw, fallbackValues(found.values())), printed: printedConfiguration(found.values()) };
}

/** Returns the settings that came from the environment or the configuration file, formatted as command-line values. */
function fallbackValues(found: Iterable<ResolvedOption>): Record<string, string> {
  const configured = [...found].filter(({ source: { from } }) => from === 'environment' || from === 'file');
  return Object.fromEntries(configured.map(({ option, value }) => [option.name, textOf(value as Setting)]));
}

function textOf(value: Setting): string {
  return Array.isArray(value) ? value.join(',') : String(value);
}
