/**
 * The chaos scenario for graceful shutdown. It sends SIGTERM to each node in turn under load. A node hands over its
 * partitions before it exits, so clients must see no errors.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { ClusterNode } from '../../cluster/cluster-node.ts';
import { milliseconds, percentilesOf, rounded, tableText } from '../../figures.ts';
import { DEADLINE_MS } from '../client.ts';
import { loadFailures, type Outcome, requestLines } from '../report.ts';
import type { Course, Scene } from '../scene.ts';
import { partitionsOf, whoIsWho } from '../who-is-who.ts';
import { underLoad, WARM_UP_MS } from './faults.ts';

/** The wait after stopping a node. It exceeds the request deadline, so all earlier requests have ended by then. */
const SETTLE_MS: number = DEADLINE_MS + 500;
const RECOVERY_MS_MAX = 60_000;
const NS_PER_MS = 1e6;

/** The result of stopping and restarting one node. */
interface Stop {
  /** The table cells that describe this node's stop in the report. */
  readonly row: readonly string[];
  readonly failures: readonly string[];
  readonly hasRecovered: boolean;
}

const HEADS = ['stopped', 'primary of', 'commander', 'took ms', 'gap p50 ms', 'p99 ms', 'max ms', 'errors'];
const NOTE = 'gap: longest time without an answer, each partition that the node was primary of';

export async function runPlannedStop(course: Course): Promise<Outcome> {
  const stops: Stop[] = [];
  const progress = (): string => `${stops.length} of ${course.options.nodes} stops`;
  const { end, judgements, complaints } = await underLoad(course, progress, {}, async (scene) => {
    await delay(WARM_UP_MS);
    for (const node of scene.cluster.nodes) {
      if (course.stop.aborted || stops.some(({ hasRecovered }) => !hasRecovered)) break;
      stops.push(await Promise.race([stopAndStart(scene, node), scene.load.broken]));
    }
  });
  const rows = stops.map(({ row }) => row);
  return {
    title: `planned stop of each node, deadline of the clients ${DEADLINE_MS / 1000} s`,
    text: `${tableText(HEADS, rows)}\n${NOTE}\n\n${requestLines(end)}`,
    failures: [...stops.flatMap(({ failures }) => failures), ...loadFailures(end, judgements), ...complaints],
  };
}

async function stopAndStart(scene: Scene, node: ClusterNode): Promise<Stop> {
  const { sightings, nowNs } = scene.load;
  const { address } = node;
  const before = await whoIsWho(scene.client);
  const used = new Set(sightings.seen);
  const led = partitionsOf(before, address).filter((partition) => used.has(partition));
  const failedRequests = (): number => sightings.totals.refused + sightings.totals.unknown;
  const failedBefore = failedRequests();
  sightings.mark(nowNs());
  const startMs = performance.now();
  const { code } = await node.signal('SIGTERM');
  const tookMs = performance.now() - startMs;
  await delay(SETTLE_MS);
  const now = nowNs();
  const gapsMs = percentilesOf(led.map((partition) => sightings.longestGap(partition, now).ns / NS_PER_MS));
  node.launch();
  const blocker = await scene.untilRecovered(node, RECOVERY_MS_MAX);
  const errors = failedRequests() - failedBefore;
  const times = [tookMs, gapsMs.p50, gapsMs.p99, gapsMs.max].map(milliseconds);
  return {
    row: [address, rounded(led.length), before.commander === address ? 'yes' : 'no', ...times, rounded(errors)],
    failures: [
      ...(errors > 0 ? [`${address}: ${rounded(errors)} requests failed around its stop`] : []),
      ...(code === 0 ? [] : [`${address}: ended with ${code ?? 'a signal'} instead of 0`]),
      ...(blocker === null ? [] : [`${address}: not recovered in time after its stop: ${blocker}`]),
    ],
    hasRecovered: blocker === null,
  };
}
