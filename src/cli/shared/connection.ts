/** Creates the client through which a `keyval` command connects to the cluster. */
import { DEFAULT_ENDPOINT } from '../../base/address.ts';
import { isWeakSecret, WEAK_SECRET_ADVICE } from '../../base/weak-secret.ts';
import type { Client } from '../../client/client.ts';
import { waitForFirstConnection } from '../../client/first-connection.ts';
import { connect, systemClient, systemSettings } from '../../client/index.ts';
import { rawBytesCodec } from '../../client/input/codecs.ts';
import type { ConnectOptions } from '../../client/input/options.ts';
import { readSecretFile } from '../../io/fs/files.ts';
import { CONNECT_TIMEOUT_MS } from './client-configuration.ts';
import { note } from './streams.ts';
import { userOptionsOf } from './user-options.ts';
import type { Values } from './values.ts';

/** A client that treats values as raw bytes, so that the CLI passes them through unchanged. */
export type BytesClient = Client<Uint8Array>;

interface Extras extends Pick<ConnectOptions<Uint8Array>, 'leaseMs' | 'releaseOnExit' | 'signal'> {
  /**
   * True for a command that diagnoses or recovers a cluster. It uses the cluster that replies first, because it must
   * work when the endpoints lead to several.
   */
  readonly acceptsAnyCluster?: boolean;
}

/**
 * Connects to the cluster with the shared command-line options. The caller must close the client.
 * @throws KeyvalError KV_UNREACHABLE, KV_UNAUTHORIZED, KV_WRONG_CLUSTER or KV_USAGE.
 */
export async function openClient(
  values: Values,
  { acceptsAnyCluster = false, ...extras }: Extras = {},
): Promise<BytesClient> {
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
  const options: ConnectOptions<Uint8Array> = {
    codec: rawBytesCodec,
    ...tlsOptionOf(values),
    connectTimeoutMs: timeoutMs ?? CONNECT_TIMEOUT_MS,
    ...(timeoutMs === undefined ? {} : { timeoutMs }),
    ...(cluster === undefined ? {} : { cluster }),
    ...(directRouting === undefined ? {} : { directRouting: directRouting === 'on' }),
    ...(secret === null ? {} : { secret }),
    ...(await userOptionsOf(values)),
    ...extras,
  };
  if (!acceptsAnyCluster) return connect(endpoints, options);
  const settings = systemSettings(endpoints, options);
  const client = systemClient(settings, { acceptsAnyCluster });
  await waitForFirstConnection(client, settings, extras.signal);
  return client;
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

/** Like `withClient`, for a command that diagnoses a cluster and must work when the endpoints lead to several. */
export async function withAnyCluster<T>(values: Values, body: (client: BytesClient) => Promise<T>): Promise<T> {
  await using client = await openClient(values, { acceptsAnyCluster: true });
  return await body(client);
}
