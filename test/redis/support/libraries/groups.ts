/** To save time, the libraries of a group run concurrently through one fault, and each has a test for its result. */
import test from 'ava';
import type { Client } from '../../../../src/index.ts';
import type { ProcessCluster } from '../../../../tools/cluster/cluster.ts';
import type { ClusterNode } from '../../../../tools/cluster/cluster-node.ts';
import type { RequirementName } from '../../../../tools/test/requirements.ts';
import { until } from '../../../../tools/until.ts';
import { needs } from '../../../helpers/needs.ts';
import type { Workload } from './workload.ts';

/** The number of rounds that every client completes before the fault, and again after it. */
const ROUNDS = 5;
const PATIENCE = { timeoutMs: 50_000, intervalMs: 50 };

/** A running cluster, and what a workload's `Target` needs to use it. */
export interface Site {
  readonly cluster: ProcessCluster;
  readonly kv: Client;
  readonly caFile: string;
  urlOf(address: string): string;
  newTag(): string;
}

interface Library {
  /** The start of the test's title. */
  readonly claim: string;
  readonly workload: Workload;
  /** The number of clients that run the workload on the same keys. The default is 2. */
  readonly copies?: number;
  readonly requires?: readonly RequirementName[];
}

/** `gateway` is the node that the clients are connected to. */
type Fault = (gateway: ClusterNode, site: Site) => Promise<void>;

interface Run {
  /** The counts that each client has reported. */
  readonly counts: number[][];
  readonly errors: unknown[];
  readonly ended: Promise<unknown>;
}

/** Starts the nodes that are down, and waits until every node holds every partition. */
async function restoreCluster({ cluster, kv }: Site): Promise<void> {
  await Promise.all(cluster.nodes.filter(({ isUp }) => !isUp).map((down) => down.start()));
  const isComplete = async (): Promise<boolean> =>
    (await kv.admin().partitions()).every(({ inSync }) => inSync.length === cluster.nodes.length);
  await until(isComplete, { ...PATIENCE, goal: 'all replicas are in sync' });
}

function nodeAt(cluster: ProcessCluster, address: string | null | undefined): ClusterNode {
  return cluster.nodes.find((candidate) => candidate.address === address) as ClusterNode;
}

/** Waits until one node other than `gateway` is the primary of all partitions, as it is by default, and kills it. */
export async function killPrimary(gateway: ClusterNode, { cluster, kv }: Site): Promise<void> {
  let primaries: (string | null)[] = [];
  const isTogether = async (): Promise<boolean> => {
    primaries = [...new Set((await kv.admin().partitions()).map(({ primary }) => primary))];
    return primaries.length === 1 && ![null, gateway.address].includes(primaries[0] ?? null);
  };
  await until(isTogether, { ...PATIENCE, goal: 'one node is the primary of all partitions' });
  await nodeAt(cluster, primaries[0]).kill();
}

export async function restartGateway(gateway: ClusterNode): Promise<void> {
  await gateway.kill();
  await gateway.start();
}

function start(site: Site, { workload, copies = 2 }: Library, { address }: ClusterNode, stop: AbortSignal): Run {
  const target = { url: site.urlOf(address), caFile: site.caFile, tag: site.newTag(), stop };
  const counts = Array.from({ length: copies }, (): number[] => []);
  const errors: unknown[] = [];
  const clients = counts.map((own, copy) =>
    workload({ ...target, copy, report: (count) => void own.push(count) }).catch((error) => errors.push(error)),
  );
  return { counts, errors, ended: Promise.all(clients) };
}

/** Waits until every client has completed more rounds. A client that does not gets an error in its run. */
async function awaitRounds(runs: Iterable<Run>): Promise<void> {
  const waits = [...runs].map(({ counts, errors }) => {
    const goals = counts.map(({ length }) => length + ROUNDS);
    const isDone = (): boolean => errors.length > 0 || counts.every(({ length }, copy) => length >= (goals[copy] ?? 0));
    return until(isDone, { ...PATIENCE, goal: 'every client makes progress' }).catch((error) => errors.push(error));
  });
  await Promise.all(waits);
}

/** Runs the libraries through a fault. They connect to the node that is the last choice for a primary. */
async function runThrough(site: Site, fault: Fault, libraries: readonly Library[]): Promise<Map<Library, Run>> {
  await restoreCluster(site);
  const gateway = nodeAt(site.cluster, (await site.kv.admin().partitions())[0]?.target.at(-1));
  const stop = new AbortController();
  const runs = new Map<Library, Run>();
  try {
    for (const library of libraries) runs.set(library, start(site, library, gateway, stop.signal));
    await awaitRounds(runs.values());
    await fault(gateway, site);
    await awaitRounds(runs.values());
  } finally {
    stop.abort();
  }
  return runs;
}

/** Declares a test for each library. The first test that runs starts all libraries that are installed. */
export function declareGroup(site: () => Site, condition: string, fault: Fault, libraries: readonly Library[]): void {
  const declarers = new Map(libraries.map((library) => [library, needs(...(library.requires ?? []))]));
  const installed = libraries.filter((library) => declarers.get(library) === test);
  let runs: Promise<Map<Library, Run>> | undefined;
  for (const [library, { serial }] of declarers) {
    serial(`${library.claim} ${condition}`, async (t) => {
      runs ??= runThrough(site(), fault, installed);
      const { counts, errors, ended } = (await runs).get(library) as Run;
      // After one client has failed, another may wait for its lock forever.
      if (errors.length === 0) await ended;
      t.deepEqual(errors, []);
      const sorted = counts.flat().sort((one, other) => one - other);
      t.deepEqual(
        sorted,
        sorted.map((_, index) => index + 1),
      );
      t.deepEqual(site().cluster.complaints, []);
    });
  }
}
