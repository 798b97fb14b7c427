/** `npm run simulate -- campaign`: runs new seeds for a given time, and adds their results to those of earlier runs. */
import { availableParallelism } from 'node:os';
import { counted } from '../../../src/base/counted.ts';
import { decimal, flag, integer, runTool, text } from '../../options.ts';
import { runSeeds, type SeedRequest } from '../jobs.ts';
import { DEFAULT_MIX, runOptions } from '../seed-mix.ts';
import { FIRST_WORLD_SEED } from '../worlds/draws.ts';
import { statementLines } from './coverage.ts';
import { formatTally } from './report.ts';
import { addResult, newTally, readTally, saveTally, sourceHash, type Tally } from './tally.ts';

const FILES_LISTED = 20;
/** One of this many seeds runs twice, to check that it is deterministic. */
const SEEDS_PER_REPEAT = 50;
const SEEDS_PER_PROGRESS_LINE = 100;

const OPTIONS = {
  minutes: decimal('start no further seed after this time; 0 only prints the report', 10, 100_000, 0),
  seeds: integer('stop earlier, when the campaign has this many seeds in total', null),
  seed: integer('discard the saved results, and start at this seed', null, FIRST_WORLD_SEED),
  file: text('the file that saves the results', '.cache/campaign.json'),
  jobs: integer('number of processes', availableParallelism()),
  allLines: flag(`list the unreached lines of all files instead of the ${FILES_LISTED} with the most`),
};

type Options = { readonly [Name in keyof typeof OPTIONS]: ReturnType<(typeof OPTIONS)[Name]['read']> };

function openTally({ file, seed }: Options): Tally {
  const source = sourceHash();
  const saved = readTally(file);
  // The clock provides seeds that no earlier campaign has used.
  if (seed !== null || saved === null) return newTally(source, seed ?? Date.now());
  if (saved.source === source) return saved;
  const failed = Object.keys(saved.failures).map(Number);
  print(`The code has changed, so the count restarts. Any seeds that failed run first.`);
  return newTally(source, saved.nextSeed, [...failed, ...saved.pending]);
}

function* requestsOf(tally: Tally, { minutes, seeds }: Options): Generator<SeedRequest> {
  const untilMs = performance.now() + minutes * 60_000;
  const resumed = [...tally.pending];
  for (let count = tally.seeds; (seeds === null || count < seeds) && performance.now() < untilMs; count += 1) {
    const seed = resumed.shift() ?? tally.nextSeed++;
    if (!tally.pending.includes(seed)) tally.pending.push(seed);
    yield { run: runOptions(seed, DEFAULT_MIX), twice: seed % SEEDS_PER_REPEAT === 0 };
  }
}

async function campaign(options: Options): Promise<number> {
  const { file, jobs, allLines } = options;
  const tally = openTally(options);
  const lines = statementLines();
  print(`The campaign in ${file} has ${counted(tally.seeds, 'seed')}, and its next new seed is ${tally.nextSeed}.`);
  await runSeeds(requestsOf(tally, options), { jobs, hasCoverage: true }, (seed, reply) => {
    addResult(tally, seed, reply);
    saveTally(file, tally);
    if (reply.failure !== null) print(`seed ${seed}: ${reply.failure}`);
    if (tally.seeds % SEEDS_PER_PROGRESS_LINE === 0) print(`${tally.seeds} seeds have run.`);
  });
  print(`\n${formatTally(tally, lines, allLines ? Number.POSITIVE_INFINITY : FILES_LISTED)}`);
  if (tally.seeds === 0) {
    print('No seed has run on this code; raise --minutes.');
    return 3;
  }
  return Object.keys(tally.failures).length === 0 ? 0 : 1;
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

await runTool<Options>(
  {
    name: 'simulate -- campaign',
    about: 'Runs new seeds, each of which draws its entire configuration, and reports what they have covered.',
    options: OPTIONS,
    notes: `You can interrupt a campaign at any time. The same command continues it, unless the code has changed.

Exit codes: 0 every seed of the campaign passed; 1 a seed failed; 2 invalid options; 3 no seed has run.`,
  },
  campaign,
);
