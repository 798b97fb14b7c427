/**
 * Connects a keyval client from a given loopback source address, so that the chaos proxies can inject network faults
 * for that client alone.
 */
import { Client } from '../../src/client/client.ts';
import { waitForFirstConnection } from '../../src/client/first-connection.ts';
import { systemPorts } from '../../src/client/index.ts';
import { clientSettings } from '../../src/client/input/options.ts';
import { tcpTransportOf } from '../../src/io/net/tcp-transport.ts';
import { TOOL_HOST } from './hosts.ts';

/** The longest time to wait for the first connection. */
const CONNECT_TIMEOUT_MS = 30_000;

/** The lease duration of the clients' sessions and locks. It is also written to the operation histories. */
export const LEASE_MS = 10_000;
/** The deadline of a request. */
export const DEADLINE_MS = 5000;

export type Login = { readonly secret: string } | { readonly user: string; readonly password: string };

interface Choices {
  readonly leaseMs?: number;
  readonly timeoutMs?: number | undefined;
  /** Enables TLS with this CA. By default, the client uses TLS if the nodes of the run do. */
  readonly caFile?: string | undefined;
  readonly login?: Login | undefined;
}

/** With `--balancer`, this environment variable passes the load balancer's address to all clients of the run. */
export const BALANCER_VARIABLE = 'CHAOS_BALANCER';

export function balancerOfRun(): string | undefined {
  return process.env[BALANCER_VARIABLE];
}

/** Connects from the source address `host`. @throws KeyvalError in the same cases as `connect` */
export async function connectFrom(
  host: string,
  endpoints: readonly string[],
  name: string,
  { leaseMs = LEASE_MS, timeoutMs = DEADLINE_MS, caFile = process.env.KEYVAL_TLS_CA, login }: Choices = {},
): Promise<Client> {
  // Renew leases on the main thread. A separate renewal thread would connect from another address and bypass the
  // faults.
  const renewal = 'main' as const;
  // The chaos tool's own client monitors the cluster, so it always bypasses the load balancer.
  const balancer = host === TOOL_HOST ? undefined : balancerOfRun();
  const options = {
    directRouting: balancer === undefined,
    tls: caFile ? { caFile } : false,
    leaseMs,
    timeoutMs,
    connectTimeoutMs: CONNECT_TIMEOUT_MS,
    name,
    renewal,
    ...login,
  };
  const settings = clientSettings<string>(balancer ?? endpoints, options, name);
  const client = new Client<string>(settings, { ...systemPorts(), transport: tcpTransportOf(host) });
  await waitForFirstConnection(client, settings, undefined);
  return client;
}

/** Acquires and releases a lock, and returns the fencing token of that grant. */
export async function freshToken<V>(client: Client<V>, key: string, options?: { waitMs: number }): Promise<bigint> {
  const lock = await client.lock(key, options);
  await lock.release({ confirm: true });
  return lock.token;
}
