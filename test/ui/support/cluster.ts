/** Starts three real nodes with a secret and users, for the dashboard's tests. */

import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { Client, ConnectOptions } from '../../../src/index.ts';
import type { ProcessCluster } from '../../../tools/cluster/cluster.ts';
import { servingCluster } from '../../helpers/process-cluster.ts';
import { secretFile } from '../../helpers/secret-file.ts';
import { usersText } from '../../helpers/users.ts';

export const SECRET = 'the secret of the dashboard tests';

/** Client options with which no request times out and no lease expires on a busy machine. */
export const PATIENT = { timeoutMs: 30_000, connectTimeoutMs: 30_000, leaseMs: 60_000 } as const;

/** All users have the password `PASSWORD` of helpers/users.ts. */
const USERS = [
  { name: 'ops', read: [''], write: [''], lock: [''], admin: [''] },
  { name: 'shop', read: ['prices/', 'shop/'], write: ['shop/'], lock: ['shop/'] },
  { name: 'inbox', write: ['inbox/'] },
];

export interface DashboardCluster {
  readonly nodes: ProcessCluster;
  /** The address of the dashboard on the first node. */
  readonly url: string;
  /** Connects as the superuser. The client is closed at the end of the test. */
  connect(options?: ConnectOptions): Promise<Client>;
}

/** Each test file needs its own `port`. `args` are further options of every node. */
export async function dashboardCluster(
  t: ExecutionContext,
  port: number,
  ...args: string[]
): Promise<DashboardCluster> {
  t.timeout(180_000);
  const secret = secretFile(t, SECRET);
  const users = join(dirname(secret), 'users.json');
  writeFileSync(users, usersText(USERS));
  const nodes = await servingCluster(t, port, { args: ['--secret-file', secret, '--users', users, ...args] });
  const connect = async (options: ConnectOptions = {}): Promise<Client> => {
    const client = await nodes.connect({ ...PATIENT, secret: SECRET, ...options });
    t.teardown(() => client.close());
    return client;
  };
  return { nodes, url: `http://${nodes.endpoints[0]}/ui/`, connect };
}
