/**
 * Distributes simulation seeds over child processes. Each process takes the next seed when it has finished the previous
 * one.
 */
import { Counters, type CountersData } from '../../src/testing/world/counters.ts';
import { Child } from '../child.ts';
import type { ByFile } from './campaign/coverage.ts';
import type { RunOptions } from './scenario/scenario.ts';
import type { Choices } from './worlds/draws.ts';

/**
 * The Node.js options of the child processes. A larger young generation saves time, because most objects of a
 * simulation die within a few events.
 */
const NODE_OPTIONS = ['--min-semi-space-size=64', '--max-semi-space-size=64'];

export interface SeedRequest {
  readonly run: RunOptions;
  readonly twice: boolean;
}

export interface SeedReply {
  /** One line that describes the invariant that the seed's run violated, or null if the run passed. */
  readonly failure: string | null;
  readonly cpuSeconds: number;
  readonly counters: CountersData;
  readonly figures: readonly string[];
  readonly drawn: Choices;
  /** With coverage, the statements that no earlier seed of the same process had reached. */
  readonly reached: ByFile;
}

/** Runs one seed per request on `jobs` child processes. A seed that crashes its process counts as failed. */
export async function runSeeds(
  requests: Iterator<SeedRequest>,
  { jobs, hasCoverage = false }: { readonly jobs: number; readonly hasCoverage?: boolean },
  onReply: (seed: number, reply: SeedReply) => void,
): Promise<void> {
  const options = { args: hasCoverage ? ['--coverage'] : [], execArgv: NODE_OPTIONS };
  const work = async (): Promise<void> => {
    for (let next = requests.next(); !next.done;) {
      await using child = new Child(new URL('./seed.ts', import.meta.url), options);
      for (let isAlive = true; isAlive && !next.done; next = requests.next()) {
        const reply = await child.ask<SeedReply>(next.value).catch((error: Error) => {
          isAlive = false;
          const failure = `crash: ${error.message}`;
          return { failure, cpuSeconds: 0, counters: new Counters(), figures: [], drawn: {}, reached: {} };
        });
        onReply(next.value.run.seed, reply);
      }
    }
  };
  await Promise.all(Array.from({ length: jobs }, work));
}
