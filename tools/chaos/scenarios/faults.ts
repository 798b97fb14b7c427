/**
 * The main chaos scenario. It injects faults of all kinds under load, one at a time, and then checks the recorded
 * history for linearizability.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../../src/base/prng.ts';
import { milliseconds } from '../../figures.ts';
import { type Fault, planFaults } from '../faults.ts';
import { type Incident, Injector } from '../injector.ts';
import { judgeHistories } from '../judging.ts';
import { type FaultsReport, faultsOutcome, type Outcome } from '../report.ts';
import { type Course, type Scene, type SceneOptions, startScene } from '../scene.ts';

/** How long the workload runs before the first fault, so that clients can connect and the JIT can warm up. */
export const WARM_UP_MS = 3000;
const SLEEP_MS_MIN = 20;
/** Makes the cluster replace a node after 1 s of downtime, so that longer faults also test re-replication. */
export const HEALING_ARGS: readonly string[] = ['--replace-after', '1s'];
/** If recovering from faults is slow, the run may last up to this many times as long as `--seconds` says. */
const STRETCH = 2;

export async function runFaults(course: Course): Promise<Outcome> {
  const { options } = course;
  const plan = planFaults(options, new Prng(options.seed).fork('plan'));
  const incidents: Incident[] = [];
  const progress = (): string => `${incidents.length} of ${plan.length} faults`;
  const run = await underLoad(course, progress, { nodeArgs: HEALING_ARGS }, async (scene) => {
    await delay(WARM_UP_MS);
    await injectAll(scene, plan, course, incidents);
  });
  return faultsOutcome({ planned: plan.length, incidents, ...run });
}

/**
 * Starts a cluster and its workload, runs the scenario's callback `play`, and checks the recorded histories. `progress`
 * returns the status line that is printed periodically.
 */
export async function underLoad(
  course: Course,
  progress: () => string,
  choices: Partial<SceneOptions>,
  play: (scene: Scene) => Promise<void>,
): Promise<Pick<FaultsReport, 'end' | 'judgements' | 'complaints'>> {
  const { say } = course;
  const record = async (): Promise<Pick<FaultsReport, 'end' | 'complaints'>> => {
    await using scene = await startScene(course, choices);
    using _progress = scene.reportProgress(say, progress);
    await scene.load.begin();
    await play(scene);
    say('reading all keys');
    return { end: await scene.load.end(), complaints: scene.cluster.complaints };
  };
  const { end, complaints } = await record();
  say(`judging ${end.histories.length} histories`);
  return { end, complaints, judgements: await judgeHistories(end.histories) };
}

/** Injects the planned faults, spread evenly over `--seconds`, and appends their effects to `incidents`. */
export async function injectAll(
  scene: Scene,
  plan: readonly Fault[],
  course: Course,
  incidents: Incident[],
): Promise<void> {
  const { options, say, stop } = course;
  const injector = new Injector(scene, new Prng(options.seed).fork('targets'));
  const startMs = performance.now();
  const passedMs = (): number => performance.now() - startMs;
  const endMs = options.seconds * 1000;
  for (const [index, fault] of plan.entries()) {
    // A fault that is already overdue starts immediately.
    await rest((index * endMs) / plan.length - passedMs(), stop);
    if (stop.aborted) break;
    if (passedMs() > endMs * STRETCH) {
      return say(`${plan.length - index} of ${plan.length} faults are left out: they need more --seconds`);
    }
    const incident = await Promise.race([injector.inject(fault), scene.load.broken]);
    incidents.push(incident);
    if (options.verbose || incident.blocker !== null) say(textOf(incident));
    // Stop if the cluster has not recovered from this fault, because a second fault could then legitimately lose data.
    if (incident.blocker !== null) return;
  }
  await rest(endMs - passedMs(), stop);
}

/** Sleeps for `ms`, or until `stop` aborts. */
async function rest(ms: number, stop: AbortSignal): Promise<void> {
  if (ms > SLEEP_MS_MIN) await delay(ms, undefined, { signal: stop }).catch(() => undefined);
}

function textOf(incident: Incident): string {
  const { kind, node, primaryOf, hitCommander, forgot, failoversMs, longestGapMs, unknown, blocker } = incident;
  const { partition, endMs } = incident.longestGapAt;
  const role = `primary of ${primaryOf}${hitCommander ? ', commander' : ''}${forgot ? ', forgets' : ''}`;
  const gap = `longest gap ${milliseconds(longestGapMs)} ms of partition ${partition} until ${milliseconds(endMs)} ms`;
  return [
    `${kind} at ${node} (${role})`,
    ...(failoversMs.length === 0 ? [] : [`failover ${milliseconds(Math.max(...failoversMs))} ms`]),
    ...(longestGapMs === 0 ? [] : [gap, `${unknown} unknown`]),
    ...(blocker === null ? [] : [`NOT RECOVERED: ${blocker}`]),
  ].join(', ');
}
