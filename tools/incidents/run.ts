/** `npm run incidents`: plays the same stories on this source and on the newest release, and compares the harm. */
import { availableParallelism } from 'node:os';
import { count, digits } from '../figures.ts';
import { flag, integer, runTool, text, usage } from '../options.ts';
import { NEWEST_RELEASE } from '../upgrade/versions.ts';
import { compareStory, hasFailed, type Result } from './compare.ts';
import { CLUSTERS, FAMILIES, type Family } from './family.ts';
import { findingText, harmText, totalsText } from './report.ts';
import type { Take } from './story/play.ts';
import { PRESENT, Subject } from './subject.ts';

const SEED_MAX = 2 ** 31;
const NAMES = FAMILIES.map(({ name }) => `'${name}'`).join(' or ');
const PROGRESS_EVERY = 100;
/** The number of stories in a row without a match after which `--kind` counts as invalid. */
const MISSES_MAX = 10_000;

interface Plan {
  readonly seeds: readonly number[];
  readonly jobs: number;
  readonly isQuick: boolean;
}

/** Returns the first `length` seeds from `first` whose story has `kind` in the name of its kind. */
function findSeeds(family: Family, first: number, length: number, kind: string): number[] {
  const seeds: number[] = [];
  for (let seed = first; seeds.length < length; seed += 1) {
    if (family.kindOf(family.draw(seed)).includes(kind)) seeds.push(seed);
    else if (seed - (seeds.at(-1) ?? first) > MISSES_MAX)
      throw usage(`--kind must be part of a kind such as '${family.kindOf(family.draw(first))}', got '${kind}'`);
  }
  return seeds;
}

async function replayStory(subject: Subject, take: Take): Promise<number> {
  const { timeline = [], harm, problems } = await subject.play(take);
  const { family } = subject;
  console.log(`Story ${take.seed} on ${subject.name}: ${family.describe(family.draw(take.seed))}\n${family.legend}\n`);
  console.log(`${timeline.join('\n')}\n\n${harmText(family, harm)}`);
  for (const problem of problems) console.log(`not normal (${problem.rule}): ${problem.text}`);
  return problems.length > 0 ? 1 : 0;
}

async function compareStories(judged: Subject, releases: Subject[], { seeds, jobs, isQuick }: Plan): Promise<number> {
  const { family } = judged;
  const subjects = [judged, ...releases];
  const sources = subjects.map(({ name }) => name);
  const results: Result[] = [];
  const queue = seeds.values();
  const work = async (): Promise<void> => {
    for (const seed of queue) {
      const result = await compareStory(seed, { family, judged, releases, trades: family.trades, isQuick });
      results.push(result);
      const finding = findingText(result, sources);
      if (finding !== null) console.log(`${finding}\n`);
      if (results.length % PROGRESS_EVERY === 0)
        console.error(`${results.length} of ${seeds.length} stories are done.`);
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));
  console.log(`${totalsText(results, isQuick ? [judged.name] : sources)}\n`);
  for (const { name, played, cpuSeconds } of subjects.filter((one) => one.played > 0))
    console.log(`${name}: ${count(played, 'run')}, with ${digits(cpuSeconds / played)} s of CPU time each.`);
  const failed = results.filter(hasFailed).map(({ story }) => story.seed);
  const list = failed.sort((one, other) => one - other).join(', ');
  console.log(failed.length === 0 ? 'All stories passed.' : `${failed.length} of ${results.length} failed: ${list}.`);
  return failed.length > 0 ? 1 : 0;
}

await runTool(
  {
    name: 'incidents',
    about:
      'Simulates routine incidents on this source and on the newest release, and compares the harm that users see.',
    options: {
      stories: text(`the family of stories: ${NAMES}`, CLUSTERS.name),
      first: integer('the seed of the first story', 1, 0, SEED_MAX),
      count: integer('the number of stories', 100, 1, 1_000_000),
      kind: text('play only the stories whose kind, as the totals name it, contains this text', ''),
      source: text(`the source to judge: a commit, or '${PRESENT}' for the working tree`, PRESENT),
      against: text("the commits to compare with (comma-separated), or 'none'", NEWEST_RELEASE),
      quick: flag('play a story on the releases only if its harm could be a rise, and omit their totals'),
      defaults: flag('run each release with its own defaults for the store and for min, instead of equivalent options'),
      jobs: integer('the number of stories that run concurrently', availableParallelism()),
      replay: integer('play only the story with this seed on --source, and print its timeline', null, 0, SEED_MAX),
      variant: integer("with --replay: the number of the repetition, which selects the simulator's seed", 0, 0, 1000),
      logs: flag("with --replay: add the nodes' logs to the timeline"),
    },
    notes:
      'Exit codes: 1 if a story does not end normally on --source, or does more harm repeatably; 2 for invalid options.',
  },
  async ({ stories, first, count: length, kind, source, against, quick, defaults, jobs, replay, variant, logs }) => {
    if (replay === null && (logs || variant > 0)) throw usage('--logs and --variant need --replay SEED');
    const family = FAMILIES.find(({ name }) => name === stories);
    if (family === undefined) throw usage(`--stories must be ${NAMES}, got '${stories}'`);
    await using stack = new AsyncDisposableStack();
    const judged = stack.use(new Subject(source, family, defaults));
    if (replay !== null)
      return await replayStory(judged, { seed: replay, variant, detail: logs ? 'logs' : 'timeline' });
    const releases = (against === 'none' ? [] : against.split(',')).map((name) =>
      stack.use(new Subject(name, family, defaults)),
    );
    const seeds = findSeeds(family, first, length, kind);
    return await compareStories(judged, releases, { seeds, jobs, isQuick: quick });
  },
);
