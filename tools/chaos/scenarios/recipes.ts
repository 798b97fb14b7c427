/**
 * The chaos scenario for recipes. Client processes use semaphores, an election, a barrier, latches and a channel while
 * both clients and nodes are killed, paused and disconnected. After the last fault, every process must succeed with every
 * recipe. The checks are in recipes/judge.ts.
 */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Prng } from '../../../src/base/prng.ts';
import { clockFrom } from '../../loadgen/clock.ts';
import { type Access, withDeployment } from '../deployment.ts';
import { planFaults } from '../faults.ts';
import type { Incident } from '../injector.ts';
import { Harmer, planHarms } from '../locks/harms.ts';
import { Programs } from '../locks/programs.ts';
import { ROOT, readJournals, SEMAPHORES } from '../recipes/events.ts';
import { judgeRecipes, progressOf } from '../recipes/judge.ts';
import { incidentFailures, type Outcome } from '../report.ts';
import type { Course, Scene } from '../scene.ts';
import { injectAll } from './faults.ts';

const ENTRY = fileURLToPath(new URL('../recipes/program.ts', import.meta.url));
const STATUS_MS = 10_000;
const RECOVERY_MS_MAX = 60_000;
const RECOVERY_CHECK_MS = 500;
const END_MS_MAX = 60_000;

export async function runRecipes(course: Course): Promise<Outcome> {
  const layout = { root: ROOT, programs: course.options.lockClients };
  return await withDeployment(course, layout, (scene, access) => play(course, scene, access));
}

async function play(course: Course, scene: Scene, access: Access): Promise<Outcome> {
  const { options, folder, say, stop } = course;
  const { seed, seconds, lockClients, lockLoops } = options;
  const originNs = process.hrtime.bigint();
  const nowNs = clockFrom(originNs);
  say(`starting ${lockClients} client processes`);
  await using programs = await Programs.start({
    endpoints: [...scene.endpoints, ...scene.hosts.spares.map(({ address }) => address)],
    hosts: scene.programHosts,
    entries: scene.programHosts.map(() => ENTRY),
    folder: join(folder, 'programs'),
    loops: lockLoops,
    hotKeys: Object.keys(SEMAPHORES).length,
    seed,
    originNs: `${originNs}`,
    login: access.customer,
  });
  const plan = planFaults(options, new Prng(seed).fork('plan'));
  const random = new Prng(seed).fork('harms');
  const harmer = new Harmer(scene, programs.all, nowNs, random.fork('targets'));
  const incidents: Incident[] = [];
  const status = (): string => `${incidents.length} of ${plan.length} node faults, ${harmer.done.length} client faults`;
  using cleanUp = new DisposableStack();
  cleanUp.adopt(
    setInterval(() => say(status()), STATUS_MS),
    clearInterval,
  );
  const over = cleanUp.adopt(new AbortController(), (controller) => controller.abort());
  await Promise.all([
    harmer.bringAll(planHarms(seconds, random), AbortSignal.any([stop, over.signal])),
    injectAll(scene, plan, course, incidents),
  ]);

  say('waiting for every process to succeed with every recipe');
  const healed = { healedNs: nowNs(), survivors: programs.all.map(({ name }) => name) };
  const deadlineMs = performance.now() + RECOVERY_MS_MAX;
  const hasRecovered = (): boolean =>
    progressOf({ ...healed, lines: readJournals(programs.journals) }).every((problem) => problem === null);
  const hasCrashed = (): boolean => programs.all.some(({ complaints }) => complaints.length > 0);
  do await delay(RECOVERY_CHECK_MS);
  while (!hasRecovered() && !hasCrashed() && performance.now() < deadlineMs);
  const complaints = [...(await programs.end(END_MS_MAX)), ...scene.cluster.complaints];

  const kills = harmer.done.filter(({ kind }) => kind === 'kill');
  const killedNs = new Map(kills.map(({ name, untilNs }) => [name, untilNs]));
  const checks = judgeRecipes({ ...healed, killedNs, lines: readJournals(programs.journals) });
  for (const { kind } of incidents) checks.count(`node faults: ${kind}`);
  for (const { kind, leaseMs, fromNs, untilNs } of harmer.done) {
    checks.count(`client faults: ${kind}${(untilNs - fromNs) / 1e6 > leaseMs ? ' longer than the lease' : ''}`);
  }
  const failures = [...incidentFailures(plan.length, incidents), ...complaints, ...checks.failures];
  return { title: `recipes: ${status()}`, text: checks.text, failures };
}
