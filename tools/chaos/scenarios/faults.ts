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
import { faultsOutcome, type Outcome } from '../report.ts';
import { type Course, type Scene, type SceneOptions, withScene } from '../scene.ts';

/** The sessions are there and the engines have compiled what they run. */
export const WARM_UP_MS = 3000;
const NOTHING_ELSE_MS = 20;
/** Whoever is away for a second is replaced: each longer fault ends in replicas that are made anew, and in places that move back. */
export const HEALING: Partial<SceneOptions> = { nodeArgs: ['--replace-after', '1s'] };
/** Faults that take longer than planned stretch the run up to this much of its time. */
const STRETCH = 2;

export async function runFaults(course: Course): Promise<Outcome> {
  const { options, say } = course;
  const plan = planFaults(options, new Prng(options.seed).fork('plan'));
  const incidents: Incident[] = [];
  const { end, complaints } = await withScene(
    course,
    async (scene) => {
      await scene.load.begin();
      await delay(WARM_UP_MS);
      {
        using _progress = scene.tellProgress(say, () => `${incidents.length} of ${plan.length} faults`);
        await injectAll(scene, plan, course, incidents);
      }
      say('reading all keys');
      return { end: await scene.load.end(), complaints: scene.cluster.complaints };
    },
    HEALING,
  );
  say(`judging ${end.histories.length} histories`);
  const judgements = await judgeHistories(end.histories);
  return faultsOutcome({ planned: plan.length, incidents, end, judgements, complaints });
}

/** Brings all faults about, spread over the time there is; what came of them is added to `incidents`. */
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
    // Percentiles over the time there is; one that comes late comes at once.
    await rest((index * endMs) / plan.length - passedMs(), stop);
    if (stop.aborted) break;
    if (passedMs() > endMs * STRETCH) {
      return say(`${plan.length - index} of ${plan.length} faults are left out: they need more --seconds`);
    }
    const incident = await Promise.race([injector.bring(fault), scene.load.broken]);
    incidents.push(incident);
    if (options.verbose || incident.obstacle !== null) say(textOf(incident));
    // What is lost with a second node, while the first is not back, is lost by right.
    if (incident.obstacle !== null) return;
  }
  await rest(endMs - passedMs(), stop);
}

/** Sleeps; a stop wakes it. */
async function rest(ms: number, stop: AbortSignal): Promise<void> {
  if (ms > NOTHING_ELSE_MS) await delay(ms, undefined, { signal: stop }).catch(() => undefined);
}

function textOf(incident: Incident): string {
  const { kind, node, primaryOf, hitCommander, forgot, failoversMs, longestGapMs, unknown, obstacle } = incident;
  const { partition, endMs } = incident.longestGapAt;
  const role = `primary of ${primaryOf}${hitCommander ? ', commander' : ''}${forgot ? ', forgets' : ''}`;
  const gap = `longest gap ${milliseconds(longestGapMs)} ms of partition ${partition} until ${milliseconds(endMs)} ms`;
  return [
    `${kind} at ${node} (${role})`,
    ...(failoversMs.length === 0 ? [] : [`failover ${milliseconds(Math.max(...failoversMs))} ms`]),
    ...(longestGapMs === 0 ? [] : [gap, `${unknown} unknown`]),
    ...(obstacle === null ? [] : [`NOT WHOLE: ${obstacle}`]),
  ].join(', ');
}
