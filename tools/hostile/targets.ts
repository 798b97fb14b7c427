/**
 * Starts the targets of `npm run hostile`: a three-node cluster without a secret, which well-behaved clients use during
 * every attack, and a standalone node with a secret.
 */

import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { connect } from '../../src/index.ts';
import { spreadPrimaries } from '../../test/cluster/support/counting.ts';
import { PASSWORD, usersText } from '../../test/helpers/users.ts';
import type { Certificates } from '../certificates.ts';
import { Load } from '../chaos/load.ts';
import { loopbackAddresses } from '../cluster/addresses.ts';
import { buildEntry } from '../cluster/checkout.ts';
import { ProcessCluster } from '../cluster/cluster.ts';
import type { AttackContext } from './attack.ts';
import { TENANT } from './attacks/users.ts';

const SECRET = 'known to those who may come in';
const PARTITIONS = 32;
const START_MS_MAX = 60_000;
const execArgv = ['--expose-gc', `--import=${new URL('collect-on-signal.ts', import.meta.url).href}`];
const HONEST = { hosts: ['127.0.2.11', '127.0.2.12'], keys: 300, loops: 100 } as const;

export interface TargetsOptions {
  readonly folder: string;
  /** The cluster's port. The standalone node uses `port + 1`, and attacks that start a cluster use `port + 2`. */
  readonly port: number;
  /** The operations per second of the well-behaved clients. */
  readonly rate: number;
  readonly seed: number;
  /** The request timeout of the well-behaved clients. */
  readonly timeoutMs?: number;
  /** If set, the cluster requires TLS with these certificates. */
  readonly tls?: Certificates;
}

export interface Targets extends AsyncDisposable {
  readonly cluster: ProcessCluster;
  readonly lone: ProcessCluster;
  readonly load: Load;
  /** The well-behaved clients that use the standalone node, which requires authentication and is not in the cluster. */
  readonly usersLoad: Load;
  readonly caFile: string | undefined;
  /** The addresses, files and secret that each attack receives. */
  readonly order: Pick<
    AttackContext,
    'nodes' | 'guarded' | 'secret' | 'usersFile' | 'guardedLog' | 'port' | 'authority'
  >;
}

export async function startTargets({ folder, port, rate, seed, timeoutMs, tls }: TargetsOptions): Promise<Targets> {
  const secretFile = join(folder, 'secret');
  await writeFile(secretFile, SECRET);
  const usersFile = join(folder, 'users.json');
  await writeFile(usersFile, usersText([TENANT, { name: 'honest', read: [''], write: [''], lock: [''] }]));
  // A node that runs from the source stalls to compile each module that an attack uses first.
  const entry = await buildEntry();
  await using started = new AsyncDisposableStack();
  const start = async (name: string, nodes: number, at: number, args: readonly string[]): Promise<ProcessCluster> =>
    started.use(
      await ProcessCluster.start({
        addresses: loopbackAddresses(nodes, at),
        folder: join(folder, name),
        args,
        entry,
        execArgv,
        hasState: true,
        watchesMemory: true,
      }),
    );
  const cluster = await start('nodes', 3, port, ['--partitions', `${PARTITIONS}`, ...(tls?.args ?? [])]);
  const lone = await start('guarded', 1, port + 1, ['--secret-file', secretFile, '--users', usersFile]);
  const nodes = cluster.endpoints;
  const caFile = tls?.options.tlsCa;
  // Spread the primaries over all nodes, so that the attacked node serves some keys itself and forwards others.
  await using operator = await connect(nodes, { connectTimeoutMs: START_MS_MAX, tls: caFile ? { caFile } : false });
  await spreadPrimaries(operator, nodes);
  const task = { ...HONEST, endpoints: nodes, rate, seed, history: join(folder, 'history'), timeoutMs, caFile };
  const load = started.use(await Load.start(task, PARTITIONS));
  const { address: guarded, logFile: guardedLog } = lone.node(0);
  const endpoints = [`keyval://honest:${encodeURIComponent(PASSWORD)}@${guarded}`];
  const usersTask = { ...task, endpoints, history: join(folder, 'users-history'), caFile: undefined };
  const usersLoad = started.use(await Load.start(usersTask, PARTITIONS));
  const order = { nodes, guarded, guardedLog, usersFile, secret: SECRET, port: port + 2, authority: tls?.folder };
  const all = started.move();
  return { cluster, lone, load, usersLoad, caFile, order, [Symbol.asyncDispose]: () => all.disposeAsync() };
}
