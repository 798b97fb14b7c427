/**
 * The chaos scenario for recipes, the coordination primitives: semaphores, an election, a barrier, latches and a
 * channel. Client processes use them while both clients and nodes are killed, paused and disconnected. After the last
 * fault, every process must be able to use every primitive. The checks are in recipes/judge.ts.
 */

import { fileURLToPath } from 'node:url';
import { poll } from '../../until.ts';
import { type Access, withDeployment } from '../deployment.ts';
import { lengthMs } from '../locks/figures.ts';
import { ROOT, readJournals, SEMAPHORES } from '../recipes/events.ts';
import { judgeRecipes, progressOf } from '../recipes/judge.ts';
import { incidentFailures, type Outcome } from '../report.ts';
import type { Course, Scene } from '../scene.ts';
import { injectAllWithHarms, startPrograms } from './locks.ts';

const ENTRY = fileURLToPath(new URL('../recipes/workload.ts', import.meta.url));
const RECOVERY_MS_MAX = 60_000;
const RECOVERY_CHECK_MS = 500;
const END_MS_MAX = 60_000;

export async function runRecipes(course: Course): Promise<Outcome> {
  const layout = { root: ROOT, programs: course.options.lockClients };
  return await withDeployment(course, layout, (scene, access) => play(course, scene, access));
}

async function play(course: Course, scene: Scene, access: Access): Promise<Outcome> {
  await using programs = await startPrograms(scene, course, {
    entries: scene.programHosts.map(() => ENTRY),
    hotKeys: Object.keys(SEMAPHORES).length,
    login: access.customer,
  });
  const { planned, incidents, harmed } = await injectAllWithHarms(scene, programs, course);

  course.say('waiting for every process to succeed with every recipe');
  const healed = { healedNs: programs.nowNs(), survivors: programs.all.map(({ name }) => name) };
  const hasRecovered = (): boolean =>
    progressOf({ ...healed, lines: readJournals(programs.journals) }).every((problem) => problem === null);
  const hasCrashed = (): boolean => programs.all.some(({ complaints }) => complaints.length > 0);
  await poll(() => hasRecovered() || hasCrashed(), Boolean, {
    timeoutMs: RECOVERY_MS_MAX,
    intervalMs: RECOVERY_CHECK_MS,
  });
  const complaints = [...(await programs.end(END_MS_MAX)), ...scene.cluster.complaints];

  const kills = harmed.filter(({ kind }) => kind === 'kill');
  const killedNs = new Map(kills.map(({ name, untilNs }) => [name, untilNs]));
  const checks = judgeRecipes({ ...healed, killedNs, lines: readJournals(programs.journals) });
  for (const { kind } of incidents) checks.count(`node faults: ${kind}`);
  for (const harm of harmed) {
    checks.count(`client faults: ${harm.kind}${lengthMs(harm) > harm.leaseMs ? ' longer than the lease' : ''}`);
  }
  const failures = [...incidentFailures(planned, incidents), ...complaints, ...checks.failures];
  const title = `recipes: ${incidents.length} of ${planned} node faults, ${harmed.length} client faults`;
  return { title, text: checks.text, failures };
}
