/**
 * The chaos scenario for graceful shutdown. It sends SIGTERM to each node in turn under load. A node hands over its
 * partitions before it exits, so clients must see no errors.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { ClusterNode } from '../../cluster/cluster-node.ts';
import { milliseconds, type Percentiles, percentilesOf, rounded, tableText } from '../../figures.ts';
import { DEADLINE_MS } from '../client.ts';
import { judgeHistories } from '../judging.ts';
import { loadFailures, type Outcome, requestLines } from '../report.ts';
import { type Course, type Scene, withScene } from '../scene.ts';
import { partitionsOf } from '../who-is-who.ts';
import { WARM_UP_MS } from './faults.ts';

/** After this time, every request that was sent before the stop has succeeded or failed. */
const SETTLE_MS: number = DEADLINE_MS + 500;
const RECOVERY_MS_MAX = 60_000;
const NS_PER_MS = 1e6;

interface Stop {
  readonly node: string;
  readonly wasCommander: boolean;
  readonly primaryOf: number;
  /** For each partition that had the stopped node as its primary, the longest time without a reply. */
  readonly gapsMs: Percentiles;
  readonly tookMs: number;
  readonly exitCode: number | null;
  /** The number of requests that failed between the signal and the full recovery. */
  readonly errors: number;
  readonly blocker: string | null;
}

export async function runPlannedStop(course: Course): Promise<Outcome> {
  const { stop, say } = course;
  const { stops, end, complaints } = await withScene(course, async (scene) => {
    const done: Stop[] = [];
    using _progress = scene.reportProgress(say, () => `${done.length} of ${scene.cluster.nodes.length} stops`);
    await scene.load.begin();
    await delay(WARM_UP_MS);
    for (const node of scene.cluster.nodes) {
      if (stop.aborted || done.some(({ blocker }) => blocker !== null)) break;
      done.push(await Promise.race([stopAndStart(scene, node), scene.load.broken]));
    }
    return { stops: done, end: await scene.load.end(), complaints: scene.cluster.complaints };
  });
  say(`judging ${end.histories.length} histories`);
  const judgements = await judgeHistories(end.histories);
  const failures = [...stops.flatMap(failuresOf), ...loadFailures(end, judgements), ...complaints];
  const title = `planned stop of each node, deadline of the clients ${DEADLINE_MS / 1000} s`;
  return { title, text: `${stopTable(stops)}\n\n${requestLines(end)}`, failures };
}

async function stopAndStart(scene: Scene, node: ClusterNode): Promise<Stop> {
  const { load } = scene;
  const before = await scene.whoIsWho();
  const used = new Set(load.sightings.seen);
  const led = partitionsOf(before, node.address).filter((partition) => used.has(partition));
  const { refused, unknown } = load.sightings.totals;
  load.sightings.mark(load.nowNs());
  const startMs = performance.now();
  const { code } = await node.signal('SIGTERM');
  const tookMs = performance.now() - startMs;
  await delay(SETTLE_MS);
  const now = load.nowNs();
  const gapsMs = percentilesOf(led.map((partition) => load.sightings.longestGap(partition, now).ns / NS_PER_MS));
  node.launch();
  const blocker = await scene.untilRecovered(node, RECOVERY_MS_MAX);
  const after = load.sightings.totals;
  return {
    node: node.address,
    wasCommander: before.commander === node.address,
    primaryOf: led.length,
    gapsMs,
    tookMs,
    exitCode: code,
    errors: after.refused + after.unknown - refused - unknown,
    blocker,
  };
}

function failuresOf({ node, errors, exitCode, blocker }: Stop): string[] {
  return [
    ...(errors > 0 ? [`${node}: ${rounded(errors)} requests failed around its stop`] : []),
    ...(exitCode === 0 ? [] : [`${node}: ended with ${exitCode ?? 'a signal'} instead of 0`]),
    ...(blocker === null ? [] : [`${node}: not recovered in time after its stop: ${blocker}`]),
  ];
}

function stopTable(stops: readonly Stop[]): string {
  const heads = ['stopped', 'primary of', 'commander', 'took ms', 'gap p50 ms', 'p99 ms', 'max ms', 'errors'];
  const rows = stops.map(({ node, wasCommander, primaryOf, gapsMs, tookMs, errors }) => [
    node,
    rounded(primaryOf),
    wasCommander ? 'yes' : 'no',
    milliseconds(tookMs),
    milliseconds(gapsMs.p50),
    milliseconds(gapsMs.p99),
    milliseconds(gapsMs.max),
    rounded(errors),
  ]);
  return `${tableText(heads, rows)}\ngap: longest time without an answer, each partition that the node was primary of`;
}
