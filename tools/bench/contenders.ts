/**
 * Starts the systems that the cluster benchmark compares: keyval, Redis, redlock and the raw echo. Each has its own
 * client process and its own servers.
 */

import { join } from 'node:path';
import type { Certificates } from '../certificates.ts';
import { Child } from '../child.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import type { Operation } from './cases.ts';
import type { Measurement, Slice } from './measure.ts';
import { agentArg } from './micro/memory/gc-watch.ts';

export interface Contender extends AsyncDisposable {
  readonly name: string;
  /** The operations that the system supports, or null if it supports all of them. */
  readonly operations: readonly Operation[] | null;
  measure(slice: Slice): Promise<Measurement>;
}

/** Starts a system's client process, and waits until it is ready. `program` is a file in this folder. */
export async function contenderOf(
  name: string,
  program: string,
  args: readonly string[] = [],
  operations: readonly Operation[] | null = null,
): Promise<Contender> {
  const client = new Child(new URL(program, import.meta.url), { args });
  await client.ask(null);
  return {
    name,
    operations,
    measure: (slice) => client.ask(slice),
    [Symbol.asyncDispose]: () => client[Symbol.asyncDispose](),
  };
}

const peers: readonly (readonly [name: string, peer: string, ...Operation[]])[] = [
  ['Redis', 'redis', 'get', 'put', 'mix'],
  ['Redis, WAIT 1 after SET', 'redis-wait', 'put', 'mix'],
  ['redlock', 'redlock', 'lock', 'lock-one-key'],
  ['redlock, retries after 20 ms', 'redlock-tuned', 'lock', 'lock-one-key'],
];

/** The operations that at least one of the other systems supports. */
export const peerOperations: readonly Operation[] = peers.flatMap(([, , ...operations]) => operations);

/** Starts the Redis and redlock systems. This requires redis-server. */
export function startPeers(keys: number): Promise<Contender[]> {
  return Promise.all(
    peers.map(([name, peer, ...operations]) => contenderOf(name, './peers.ts', [peer, `${keys}`], operations)),
  );
}

export interface KeyvalOptions {
  readonly checkout: string;
  readonly port: number;
  readonly keys: number;
  /** The folder for CPU profiles of the client and of one node, or null to record none. */
  readonly cpuProf: string | null;
  readonly tls?: Certificates;
}

/** Starts three nodes and a client, all from the same checkout. */
export async function keyval(name: string, { checkout, port, keys, cpuProf, tls }: KeyvalOptions): Promise<Contender> {
  const cluster = await startBuiltCluster({
    port,
    checkout,
    args: tls?.args ?? [],
    execArgv: cpuProf === null ? [] : [agentArg],
  });
  const args = [checkout, cluster.endpoints.join(','), `${keys}`, tls?.options.tlsCa ?? ''];
  const client = await cluster.whileServing(contenderOf(name, './keyval.ts', args));
  let profiles = 0;
  const measure = async (slice: Slice): Promise<Measurement> => {
    if (cpuProf === null || slice.isTrial) return await client.measure(slice);
    profiles += 1;
    const file = join(cpuProf, `${slice.measured.name}-${profiles}`);
    await cluster.nodes[0]?.ask('begin profile');
    const measurement = await client.measure({ ...slice, profile: `${file}-client.cpuprofile` });
    await cluster.nodes[0]?.ask({ profile: `${file}-node.cpuprofile` });
    return measurement;
  };
  return {
    ...client,
    measure: (slice) => cluster.whileServing(measure(slice)),
    [Symbol.asyncDispose]: async () => {
      await client[Symbol.asyncDispose]();
      await cluster[Symbol.asyncDispose]();
    },
  };
}
