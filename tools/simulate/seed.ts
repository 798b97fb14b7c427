/** The child process of `npm run simulate`. It runs the seeds that the parent sends and returns their results. */

import { answerQuestions } from '../child.ts';
import type { SeedAnswer, SeedQuestion } from './jobs.ts';
import { runSeed } from './scenario/campaign.ts';

Error.stackTraceLimit = 0; // most errors are foreseen; a seed that fails is run again, with its whole trace

answerQuestions(async ({ run, twice }: SeedQuestion): Promise<SeedAnswer> => {
  const before = process.cpuUsage();
  const { breach, counters, figures } = await runSeed(run, twice);
  const { user, system } = process.cpuUsage(before);
  return { rule: breach?.rule ?? null, cpuSeconds: (user + system) / 1e6, counters, figures };
});
