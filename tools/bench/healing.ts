/**
 * `npm run bench -- healing`: measures how long it takes to move or rebuild replicas after a membership change, and how
 * that affects concurrent requests.
 *
 * By default, a cluster grows from three members to five and shrinks to a different three. `--case loss` kills one of
 * five members, and counts the time after `replace-after`. Values have 1 KiB, and `loadgen --verify` runs throughout.
 */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createHistogram, type RecordableHistogram } from 'node:perf_hooks';
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, KeyvalError } from '../../src/index.ts';
import { untilMember, untilRemoved, untilReplicatedOn } from '../chaos/members.ts';
import { loopbackAddresses } from '../cluster/addresses.ts';
import { ProcessCluster } from '../cluster/cluster.ts';
import type { ClusterNode } from '../cluster/cluster-node.ts';
import { currentMachine, digits, machineText, table } from '../figures.ts';
import { runLoops } from '../load.ts';
import { beginCounters, compareCounters, takeCounters } from '../loadgen/increments.ts';
import type { Kind } from '../loadgen/mix.ts';
import { type LoadOptions, loadTool } from '../loadgen/options.ts';
import { plainRequests } from '../loadgen/requests.ts';
import { connectTo, LoadThread } from '../loadgen/thread.ts';
import { bytes, decimal, flag, integer, oneOf, parseOptions, runTool } from '../options.ts';
import { secondsFor } from './sampling.ts';

const NS_PER_MS = 1e6;
const columns = ['phase', 'seconds', 'operations/s', 'get, put: p50 ms', 'p99 ms', 'max ms', 'all: p99 ms'];

/** Runs the load generator on one client throughout the benchmark, and records latencies separately for each phase. */
class PhasedLoad extends LoadThread {
  /** The latencies of gets and puts only. Other operations are left out, as they take several requests or wait. */
  readonly #single: RecordableHistogram = createHistogram();
  readonly #all: RecordableHistogram = createHistogram();
  readonly #rows: string[][] = [];

  override answered(kind: Kind, durationNs: number, accepted: boolean): void {
    super.answered(kind, durationNs, accepted);
    const ns = Math.max(1, Math.round(durationNs));
    this.#all.record(ns);
    if (kind === 'get' || kind === 'put') this.#single.record(ns);
  }

  /**
   * Runs `work`, one phase of the benchmark. Adds a report row with the throughput and latency of the background
   * requests that complete in the meantime.
   */
  async phase(name: string, work: () => Promise<unknown>): Promise<void> {
    const [single, all] = [this.#single, this.#all];
    single.reset();
    all.reset();
    const seconds = await secondsFor(work);
    const times = [single.percentile(50), single.percentile(99), single.max, all.percentile(99)];
    this.#rows.push([name, ...[seconds, all.count / seconds, ...times.map((ns) => ns / NS_PER_MS)].map(digits)]);
  }

  get table(): string {
    return table(columns, this.#rows);
  }
}

/** The cluster replaces a dead member after this delay. It is long enough for the failover to finish first. */
const REPLACE_AFTER_MS = 3000;
const JOIN_MS_MAX = 60_000;
const STEP_MS_MAX = 300_000;

interface Stage {
  readonly cluster: ProcessCluster;
  /** Unused addresses for the nodes that the benchmark adds to the cluster later. */
  readonly spares: string[];
  /** The client that sends the admin requests. */
  readonly client: Client;
  readonly load: PhasedLoad;
}

/** Grows the cluster from three members to five and shrinks it to three again, replacing all initial members. */
async function move(stage: Stage): Promise<void> {
  const [first, second, third] = stage.cluster.nodes as [ClusterNode, ClusterNode, ClusterNode];
  await grow(stage);
  await grow(stage);
  await shrink(stage, first);
  await grow(stage);
  await shrink(stage, second);
  await shrink(stage, third);
}

/** Kills a member permanently, and waits until the others have rebuilt its replicas. */
async function lose(stage: Stage): Promise<void> {
  const { cluster, load } = stage;
  await load.phase('killed, waited for', () =>
    Promise.all([cluster.lose(cluster.nodes[0] as ClusterNode), delay(REPLACE_AFTER_MS)]),
  );
  await load.phase('copying', () => inPlace(stage));
}

async function grow(stage: Stage): Promise<void> {
  const { cluster, spares, client, load } = stage;
  const node = cluster.add(spares.shift() as string);
  await must(untilMember(client, node.address, JOIN_MS_MAX));
  await load.phase(`joined: ${cluster.nodes.length} members`, () => inPlace(stage));
}

async function shrink(stage: Stage, node: ClusterNode): Promise<void> {
  const { cluster, client, load } = stage;
  await load.phase(`removed: ${cluster.nodes.length - 1} members`, async () => {
    await must(untilRemoved(client, node.address, false, STEP_MS_MAX));
    await node.stop();
    await cluster.lose(node);
    await inPlace(stage);
  });
}

function inPlace({ cluster, client }: Stage): Promise<void> {
  return must(untilReplicatedOn(client, cluster.endpoints, STEP_MS_MAX));
}

async function must(wait: Promise<string | null>): Promise<void> {
  const obstacle = await wait;
  if (obstacle !== null) throw new KeyvalError('KV_DEADLINE', `the change of members does not end: ${obstacle}`);
}

const MIB = 1024 * 1024;
const RUN = 'healing';
const MACHINES = 6;
/** The number of requests in flight while the stored keys are written or verified. */
const CONCURRENCY = 256;

const cases = { move: { founders: 3, change: move }, loss: { founders: 5, change: lose } } as const;

const tool = {
  name: 'bench -- healing',
  about:
    'Measures how long re-replication takes when members join, leave or fail under load, and how it affects requests.',
  options: {
    case: oneOf(
      'whether to move the cluster to other machines (3 → 5 → 3 members) or kill one of five members',
      ['move', 'loss'] as const,
      'move',
    ),
    size: bytes('total size of the stored values, such as 100M or 1G', 100 * MIB, 16_384 * MIB),
    valueBytes: bytes('size of each stored value', 1024, MIB),
    rate: integer('operations per second, generated as by `npm run loadgen -- --verify`', 5000),
    seconds: decimal('duration of the warm-up, and of the measurements before and after the change', 4, 600),
    port: integer('port of the nodes, which listen on 127.0.0.11 and up', 27_460, 1024, 65_535),
    logs: flag('keep the node logs even if nothing failed'),
  },
  notes: 'Exit codes: 0 success; 1 a request failed, or an update or a key was lost; 2 invalid options.',
};

function forEachKey(count: number, visit: (key: string) => Promise<unknown>): Promise<unknown> {
  return runLoops({ loops: CONCURRENCY, count }, (index) => visit(`stored:${index}`));
}

async function countWrong(client: Client, keys: number, valueBytes: number): Promise<number> {
  let wrong = 0;
  await forEachKey(keys, async (key) => {
    if ((await client.get(key)) !== key.padEnd(valueBytes)) wrong += 1;
  });
  return wrong;
}

/**
 * Runs the membership `change` under load and prints the results. Returns false if requests failed, none
 * succeeded, or updates were lost.
 */
async function measure(stage: Stage, change: (stage: Stage) => Promise<void>, calmMs: number): Promise<boolean> {
  const { client, load } = stage;
  await beginCounters(plainRequests(client), RUN);
  const running = load.run();
  try {
    await delay(calmMs);
    await load.phase('before', () => delay(calmMs));
    await change(stage);
    await load.phase('after', () => delay(calmMs));
  } finally {
    load.stop();
    console.log(`\n${load.table}\n`);
  }
  const { counts, increments } = await running;
  const { lost, surplus, unread } = compareCounters(await takeCounters(plainRequests(client), RUN), [increments]);
  const { operations, errors } = load.progress();
  console.log(`operations: ${operations.toLocaleString('en')}; failed: ${errors}`);
  for (const { count, code, message } of counts.errors) console.log(`  ${count} × ${code}, first: ${message}`);
  console.log(`lost updates: ${lost}; that nobody made: ${surplus}; counters not read: ${unread}`);
  return operations > 0 && errors + lost + surplus + unread === 0;
}

await runTool(tool, async ({ case: name, size, valueBytes, rate, seconds, port, logs }) => {
  const { founders, change } = cases[name];
  const spares = loopbackAddresses(MACHINES, port, 11);
  const addresses = spares.splice(0, founders);
  const folder = await mkdtemp(join(tmpdir(), 'keyval-healing-'));
  console.log(`${machineText(currentMachine())}\nlogs: ${folder}`);
  let hasHeld = false;
  await using cleanUp = new AsyncDisposableStack();
  cleanUp.defer(() => (hasHeld && !logs ? rm(folder, { recursive: true }) : undefined));
  const args = ['--replace-after', `${REPLACE_AFTER_MS}`];
  await using cluster = await ProcessCluster.start({ addresses, folder, args, hasState: true });
  const endpoints = addresses.join(',');
  const loadArgs = ['--endpoints', endpoints, '--rate', `${rate}`, '--loops', '256', '--verify'];
  const { values: options } = (await parseOptions(loadTool, loadArgs)) as { values: LoadOptions };
  await using client = await connectTo(options, 'operator');
  const keys = Math.ceil(size / valueBytes);
  await forEachKey(keys, (key) => client.put(key, key.padEnd(valueBytes)));
  const task = { thread: 0, options, originNs: process.hrtime.bigint(), run: RUN, skipLock: false };
  const load = new PhasedLoad(task, await connectTo(options, 'load'));
  const isFlawless = await measure({ cluster, spares, client, load }, change, seconds * 1000);
  const wrong = await countWrong(client, keys, valueBytes);
  const { complaints } = cluster;
  console.log([`stored keys: ${keys.toLocaleString('en')}; missing or wrong: ${wrong}`, ...complaints].join('\n'));
  hasHeld = isFlawless && wrong + complaints.length === 0;
  return hasHeld ? 0 : 1;
});
