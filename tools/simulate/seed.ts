/** The child process of `npm run simulate`. It runs the seeds that the parent sends and returns their results. */

import { recordCoverage } from './campaign/coverage.ts';
import type { SeedReply, SeedRequest } from './jobs.ts';

const FAILURE_CHARACTERS_MAX = 300;

const newlyReached = process.argv.includes('--coverage') ? recordCoverage() : null;
const { answerQuestions } = await import('../child.ts');
const { runSeed } = await import('./scenario/scenario.ts');

// Skip stack traces. Most errors in a simulation are expected, and a failing seed is run again with stack traces.
Error.stackTraceLimit = 0;

answerQuestions(async ({ run, twice }: SeedRequest): Promise<SeedReply> => {
  const before = process.cpuUsage();
  const { breach, counters, figures, drawn } = await runSeed(run, twice);
  const reached = newlyReached?.() ?? {};
  const { user, system } = process.cpuUsage(before);
  const failure = breach && `${breach.rule}: ${breach.text}`.replaceAll(/\s+/g, ' ').slice(0, FAILURE_CHARACTERS_MAX);
  return { failure, cpuSeconds: (user + system) / 1e6, counters, figures, drawn, reached };
});
