/**
 * The TLS options of the `keyval` client. The client certificate has its own environment variables, so that the client
 * never picks up the certificate of a node that runs in the same environment.
 */
import type { ConnectOptions } from '../../client/input/options.ts';
import { path } from '../config/kinds.ts';
import type { ConfigOption } from '../config/option.ts';
import type { Values } from './values.ts';

function file(name: string, environment: string, describe: string): ConfigOption {
  return { name, environment, kind: path(), defaultValue: null, describe };
}

export const clientTlsOptions: readonly ConfigOption[] = [
  file(
    'tls-ca',
    'KEYVAL_TLS_CA',
    'PEM file with the CA certificates for verifying nodes; enables TLS, as keyvals:// does',
  ),
  file('tls-cert', 'KEYVAL_TLS_CLIENT_CERT', 'PEM file with a client certificate'),
  file('tls-key', 'KEYVAL_TLS_CLIENT_KEY', 'PEM file with the private key of the client certificate'),
];

export function tlsOptionOf(values: Values): Pick<ConnectOptions, 'tls'> {
  const tls = { caFile: values.text('tls-ca'), certFile: values.text('tls-cert'), keyFile: values.text('tls-key') };
  return Object.values(tls).some((given) => given !== undefined) ? { tls } : {};
}
