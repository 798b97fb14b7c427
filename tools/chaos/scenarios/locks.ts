/**
 * The chaos scenario for locks. Client processes compete for a few locks while both clients and nodes are killed,
 * paused and disconnected. The clients' journals are checked as one history. Counters and fenced writes provide
 * additional checks that do not depend on clocks.
 */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../../src/base/prng.ts';
import { planFaults } from '../faults.ts';
import type { Incident } from '../injector.ts';
import { lockFigures } from '../locks/figures.ts';
import { Harmer, planHarms } from '../locks/harms.ts';
import { judgeLocks, readLast } from '../locks/judging.ts';
import { Programs, type ProgramsOptions } from '../locks/programs.ts';
import { type LocksReport, locksOutcome } from '../locks/report.ts';
import type { Outcome } from '../report.ts';
import { type Course, type Scene, startScene } from '../scene.ts';
import { HEALING_ARGS, injectAll } from './faults.ts';

const WARM_UP_MS = 2000;
/** The number of client loops per lock. It is high enough that every lock always has a waiter. */
const LOOPS_PER_KEY = 6;
const HOT_KEYS_MIN = 2;
/** The time that client processes get to exit. It lets their queued lock requests be granted first. */
const END_MS_MAX = 60_000;
const PROGRESS_MS = 10_000;

export async function runLocks(course: Course): Promise<Outcome> {
  const { options, folder, say } = course;
  const nodeArgs = options.losses > 0 ? HEALING_ARGS : [];
  await using scene = await startScene(course, { programs: options.lockClients, nodeArgs });
  const loops = options.lockClients * options.lockLoops;
  const hotKeys = Math.max(HOT_KEYS_MIN, Math.ceil(loops / LOOPS_PER_KEY));
  await using programs = await startPrograms(scene, course, { hotKeys });
  await delay(WARM_UP_MS);
  const { planned, incidents, harmed } = await injectAllWithHarms(scene, programs, course);
  const complaints = [...(await programs.end(END_MS_MAX)), ...scene.cluster.complaints];
  say('judging the history');
  const last = await readLast(scene.client, hotKeys);
  const history = options.history === null ? join(folder, 'locks.ndjson') : `${options.history}-locks`;
  const judged = await judgeLocks(programs.journals, last, history, harmed);
  const figures = lockFigures({ ...judged, harmed, loops });
  return locksOutcome({ planned, incidents, harmed, judged, complaints, figures });
}

/** Starts the client processes of the lock or recipes scenario. */
export function startPrograms(
  scene: Scene,
  { options, folder, say }: Course,
  choices: Pick<ProgramsOptions, 'hotKeys' | 'entries' | 'login'>,
): Promise<Programs> {
  say(`starting ${options.lockClients} client processes with ${options.lockLoops} loops each`);
  return Programs.start({
    // The addresses of spare nodes are included, because all initial nodes may be replaced during the run.
    endpoints: [...scene.endpoints, ...scene.hosts.spares.map(({ address }) => address)],
    hosts: scene.programHosts,
    folder: join(folder, 'programs'),
    loops: options.lockLoops,
    seed: options.seed,
    originNs: `${process.hrtime.bigint()}`,
    ...choices,
  });
}

/** Injects the faults of the nodes and those of the client processes concurrently, and returns what happened. */
export async function injectAllWithHarms(
  scene: Scene,
  programs: Programs,
  course: Course,
): Promise<Pick<LocksReport, 'planned' | 'incidents' | 'harmed'>> {
  const { options, say, stop } = course;
  const plan = planFaults(options, new Prng(options.seed).fork('plan'));
  const random = new Prng(options.seed).fork('harms');
  const harmer = new Harmer(scene, programs.all, programs.nowNs, random.fork('targets'));
  const incidents: Incident[] = [];
  using _progress = setInterval(
    () => say(`${incidents.length} of ${plan.length} node faults, ${harmer.done.length} client faults`),
    PROGRESS_MS,
  );
  const ended = new AbortController();
  await Promise.all([
    harmer.injectAll(planHarms(options.seconds, random), AbortSignal.any([stop, ended.signal])),
    injectAll(scene, plan, course, incidents),
  ]).finally(() => ended.abort());
  return { planned: plan.length, incidents, harmed: harmer.done };
}
