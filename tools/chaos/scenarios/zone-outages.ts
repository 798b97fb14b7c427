/**
 * The chaos scenario for the manual's layout with two data zones of two nodes each and a witness. Nearly full and under
 * load, the cluster goes through a series of zone outages. After each, it must return to normal without an operator
 * (zone-outages/normal.ts), accept writes and have all its keys. Failed writes and lost locks are only reported, because
 * the remaining zone may lack the memory for the copies that would prevent them.
 */
import { basename } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type { Client } from '../../../src/index.ts';
import { freeAddresses } from '../../cluster/addresses.ts';
import { buildEntry } from '../../cluster/checkout.ts';
import { ProcessCluster } from '../../cluster/cluster.ts';
import type { ClusterNode } from '../../cluster/cluster-node.ts';
import { bytes, integer, integers, oneOf, someOf, type Tool } from '../../options.ts';
import type { Outcome } from '../report.ts';
import { OutageLoad } from '../zone-outages/load.ts';
import { abnormalityOf, type ClusterView, fullestBytes, type NodeView } from '../zone-outages/normal.ts';

const MIB = 1024 * 1024;
const WITNESS_ZONE = 'c';
const ZONES = ['a', 'a', 'b', 'b', WITNESS_ZONE] as const;
const FAULTS = ['pause', 'kill'] as const;
/** The time between two views of the cluster, in which nothing may move. */
const QUIET_MS = 3000;
const START_MS = 120_000;

interface Options {
  readonly outages: readonly number[];
  readonly faults: readonly (typeof FAULTS)[number][];
  readonly eviction: 'none' | 'lru' | 'ttl';
  readonly maxMemory: number;
  readonly fill: number;
  readonly within: number;
  readonly port: number;
}

export const zoneOutagesTool: Tool<Options> = {
  name: 'chaos -- zone-outages',
  about:
    'Fills two zones of two nodes each, and pauses or kills the zones in turn under load. The cluster must return to normal with all its keys after each outage.',
  options: {
    outages: integers('length of each outage in seconds', [2, 5, 15, 40, 90], 3600),
    faults: someOf('faults to use in turn', FAULTS),
    eviction: oneOf('eviction setting', ['none', 'lru', 'ttl'], 'none'),
    maxMemory: bytes('memory limit of each data node', 256 * MIB, 16 * 1024 * MIB),
    fill: integer('percentage of the limit to which the fullest node is filled', 80, 1, 84),
    within: integer('seconds within which the cluster must be normal after an outage', 120),
    port: integer('the first port to try', 25_360, 1, 65_000),
  },
};

export async function runZoneOutages(options: Options): Promise<Outcome> {
  const { outages, faults, eviction, maxMemory, fill } = options;
  await using cluster = await startCluster(options);
  await using kv = await cluster.connect();
  const load = new OutageLoad(kv);
  await load.fill(maxMemory, fill / 100);
  const start = await untilNormal(cluster, kv, load, null, START_MS);
  if (start.problem !== null) throw new Error(`the cluster is not normal before the first outage: ${start.problem}`);
  const percentOf = (view: ClusterView): string => `${Math.round((100 * fullestBytes(view)) / maxMemory)} %`;
  console.log(`The fullest node uses ${percentOf(start.view)} of its limit.`);
  const failures: string[] = [];
  for (const [index, seconds] of outages.entries()) {
    // The fault changes after the first outage and then after every second one, so that each zone gets each fault.
    const fault = faults[Math.ceil(index / 2) % faults.length] as Options['faults'][number];
    const zone = index % 2 === 0 ? 'b' : 'a';
    const name = `${fault} of zone ${zone} for ${seconds} s`;
    await load.acquireLocks();
    const stopWrites = load.startWrites();
    const nodes = cluster.nodes.filter((_, at) => ZONES[at] === zone);
    await interrupt(nodes, fault, 1000 * seconds);
    const { problem, view, afterMs } = await untilNormal(cluster, kv, load, start.view, 1000 * options.within);
    const { writes, failures: errors, longestMs } = await stopWrites();
    const locks = await load.releaseLocks();
    const keys = await load.countLostKeys();
    const failed = [...errors].map(([code, count]) => `${count} ${code}`).join(', ') || 'none';
    const harm = [
      `${problem === null ? 'normal' : 'not normal'} after ${(afterMs / 1000).toFixed(0)} s`,
      `${keys.lost} of ${keys.read} keys lost`,
      `${locks.lost} of ${locks.held} locks lost`,
      `of ${writes} writes, ${failed} failed`,
      `longest write ${(longestMs / 1000).toFixed(1)} s`,
      `fullest node ${percentOf(view)}`,
    ];
    console.log(`  ${name}: ${harm.join('; ')}`);
    if (keys.lost > 0) failures.push(`${name}: ${keys.lost} of ${keys.read} keys are lost`);
    if (problem === null) continue;
    failures.push(`${name}: ${options.within} s later, ${problem}`);
    break; // The next outage would not start from a normal cluster.
  }
  failures.push(...cluster.complaints);
  const title = `zone outages at ${fill} % of --max-memory ${maxMemory / MIB} MiB, --eviction ${eviction}`;
  const text = `The cluster ${failures.length === 0 ? 'was' : 'must be'} normal with all its keys after each outage.`;
  return { title, text, failures };
}

async function startCluster({ port, maxMemory, eviction }: Options): Promise<ProcessCluster> {
  const addresses = await freeAddresses(ZONES.length, port);
  const ownArgs = (directory: string): string[] => {
    const zone = ZONES[addresses.findIndex((address) => address.replace(':', '-') === basename(directory))] as string;
    return ['--zone', zone, ...(zone === WITNESS_ZONE ? ['--witness'] : ['--max-memory', `${maxMemory}`])];
  };
  const args = ['--eviction', eviction];
  return await ProcessCluster.start({ addresses, entry: await buildEntry(), args, ownArgs, hasState: true });
}

/** Takes the nodes away for `ms`, and resolves when their processes run again. */
async function interrupt(nodes: readonly ClusterNode[], fault: Options['faults'][number], ms: number): Promise<void> {
  if (fault === 'kill') await Promise.all(nodes.map((node) => node.kill()));
  else for (const node of nodes) void node.signal('SIGSTOP');
  await setTimeout(ms);
  for (const node of nodes) {
    if (fault === 'kill') node.launch();
    else void node.signal('SIGCONT');
  }
}

/** Polls until the cluster is normal and accepts writes, or `withinMs` have passed. Returns the last result. */
async function untilNormal(
  cluster: ProcessCluster,
  kv: Client,
  load: OutageLoad,
  baseline: ClusterView | null,
  withinMs: number,
): Promise<{ readonly problem: string | null; readonly view: ClusterView; readonly afterMs: number }> {
  const startMs = performance.now();
  for (let previous = await viewOf(cluster, kv); ;) {
    await setTimeout(QUIET_MS);
    const view = await viewOf(cluster, kv);
    const problem = abnormalityOf(view, previous, baseline ?? view) ?? (await load.probe());
    const afterMs = performance.now() - startMs;
    if (problem === null || afterMs >= withinMs) return { problem, view, afterMs };
    previous = view;
  }
}

async function viewOf(cluster: ProcessCluster, kv: Client): Promise<ClusterView> {
  const { nodes: statuses } = await kv.status();
  const nodes = cluster.endpoints.map((address, at): NodeView => {
    const status = statuses.find(({ endpoint }) => endpoint === address);
    const zone = ZONES[at] as string;
    if (status?.state === 'up') return { address, zone, problem: status.obstacle, usedBytes: status.memory.usedBytes };
    return { address, zone, problem: status?.error.message ?? 'it is not a member', usedBytes: 0 };
  });
  // A node that has just returned may not have a cluster map yet. The witness is never interrupted.
  const witness = cluster.endpoints[ZONES.indexOf(WITNESS_ZONE)] as string;
  return { nodes, partitions: await kv.admin().at(witness).partitions() };
}
