/**
 * `npm run mutants`: mutation testing. Injects known bugs into a copy of the source, one at a time, and checks that a
 * simulation detects each of them.
 *
 * Exit codes: 0 if all mutants were detected; 1 if one survived; 2 for invalid options, a patch that no longer applies,
 * or a seed that fails on the unmodified source.
 */
import { decimal, flag, integer, runTool, text, usage } from '../options.ts';
import { selectShard, shardOption } from '../shard.ts';
import { Baseline, type Hunted, hunt } from './hunt.ts';
import { type Mutant, readMutants, SIMULATIONS, unfit } from './mutant.ts';
import { Scratch } from './scratch.ts';
import { chooseSlice, huntSlice, isQuick, readSourceHash, SLICE_LIMIT_MS } from './slice.ts';

/** The maximum width of the table column that says what detected a mutant. */
const DETECTOR_WIDTH_MAX = 70;

interface Options {
  readonly seeds: number | null;
  readonly seconds: number | null;
  readonly jobs: number;
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

function choose(mutants: readonly Mutant[], only: string | null): readonly Mutant[] {
  const chosen = mutants.filter(
    ({ breaks, rule, detector }) => only === null || breaks.includes(only) || rule === only || detector === only,
  );
  if (chosen.length === 0) throw usage(`--only: no mutant or rule matches '${only}'`);
  return chosen;
}

function mustFit(mutants: readonly Mutant[]): void {
  const reasons = unfit(mutants);
  if (reasons.length > 0) throw usage(reasons.join('\n  '));
}

/** Tests the chosen mutants, and returns true if all were detected. */
async function huntAll(chosen: readonly Mutant[], options: Options): Promise<boolean> {
  using copy = new Scratch();
  const limits = { seedsMax: options.seeds ?? undefined, seconds: options.seconds ?? undefined };
  const baseline = new Baseline(copy, limits);
  for (const detector of new Set(chosen.map((mutant) => mutant.detector))) await baseline.mustPass(detector);
  print('| mutant | rule | detected by | seeds | seconds |');
  print('|---|---|---|--:|--:|');
  const queue = [...chosen];
  let survivors = 0;
  const worker = async (): Promise<void> => {
    using scratch = new Scratch();
    for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
      const hunted = await hunt(scratch, baseline, next, limits);
      if (hunted.detectedBy === null) survivors += 1;
      print(row(hunted));
    }
  };
  await Promise.all(Array.from({ length: Math.min(options.jobs, chosen.length) }, worker));
  print(`\n${chosen.length - survivors} of ${chosen.length} mutants detected`);
  return survivors === 0;
}

function runSlice(mutants: readonly Mutant[], { jobs, seeds, seconds }: Options): Promise<boolean> {
  if ((seeds ?? seconds) !== null) throw usage('--slice uses the limits in the patches; omit --seeds and --seconds');
  const sourceHash = readSourceHash();
  const slice = chooseSlice(mutants, sourceHash);
  print(`Testing ${slice.length} of ${mutants.length} mutants for the source tree ${sourceHash}.`);
  // The limit includes the start of this process.
  const signal = AbortSignal.timeout(Math.max(0, SLICE_LIMIT_MS - Math.ceil(performance.now())));
  return huntSlice(slice, { jobs, signal, print });
}

function row({ mutant, detectedBy, seeds, seconds }: Hunted): string {
  const what = detectedBy?.replace(/^(?:Violation|AssertionError): /, '').replaceAll('|', '/');
  const short = what === undefined ? '**nothing**' : what.slice(0, DETECTOR_WIDTH_MAX);
  return `| ${mutant.breaks} | ${mutant.rule} | ${short} | ${seeds} | ${seconds.toFixed(1)} |`;
}

await runTool(
  {
    name: 'mutants',
    about:
      'Runs mutation tests: injects known bugs into a copy of the source, one at a time, and checks that each is detected.',
    notes: 'For example: npm run mutants -- --only R5',
    options: {
      only: text(
        `run only the mutants that match this rule, part of a name, or simulation (${SIMULATIONS.join(', ')})`,
        null,
      ),
      seeds: integer('maximum number of seeds per mutant, overriding the limit in its patch', null),
      seconds: decimal(
        'simulated seconds per seed, instead of 30 (simulate), 60 (campaign, coordination), 16 (sick, apps) or 20 (raft)',
        null,
      ),
      jobs: integer('number of mutants to test concurrently', 1),
      shard: shardOption,
      slice: flag('test the mutants that the git hash of src/ selects, for at most two minutes'),
      fit: flag('only check that the patches still apply to the source'),
    },
  },
  async ({ only, shard, slice, fit, ...options }) => {
    const chosen = selectShard(choose(readMutants(), only), shard, (mutant) => (isQuick(mutant) ? 1 : 20));
    mustFit(chosen);
    if (fit) print(`all ${chosen.length} mutants apply to the source`);
    return fit || (await (slice ? runSlice : huntAll)(chosen, options)) ? 0 : 1;
  },
);
