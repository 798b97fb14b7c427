/** One process of a campaign: runs the seeds that it is given. */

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
