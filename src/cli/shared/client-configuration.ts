/**
 * Defines the options that all `keyval` commands share, and resolves them from the command line, the environment and
 * the client's configuration file.
 */
import { DEFAULT_ENDPOINT } from '../../base/address.ts';
import { CLUSTER_NAME_PATTERN, CLUSTER_NAME_RULE } from '../../base/cluster-name.ts';
import { usage } from '../../errors.ts';
import { DEFAULT_CLUSTER } from '../../node/settings.ts';
import { configurationOf, printedConfiguration, type ResolvedOption } from '../config/configuration.ts';
import { choice, list, path, type Setting, text, time } from '../config/kinds.ts';
import { type ConfigOption, yargsOptions } from '../config/option.ts';
import { flag, type OptionTable, valueOption } from './command-line.ts';
import { formats } from './output.ts';
import { userOptions } from './user-options.ts';
import { type RawValues, Values } from './values.ts';

/**
 * The environment variable with the path of the client's configuration file. Nodes use a different variable, because
 * their file has different options.
 */
export const CLIENT_FILE_VARIABLE = 'KEYVAL_CLIENT_CONFIG';

/**
 * The connection timeout if `--timeout` is not set. It is long enough for a node that is just starting or 500 ms
 * away, and short enough for interactive use.
 */
export const CONNECT_TIMEOUT_MS = 3000;

function fileOption(name: string, environment: string, describe: string): ConfigOption {
  return { name, environment, kind: path(), defaultValue: null, describe };
}

/**
 * The client certificate has its own environment variables, so that the client never picks up the certificate of a node
 * that runs in the same environment.
 */
const clientTlsOptions: readonly ConfigOption[] = [
  fileOption(
    'tls-ca',
    'KEYVAL_TLS_CA',
    'PEM file with the CA certificates for verifying nodes; enables TLS, as keyvals:// does',
  ),
  fileOption('tls-cert', 'KEYVAL_TLS_CLIENT_CERT', 'PEM file with a client certificate'),
  fileOption('tls-key', 'KEYVAL_TLS_CLIENT_KEY', 'PEM file with the private key of the client certificate'),
];

export const clientOptionTable: readonly ConfigOption[] = [
  {
    name: 'endpoints',
    environment: 'KEYVAL_ENDPOINTS',
    kind: list('comma-separated host, host:port, [v6]:port or ws[s]://host/path'),
    defaultValue: [DEFAULT_ENDPOINT],
    describe: 'nodes to connect to',
  },
  {
    name: 'cluster',
    environment: 'KEYVAL_CLUSTER',
    kind: text(CLUSTER_NAME_RULE, CLUSTER_NAME_PATTERN),
    defaultValue: DEFAULT_CLUSTER,
    describe: 'name of the cluster',
  },
  {
    name: 'secret-file',
    environment: 'KEYVAL_SECRET_FILE',
    kind: path(),
    defaultValue: null,
    describe: 'file that contains the cluster secret',
  },
  {
    name: 'direct-routing',
    environment: 'KEYVAL_DIRECT_ROUTING',
    kind: choice(['on', 'off']),
    defaultValue: null,
    defaultText: 'on',
    describe: 'connect directly to every node; if off, the nodes in --endpoints relay all requests',
  },
  ...clientTlsOptions,
  ...userOptions,
  {
    name: 'timeout',
    kind: time(1),
    defaultValue: null,
    defaultText: `${CONNECT_TIMEOUT_MS / 1000}s to connect, 5s per request`,
    describe: 'timeout for connecting and for each request',
  },
  { name: 'output', kind: choice(formats), defaultValue: 'table', describe: 'output format' },
];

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
