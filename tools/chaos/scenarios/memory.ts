/**
 * The chaos scenario that checks the nodes' peak resident memory. It writes values of 100 bytes to 8 MiB while a backup
 * (a node with follower replicas) is killed, stopped, paused or slow, and while a watcher and a reader have very slow
 * connections. It runs once with a fixed set of keys, and once as a cache whose values change in size.
 */

import { KeyvalError } from '../../../src/errors.ts';
import type { Client } from '../../../src/index.ts';
import { buildEntry } from '../../cluster/checkout.ts';
import type { ProcessCluster } from '../../cluster/cluster.ts';
import type { ClusterNode } from '../../cluster/cluster-node.ts';
import { rounded, tableText } from '../../figures.ts';
import { runLoops } from '../../load.ts';
import { connectFrom } from '../client.ts';
import { titleWith } from '../one-partition.ts';
import { loadFailures, type Outcome, requestLines } from '../report.ts';
import type { Course, Scene } from '../scene.ts';
import { underLoad } from './faults.ts';

const MIB = 1024 * 1024;
const VALUE_BYTES = [100, 4000, 40_000, 300_000, 1_500_000, 8 * MIB] as const;
const FAULTS = ['killed', 'stopped', 'paused', 'slow'] as const;
type Fault = (typeof FAULTS)[number];
/** The bandwidth limits that simulate a slow backup node and a slow client. */
const SLOW_BACKUP_BYTES_PER_SECOND = 4 * MIB;
const SLOW_CLIENT_BYTES_PER_SECOND = 50_000;
/** Without eviction, the keys take at most this fraction of the memory limit. */
const DATA_SHARE = 0.6;
const KEYS_PER_SIZE_MAX = 2000;
/** The limits on the writes in flight: their number, and their approximate total size. */
const LOOPS_MAX = 64;
const IN_FLIGHT_BYTES = 16 * MIB;
const HEAL_MS_MAX = 120_000;
/** The errors with which a write may fail during a fault. */
const EXPECTED_CODES: readonly string[] = ['KV_DEADLINE', 'KV_AMBIGUOUS', 'KV_NO_QUORUM', 'KV_OVERLOADED'];

interface Round {
  readonly fault: Fault;
  readonly isCache: boolean;
  readonly limitBytes: number;
  /** The time limit for writing the values of one size. */
  readonly durationMs: number;
  readonly failures: Set<string>;
}

export async function runMemory(course: Course): Promise<Outcome> {
  const { options, stop } = course;
  const plan = [false, true].flatMap((isCache) => FAULTS.map((fault) => ({ fault, isCache })));
  const limitBytes = options.maxMemory * MIB;
  const durationMs = (options.seconds * 1000) / plan.length / VALUE_BYTES.length;
  const rows: string[][] = [];
  const failures: string[] = [];
  const progress = (): string => `${rows.length} of ${plan.length} rounds`;
  const choices = { nodes: 3, entry: await buildEntry(), programs: 2, rate: Math.min(options.rate, 200) };
  const { end, judgements, complaints } = await underLoad(course, progress, choices, async (scene) => {
    for (const { fault, isCache } of plan) {
      if (stop.aborted) break;
      const round: Round = { fault, isCache, limitBytes, durationMs, failures: new Set() };
      const writtenBytes = await Promise.race([runRound(scene, round), scene.load.broken]);
      rows.push([fault, isCache ? 'ttl' : 'none', rounded(writtenBytes / MIB), rounded(scene.cluster.peakBytes / MIB)]);
      for (const text of round.failures)
        failures.push(`${fault} backup ${isCache ? 'with' : 'without'} eviction: ${text}`);
    }
    failures.push(...sizeCheckFailures(scene.cluster));
  });
  return {
    title: titleWith(`values of 100 bytes to 8 MiB with a failing backup, --max-memory ${options.maxMemory}M`, options),
    text: `${tableText(['backup', 'eviction', 'written MiB', 'peak so far MiB'], rows)}\n\n${requestLines(end)}`,
    failures: [...failures, ...loadFailures(end, judgements), ...complaints],
  };
}

/** Reports a missing peak or limit, without which the cluster's `complaints` accept a process of any size. */
export function sizeCheckFailures(cluster: Pick<ProcessCluster, 'peakBytes' | 'logged'>): string[] {
  const hasLimit = cluster.logged('memory limit').some(({ bytes }) => typeof bytes === 'number');
  return [
    ...(cluster.peakBytes > 0 ? [] : ['the size of the processes was not measured']),
    ...(hasLimit ? [] : ['no node logged its memory limit']),
  ];
}

/**
 * Injects one fault, writes values of each size while it lasts, and then waits for the cluster to recover. Returns the
 * number of bytes written.
 */
async function runRound(scene: Scene, round: Round): Promise<number> {
  const [writerHost, readerHost] = scene.programHosts as [string, string];
  await scene.client.admin().changeSettings({ eviction: round.isCache ? 'ttl' : 'none' });
  await using writer = await connectFrom(writerHost, scene.endpoints, 'writer');
  await using reader = await connectFrom(readerHost, scene.endpoints, 'slow reader');
  const watch = await reader.watch({ prefix: 'memory/' });
  for (const { host } of scene.cluster.nodes)
    await scene.relays.set(host, readerHost, { bytesPerSecond: SLOW_CLIENT_BYTES_PER_SECOND });
  const { primary, replicas } = await scene.client.locate('memory/');
  const backupAddress = replicas.findLast((address) => address !== primary);
  const backup = scene.cluster.nodes.find(({ address }) => address === backupAddress) as ClusterNode;
  let writtenBytes = 0;
  {
    await using _fault = await inject(scene, backup, round.fault);
    for (const valueBytes of VALUE_BYTES) writtenBytes += await writeValues(writer, reader, valueBytes, round);
  }
  await watch.close();
  const blocker = await scene.untilRecovered(backup, HEAL_MS_MAX);
  if (blocker !== null) round.failures.add(`the cluster did not heal: ${blocker}`);
  if (writtenBytes === 0) round.failures.add('no write succeeded');
  return writtenBytes;
}

/** Injects a fault into the node `backup`. Disposing of the result ends that fault and all network faults. */
async function inject({ cluster, relays }: Scene, backup: ClusterNode, fault: Fault): Promise<AsyncDisposable> {
  if (fault === 'killed' || fault === 'stopped') await backup.signal(fault === 'killed' ? 'SIGKILL' : 'SIGTERM');
  else if (fault === 'paused') void backup.signal('SIGSTOP');
  else {
    const others = cluster.nodes.filter((node) => node !== backup).map(({ host }) => host);
    await relays.between(backup.host, others, { bytesPerSecond: SLOW_BACKUP_BYTES_PER_SECOND });
  }
  return {
    async [Symbol.asyncDispose](): Promise<void> {
      if (backup.isUp) void backup.signal('SIGCONT');
      else backup.launch();
      await relays.heal();
    },
  };
}

/** Writes as many bytes as the memory limit, unless the time runs out first. Returns the number of bytes written. */
async function writeValues(writer: Client, reader: Client, valueBytes: number, round: Round): Promise<number> {
  const { limitBytes, durationMs, failures, isCache, fault } = round;
  const value = 'v'.repeat(valueBytes);
  const keys = Math.min(KEYS_PER_SIZE_MAX, Math.ceil((DATA_SHARE * limitBytes) / VALUE_BYTES.length / valueBytes));
  let writtenBytes = 0;
  const loops = Math.min(LOOPS_MAX, Math.ceil(IN_FLIGHT_BYTES / valueBytes));
  await runLoops({ loops, durationMs, until: () => writtenBytes >= limitBytes }, async (index) => {
    const key = `memory/${valueBytes}/${isCache ? `${fault}/${index}` : index % keys}`;
    try {
      await writer.put(key, value, { ttlMs: 3_600_000 });
      writtenBytes += valueBytes;
      // This read times out, because the reader's connection is slow. Until then, the node must retain the requested
      // value in memory, even if the key is overwritten.
      if (valueBytes > MIB) reader.get(key).catch(() => undefined);
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      if (!EXPECTED_CODES.includes(error.code))
        failures.add(`a write of ${valueBytes} bytes failed with ${error.code}`);
    }
  });
  return writtenBytes;
}
