/**
 * `npm run simulate`: deterministic simulation testing. Runs whole clusters inside one process under random faults,
 * where a seed determines every event.
 */

import { writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { Counters } from '../../src/testing/world/counters.ts';
import { decimal, flag, integer, oneOf, runTool, text, usage } from '../options.ts';
import { ingredients } from './combined/plan.ts';
import { runSeeds, type SeedRequest } from './jobs.ts';
import { findUntried, formatCounters, formatFailure, formatWorld, SEEDS_FOR_ALL } from './report.ts';
import { drillKinds } from './scenario/drills.ts';
import { plannedFaults, type RunOptions, type RunResult, runScenario, runSeed } from './scenario/scenario.ts';
import { faultsAsText, faultsOfText, shrink } from './scenario/shrink.ts';
import { DEFAULT_MIX, replayCommand, runOptions, STORE_NAMES } from './seed-mix.ts';
import { roles } from './sick/plan.ts';
import { sicknessKinds } from './sick/sicknesses.ts';
import { FIRST_WORLD_SEED } from './worlds/draws.ts';

const ExitCode = { passed: 0, failed: 1, untried: 3 } as const;
/** The limits on how often a failing seed is rerun to minimize it. The longer a run is, the fewer reruns it gets. */
const SHRINK_RUNS_MAX = 60;
const SHRINK_RUNS_MIN = 4;
const SHRINK_SECONDS_MAX = 3600;
/** Matches the trace lines of a client's request loops, which have names such as `c1/2`. */
const OPERATION_LINE = /^\s*\S+ s +c\d+\//;

const OPTIONS = {
  seeds: integer('number of seeds', 20),
  seed: integer('the first seed; those below the default draw only a part of their configuration', FIRST_WORLD_SEED, 0),
  seconds: integer(
    'simulated seconds of fault injection per seed; by default 60, unless the seed decides',
    DEFAULT_MIX.seconds,
  ),
  nodes: integer('number of nodes per cluster; by default the seed decides', null),
  load: oneOf(
    'workload (all is the full mix, with hot keys in every tenth seed; the others focus on locks, large values or hot keys)',
    ['all', 'locks', 'large', 'popular'],
    'all',
  ),
  drill: oneOf(
    'membership change scenario (some runs one in every fifth seed; a name runs that one in every seed)',
    ['some', 'none', ...drillKinds],
    'some',
  ),
  store: oneOf(
    'durable store (some uses one in every fifth seed; a name uses that one in every seed)',
    ['some', 'all', 'none', ...STORE_NAMES],
    'some',
  ),
  merge: oneOf('the setting store-merge of the seeds that have a store', ['auto', 'size'], 'auto'),
  combine: text(
    `seeds that combine several recovery conditions: some (four in ten), all, none, or a list of ${ingredients.join(',')} for all seeds`,
    DEFAULT_MIX.combine,
  ),
  coordination: oneOf(
    'seeds that also use transactions, watches, ephemeral keys and recipes (some is every third seed)',
    ['some', 'all', 'none'],
    DEFAULT_MIX.coordination,
  ),
  routing: oneOf(
    'whether clients connect to every node, or to one load balancer (which excludes drills)',
    ['direct', 'balancer'],
    'direct',
  ),
  sick: oneOf(
    'lasting fault, during which the cluster must make progress (all lets the seed decide; mixed adds several to the ordinary faults; apps adds broken applications to them)',
    ['none', 'all', ...sicknessKinds, 'mixed', 'apps'],
    DEFAULT_MIX.sick,
  ),
  size: integer('with --sick: size of the fault in ms, or in percent for loss; by default the seed decides', null),
  role: oneOf(
    'with --sick: role of the sick node (both is primary and commander)',
    ['any', ...roles],
    DEFAULT_MIX.role,
  ),
  kill: oneOf(
    'with --sick delay, freeze, hang or disks: seeds that also kill a second node',
    ['some', 'all', 'none'],
    DEFAULT_MIX.kill,
  ),
  rate: integer('with --sick: timed calls per second; by default the seed decides', null, 10),
  lasts: integer('with --sick: simulated seconds for which the fault lasts', DEFAULT_MIX.lasts, 12),
  set: text('fix dimensions of the world, such as layout=two+witness,partitions=1', null),
  once: flag('run each seed once instead of twice'),
  keepGoing: flag('continue after a seed fails'),
  jobs: integer('number of processes', availableParallelism()),
  replay: integer('run only this seed and print its full trace', null, 0),
  until: decimal('with --replay: end all faults after this many seconds', null),
  only: text('with --replay: inject only these faults, as INDEX or INDEX:DURATION, such as 3,7:250', null),
  history: text('with --replay: write the history to this file, for npm run judge', null),
  brief: flag('with --replay: omit the operations of clients from the trace'),
  noShrink: flag('print a failing run without minimizing it'),
};

type Options = { readonly [Name in keyof typeof OPTIONS]: ReturnType<(typeof OPTIONS)[Name]['read']> };

async function runRange(options: Options): Promise<number> {
  const { seeds, seed, once, load, drill } = options;
  plannedFaults(runOptions(seed, options)); // Rejects most invalid values of --set before any seed runs.
  const counters = new Counters();
  const failed: number[] = [];
  const dimensions = new Set<string>();
  let cpuSeconds = 0;
  function* requests(): Generator<SeedRequest> {
    for (let at = 0; at < seeds && (failed.length === 0 || options.keepGoing); at += 1)
      yield { run: runOptions(seed + at, options), twice: !once };
  }
  await runSeeds(requests(), options, (finished, reply) => {
    counters.add(reply.counters);
    cpuSeconds += reply.cpuSeconds;
    for (const dimension of Object.keys(reply.drawn)) dimensions.add(dimension);
    for (const line of reply.figures.concat(reply.failure ?? [])) process.stdout.write(`seed ${finished}: ${line}\n`);
    if (reply.failure !== null) failed.push(finished);
  });
  failed.sort((one, other) => one - other);
  process.stdout.write(`${formatCounters(counters, cpuSeconds, once ? 1 : 2)}\n`);
  const [first] = failed;
  if (first !== undefined) {
    process.stdout.write(`\n${failed.length} seeds failed: ${failed.join(', ')}\n\n${await explain(first, options)}\n`);
    return ExitCode.failed;
  }
  mustHaveDrawn(runOptions(seed, options), [...dimensions]);
  const isComplete =
    seed >= FIRST_WORLD_SEED &&
    options.set === null &&
    options.sick === 'none' &&
    load === 'all' &&
    drill === 'some' &&
    options.store === 'some' &&
    options.combine === 'some' &&
    options.coordination !== 'none' &&
    seeds >= SEEDS_FOR_ALL;
  const untried = findUntried(counters, isComplete);
  if (untried.length === 0) return ExitCode.passed;
  process.stdout.write(
    `\nnever happened: ${untried.join(', ')}\n` +
      'Every seed passed, but none tested these events. Run more seeds, because some events occur only once in several hundred.\n',
  );
  return ExitCode.untried;
}

/**
 * Checks that every dimension of `--set` was drawn.
 * @throws KeyvalError KV_USAGE if `--set` names a dimension that is not among `dimensions`
 */
function mustHaveDrawn({ set = {} }: RunOptions, dimensions: string[]): void {
  const unused = Object.keys(set).find((name) => !dimensions.includes(name));
  if (unused !== undefined)
    throw usage(`--set ${unused} had no effect; the dimensions of these seeds are ${dimensions.sort().join(', ')}`);
}

/** Runs a failing seed again, minimizes it, and returns its report with the command that replays it. */
async function explain(seed: number, options: Options): Promise<string> {
  const { once, noShrink } = options;
  const run = runOptions(seed, options);
  const failing = await runSeed({ ...run, trace: true }, !once);
  if (failing.breach === null) return `seed ${seed} passes when it is run alone`;
  const again = replayCommand(seed, options);
  if (noShrink || run.sick !== undefined || failing.breach.rule === 'not deterministic')
    return formatFailure(failing, again);
  const runsMax = Math.max(SHRINK_RUNS_MIN, Math.floor(SHRINK_SECONDS_MAX / failing.untilSeconds));
  const { result, untilSeconds } = await shrink(failing, run, Math.min(runsMax, SHRINK_RUNS_MAX));
  const only = faultsAsText(result.faults, failing.faults);
  return formatFailure(result, `${again} --until ${untilSeconds} --only '${only}'`);
}

async function replay(options: Options, seed: number): Promise<number> {
  const { until, only, history } = options;
  const run = runOptions(seed, options);
  const result = await runScenario({
    ...run,
    trace: true,
    ...(until === null ? {} : { untilSeconds: until }),
    ...(only === null ? {} : { faults: faultsOfText(only, plannedFaults(run)) }),
  });
  const trace = options.brief ? result.trace.filter((line) => !OPERATION_LINE.test(line)) : result.trace;
  process.stdout.write(`${[...trace, ...result.figures, ...formatWorld(result)].join('\n')}\n`);
  if (history !== null) writeHistory(history, result);
  const verdict = result.breach === null ? 'passes' : `breaks '${result.breach.rule}': ${result.breach.text}`;
  process.stdout.write(`\nseed ${seed} ${verdict}\nhash ${result.hash}, ${result.counters.events} events\n`);
  if (result.breach === null) mustHaveDrawn(run, Object.keys(result.drawn));
  return result.breach === null ? ExitCode.passed : ExitCode.failed;
}

/**
 * Writes the run's recorded client operations to `path`. A long run has several histories, which go to `path`, `path.2`
 * and so on.
 */
function writeHistory(path: string, { histories }: RunResult): void {
  histories.forEach((lines, index) => {
    writeFileSync(index === 0 ? path : `${path}.${index + 1}`, `${lines.join('\n')}\n`);
  });
}

await runTool<Options>(
  {
    name: 'simulate',
    about:
      'Simulates clusters under random faults, deterministically from a seed, and checks the results that clients received.',
    options: OPTIONS,
    notes: `Examples:
  --seeds 1000                                   a thousand clusters
  --seeds 1 --seconds 86400 --nodes 7 --once     seven nodes for one simulated day
  --seeds 400 --load locks                       about a million grants
  --seeds 200 --store all                        stores of both kinds and modes fail, and all nodes are killed
  --seeds 50 --combine memory,stops              full clusters and orderly stops, alone and together
  --seeds 100 --coordination all                 transactions, watches and ephemeral keys in every kind of run
  --seeds 1 --drill size --once                  a hundred members start, grow, lose some and heal
  --seeds 300 --sick all --once                  slow nodes, lossy links and hung disks
  --seeds 300 --sick apps --once                 schedules and items whose callbacks throw, hang or crash
  --replay 1 --sick delay --size 500 --brief     the nodes' log and the latencies while one node is 500 ms late
  --replay 17 --only 3,7                         seed 17 with two of its faults, with the full trace
  campaign --minutes 60                          new seeds for an hour, with a report of what they covered
  gossip --help                                  the options of the gossip simulator

Exit codes: 0 every seed passed; 1 a seed violated an invariant; 2 invalid options; 3 a required event never occurred.`,
  },
  (options) => (options.replay === null ? runRange(options) : replay(options, options.replay)),
);
