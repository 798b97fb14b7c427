/** Runs one simulation seed, optionally twice to verify that it is deterministic. */
import { type RunOptions, type RunResult, runScenario } from './scenario.ts';

/** Runs one seed. If `twice` is true, runs it again and reports different hashes as a failure. */
export async function runSeed(options: RunOptions, twice: boolean): Promise<RunResult> {
  const first = await runScenario(options);
  if (!twice || first.breach !== null) return first;
  const second = await runScenario(options);
  if (second.hash === first.hash) return first;
  const text = `two runs of seed ${options.seed} differ: ${first.hash} and ${second.hash} after ${first.counters.events} and ${second.counters.events} events`;
  return { ...first, breach: { rule: 'not deterministic', text, atMs: 0 } };
}
