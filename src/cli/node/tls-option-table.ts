/** Defines the TLS options of `keyval-node` and validates the certificate files that they name. */
import { KeyvalError } from '../../errors.ts';
import { readNamedFile } from '../../io/fs/watched-file.ts';
import { namedFilesOf, nodeCertificate } from '../../io/tls/node-certificate.ts';
import type { CheckedNodeOptions } from '../../server/node-options.ts';
import { type NodeTlsOptions, tlsModes } from '../../server/tls-options.ts';
import { choice, path } from '../config/kinds.ts';
import type { ConfigOption } from '../config/option.ts';

export const tlsOptionTable: readonly (ConfigOption & { field: keyof NodeTlsOptions; environment: string })[] = [
  {
    name: 'tls-cert',
    field: 'tlsCert',
    environment: 'KEYVAL_TLS_CERT',
    kind: path(),
    defaultValue: null,
    describe: "PEM file with this node's certificate; enables TLS",
  },
  {
    name: 'tls-key',
    field: 'tlsKey',
    environment: 'KEYVAL_TLS_KEY',
    kind: path(),
    defaultValue: null,
    describe: 'PEM file with the private key for --tls-cert',
  },
  {
    name: 'tls-ca',
    field: 'tlsCa',
    environment: 'KEYVAL_TLS_CA',
    kind: path(),
    defaultValue: null,
    defaultText: 'the public CAs for nodes, none for clients',
    describe: 'PEM file with the CA certificates for verifying nodes and clients',
  },
  {
    name: 'tls',
    field: 'tls',
    environment: 'KEYVAL_TLS',
    kind: choice(tlsModes),
    defaultValue: null,
    defaultText: 'require if --tls-cert is set',
    describe: 'whether clients and other nodes must use TLS',
  },
];

export async function tlsProblems(checked: CheckedNodeOptions | null): Promise<readonly string[]> {
  if (checked === null || checked.tls === null) return [];
  try {
    await nodeCertificate(checked.tls, namedFilesOf(checked.tls).map(readNamedFile), checked.settings);
    return [];
  } catch (error) {
    if (error instanceof KeyvalError) return [error.message];
    throw error;
  }
}
