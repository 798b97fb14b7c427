/** How the commands of `keyval` reach the cluster: a client for as long as a command runs. */
import { DEFAULT_ENDPOINT } from '../../base/address.ts';
import { isWeakSecret, WEAK_SECRET } from '../../base/weak-secret.ts';
import type { Client } from '../../client/client.ts';
import { connect } from '../../client/index.ts';
import type { ConnectOptions } from '../../client/input/options.ts';
import { readSecretFile } from '../../io/fs/files.ts';
import { tlsOptionOf } from './client-tls.ts';
import { note } from './streams.ts';
import { userOptionsOf } from './user-options.ts';
import type { Values } from './values.ts';

/** Without --timeout: long enough for a node that is just starting, short enough for a person. */
const CONNECT_TIMEOUT_MS = 2000;

/** Values are bytes: a command line hands them on as they are. */
export type BytesClient = Client<Uint8Array>;

type Extras = Pick<ConnectOptions<Uint8Array>, 'leaseMs' | 'releaseOnExit' | 'signal'>;

/** A client as the options say; close it. @throws KeyvalError KV_UNREACHABLE, KV_UNAUTHORIZED, KV_WRONG_CLUSTER, KV_USAGE */
export async function openClient(values: Values, extras: Extras = {}): Promise<BytesClient> {
  const endpoints = values.list('endpoints')?.join(',') ?? DEFAULT_ENDPOINT;
  const timeoutMs = values.durationMs('timeout');
  const cluster = values.text('cluster');
  const directRouting = values.oneOf('direct-routing', ['on', 'off']);
  const secretFile = values.text('secret-file');
  const secret = secretFile === undefined ? null : await readSecretFile(secretFile);
  // Scripts are not to find a new line in what they read.
  if (secret !== null && process.stderr.isTTY && isWeakSecret(secret)) note(WEAK_SECRET);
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

/** Runs `body` with a client and closes it, whatever happens. */
export async function withClient<T>(values: Values, body: (client: BytesClient) => Promise<T>): Promise<T> {
  await using client = await openClient(values);
  return await body(client);
}
