/** Creates the client through which a `keyval` command connects to the cluster. */
import { DEFAULT_ENDPOINT } from '../../base/address.ts';
import { isWeakSecret, WEAK_SECRET_ADVICE } from '../../base/weak-secret.ts';
import type { Client } from '../../client/client.ts';
import { connect } from '../../client/index.ts';
import type { ConnectOptions } from '../../client/input/options.ts';
import { readSecretFile } from '../../io/fs/files.ts';
import { CONNECT_TIMEOUT_MS } from './client-configuration.ts';
import { note } from './streams.ts';
import { userOptionsOf } from './user-options.ts';
import type { Values } from './values.ts';

/** A client that treats values as raw bytes, so that the CLI passes them through unchanged. */
export type BytesClient = Client<Uint8Array>;

type Extras = Pick<ConnectOptions<Uint8Array>, 'leaseMs' | 'releaseOnExit' | 'signal'>;

/**
 * Connects to the cluster with the shared command-line options. The caller must close the client.
 * @throws KeyvalError KV_UNREACHABLE, KV_UNAUTHORIZED, KV_WRONG_CLUSTER or KV_USAGE.
 */
export async function openClient(values: Values, extras: Extras = {}): Promise<BytesClient> {
  const endpoints = values.list('endpoints')?.join(',') ?? DEFAULT_ENDPOINT;
  const timeoutMs = values.durationMs('timeout');
  const cluster = values.text('cluster');
  const directRouting = values.oneOf('direct-routing', ['on', 'off']);
  const secretFile = values.text('secret-file');
  const secret = secretFile === undefined ? null : await readSecretFile(secretFile);
  // Warn only on a terminal, so that scripts that read standard error see no unexpected line.
  if (secret !== null && process.stderr.isTTY && isWeakSecret(secret))
    note(
      `the secret is short or easily guessed from a recorded login; for all nodes and clients, ${WEAK_SECRET_ADVICE}`,
    );
  return connect(endpoints, {
    codec: 'buffer',
    ...tlsOptionOf(values),
    connectTimeoutMs: timeoutMs ?? CONNECT_TIMEOUT_MS,
    ...(timeoutMs === undefined ? {} : { timeoutMs }),
    ...(cluster === undefined ? {} : { cluster }),
    ...(directRouting === undefined ? {} : { directRouting: directRouting === 'on' }),
    ...(secret === null ? {} : { secret }),
    ...(await userOptionsOf(values)),
    ...extras,
  });
}

function tlsOptionOf(values: Values): Pick<ConnectOptions, 'tls'> {
  const tls = { caFile: values.text('tls-ca'), certFile: values.text('tls-cert'), keyFile: values.text('tls-key') };
  return Object.values(tls).some((given) => given !== undefined) ? { tls } : {};
}

/** Runs `body` with a connected client, and closes the client afterwards even if `body` throws. */
export async function withClient<T>(values: Values, body: (client: BytesClient) => Promise<T>): Promise<T> {
  await using client = await openClient(values);
  return await body(client);
}
