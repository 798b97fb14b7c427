/** The child process of `npm run simulate`. It runs the seeds that the parent sends and returns their results. */

import { answerQuestions } from '../child.ts';
import type { SeedReply, SeedRequest } from './jobs.ts';
import { runSeed } from './scenario/scenario.ts';

// Skip stack traces. Most errors in a simulation are expected, and a failing seed is run again with stack traces.
Error.stackTraceLimit = 0;

answerQuestions(async ({ run, twice }: SeedRequest): Promise<SeedReply> => {
  const before = process.cpuUsage();
  const { breach, counters, figures } = await runSeed(run, twice);
  const { user, system } = process.cpuUsage(before);
  return { rule: breach?.rule ?? null, cpuSeconds: (user + system) / 1e6, counters, figures };
});
