/**
 * The chaos scenario for locks. Client processes compete for a few locks while both clients and nodes are killed,
 * paused and disconnected. The clients' journals are checked as one history. Counters and fenced writes provide
 * additional checks that do not depend on clocks.
 */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../../src/base/prng.ts';
import { clockFrom } from '../../loadgen/clock.ts';
import { type Fault, planFaults } from '../faults.ts';
import type { Incident } from '../injector.ts';
import { lockFigures } from '../locks/figures.ts';
import { type Harmed, Harmer, planHarms } from '../locks/harms.ts';
import { type JudgedLocks, judgeLocks, readLast } from '../locks/judging.ts';
import { Programs } from '../locks/programs.ts';
import { locksOutcome } from '../locks/report.ts';
import type { Outcome } from '../report.ts';
import { type Course, type Scene, withScene } from '../scene.ts';
import { HEALING, injectAll } from './faults.ts';

const WARM_UP_MS = 2000;
/** Loops per hot key: there is always somebody in line. */
const LOOPS_PER_KEY = 6;
const HOT_KEYS_MIN = 2;
/** Whoever stands in line at the end is granted its lock before. */
const END_MS_MAX = 60_000;
const TELL_MS = 10_000;

interface Played {
  readonly incidents: readonly Incident[];
  readonly harmed: readonly Harmed[];
  readonly judged: JudgedLocks;
  readonly complaints: readonly string[];
}

export async function runLocks(course: Course): Promise<Outcome> {
  const { seed, lockClients, lockLoops, losses } = course.options;
  const plan = planFaults(course.options, new Prng(seed).fork('plan'));
  const played = await withScene(course, (scene) => play(scene, plan, course), {
    programs: lockClients,
    ...(losses > 0 ? HEALING : {}),
  });
  const { judged, harmed } = played;
  const figures = lockFigures({ ...judged, harmed, loops: lockClients * lockLoops });
  return locksOutcome({ ...played, planned: plan.length, figures });
}

async function play(scene: Scene, plan: readonly Fault[], course: Course): Promise<Played> {
  const { options, folder, say, stop } = course;
  const { seed, seconds, lockClients, lockLoops: loops } = options;
  const hotKeys = Math.max(HOT_KEYS_MIN, Math.ceil((lockClients * loops) / LOOPS_PER_KEY));
  const originNs = process.hrtime.bigint();
  say(`starting ${lockClients} programs of ${loops} loops each, ${hotKeys} locks`);
  await using programs = await Programs.start({
    // A program may be started when all of the first nodes are gone.
    endpoints: [...scene.endpoints, ...scene.hosts.spares.map(({ address }) => address)],
    hosts: scene.programHosts,
    folder: join(folder, 'programs'),
    loops,
    hotKeys,
    seed,
    originNs: `${originNs}`,
  });
  await delay(WARM_UP_MS);
  const random = new Prng(seed).fork('harms');
  const harmer = new Harmer(scene, programs.all, clockFrom(originNs), random.fork('targets'));
  const incidents: Incident[] = [];
  const tell = (): void => say(`${harmer.done.length} harms to programs, ${incidents.length} of ${plan.length} faults`);
  const timer = setInterval(tell, TELL_MS);
  const over = new AbortController();
  const end = AbortSignal.any([stop, over.signal]);
  try {
    await Promise.all([harmer.bringAll(planHarms(seconds, random), end), injectAll(scene, plan, course, incidents)]);
  } finally {
    over.abort();
    clearInterval(timer);
  }
  const complaints = [...(await programs.end(END_MS_MAX)), ...scene.cluster.complaints];
  say('judging the history');
  const last = await readLast(scene.client, hotKeys);
  const history = options.history === null ? join(folder, 'locks.ndjson') : `${options.history}-locks`;
  const judged = await judgeLocks(programs.journals, last, history, harmer.done);
  return { incidents, harmed: harmer.done, judged, complaints };
}
