/**
 * `seeds.ts SIMULATION FIRST COUNT SECONDS`: runs simulation seeds until one fails. Mutation testing runs this file
 * inside the mutated copy of the source. It prints a JSON line before each seed and after a failure.
 */
import type { Mix } from '../simulate/seed-mix.ts';
import type { Attempt } from './attempt.ts';
import type { Simulation } from './mutant.ts';

type Run = (seed: number, seconds: number) => Promise<string | null>;

/** Returns a function that simulates one seed as `npm run simulate` does with the given options. */
async function mixOf(optionsOf: (seconds: number) => Partial<Mix>): Promise<Run> {
  const { runScenario } = await import('../simulate/scenario/scenario.ts');
  const { DEFAULT_MIX, runOptions } = await import('../simulate/seed-mix.ts');
  return async (seed, seconds) =>
    (await runScenario(runOptions(seed, { ...DEFAULT_MIX, ...optionsOf(seconds) }))).breach?.rule ?? null;
}

/** Returns a function that simulates the nth world, with the dimensions that `set` fixes. */
async function worldsWith(set: string): Promise<Run> {
  const { FIRST_WORLD_SEED } = await import('../simulate/worlds/draws.ts');
  const run = await mixOf((seconds) => ({ seconds: seconds || null, set }));
  return (seed, seconds) => run(FIRST_WORLD_SEED + seed, seconds);
}

const simulations: Readonly<Record<Simulation, () => Promise<Run>>> = {
  simulate: async () => {
    const { runScenario } = await import('../simulate/scenario/scenario.ts');
    return async (seed, seconds) => (await runScenario({ seed, seconds })).breach?.rule ?? null;
  },
  campaign: () => mixOf((seconds) => ({ seconds, coordination: 'none' })),
  coordination: () => mixOf((seconds) => ({ seconds, coordination: 'all' })),
  sick: () => mixOf((lasts) => ({ lasts, sick: 'all' })),
  apps: () => mixOf((lasts) => ({ lasts, sick: 'apps' })),
  worlds: () => worldsWith('policies=none,waves=none'),
  policies: () => worldsWith('policies=both,waves=none'),
  waves: () => worldsWith('policies=none,waves=chains,partitions=4,primaries=together'),
  raft: async () => {
    const { runSeed } = await import('../../test/raft/support/world.ts');
    return async (seed, seconds) => {
      try {
        runSeed(seed, seconds * 1000);
        return null;
      } catch (error) {
        return String(error);
      }
    };
  },
};

// Skip stack traces. Most errors in a simulation are expected, and only the first line of a failure is reported.
Error.stackTraceLimit = 0;

const [simulation = '', ...numbers] = process.argv.slice(2);
const [first, count, seconds] = numbers.map(Number) as [number, number, number];

let seed = first;
process.on('unhandledRejection', (error) => {
  report({ seed, detectedBy: `crash: ${error instanceof Error ? error.message : String(error)}` });
  process.exit(0);
});

function report(event: Attempt): void {
  process.stdout.write(`${JSON.stringify(event)}\n`);
}

const run = await simulations[simulation as Simulation]();
for (; seed < first + count; seed += 1) {
  report({ seed, detectedBy: null });
  const detectedBy = await run(seed, seconds);
  if (detectedBy === null) continue;
  report({ seed, detectedBy });
  break;
}
