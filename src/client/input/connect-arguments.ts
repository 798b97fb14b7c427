/** Resolves the arguments of `connect`, which may omit the endpoints or combine `{ host, port }` with the options. */
import { DEFAULT_ENDPOINT } from '../../base/address.ts';
import { KeyvalError } from '../../errors.ts';
import { type Endpoint, type HostAndPort, isOptionsObject, parseEndpoints } from './endpoints.ts';
import type { ConnectOptions } from './options.ts';

/** The first argument of `connect`. */
export type ConnectTarget<V> = Endpoint | readonly Endpoint[] | (HostAndPort & ConnectOptions<V>) | undefined;

export interface ConnectArguments<V> {
  readonly endpoints: Endpoint | readonly Endpoint[];
  readonly options: ConnectOptions<V>;
}

/** The option names that other client libraries use for server addresses. `connect` rejects them with a hint. */
const FOREIGN_ADDRESS_OPTIONS: readonly string[] = ['url', 'hosts', 'endpoints', 'socket'];

/**
 * Returns the endpoints and the options of a `connect` call. If the call names no node, the endpoints are `variable`,
 * the value of KEYVAL_ENDPOINTS, or else the local node. An option in the second argument overrides the same option in
 * the first.
 * @throws KeyvalError KV_USAGE
 */
export function resolveConnectArguments<V>(
  target: ConnectTarget<V>,
  options: ConnectOptions<V>,
  variable: string | undefined,
): ConnectArguments<V> {
  if (target === undefined) return { endpoints: defaultEndpoints(variable), options };
  if (!isOptionsObject(target)) return { endpoints: target, options };
  const { host, port, ...inline } = target as HostAndPort & ConnectOptions<V>;
  const foreign = FOREIGN_ADDRESS_OPTIONS.find((name) => Reflect.get(inline, name) !== undefined);
  if (foreign !== undefined) {
    const fix = "pass the endpoints first, as in connect('db1,db2', options), or use { host, port }";
    throw new KeyvalError('KV_USAGE', `connect: unknown option '${foreign}'; ${fix}`);
  }
  const endpoints = host === undefined && port === undefined ? defaultEndpoints(variable) : { host, port };
  // A second argument that is not an object is passed through, so that option validation rejects it later.
  if (!isOptionsObject(options)) return { endpoints, options };
  const overrides = Object.entries(options).filter(([, value]) => value !== undefined);
  return { endpoints, options: { ...inline, ...Object.fromEntries(overrides) } };
}

/**
 * Returns the value of KEYVAL_ENDPOINTS, or the local node if the variable is unset or empty. An invalid value throws
 * KV_USAGE and never falls back to the local node.
 */
function defaultEndpoints(variable: string | undefined): string {
  if (variable === undefined || variable === '') return DEFAULT_ENDPOINT;
  try {
    parseEndpoints(variable);
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
    throw new KeyvalError(error.code, `KEYVAL_ENDPOINTS: ${error.message}`);
  }
  return variable;
}
