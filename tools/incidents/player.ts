/** The child process of `npm run incidents`. It plays the stories that the parent sends on the checkout in its argument. */
import { answerQuestions } from '../child.ts';
import { FAMILIES, type Family } from './family.ts';
import type { Take } from './story/play.ts';
import type { PlayerReply } from './subject.ts';

const [root, name] = process.argv.slice(2);
const play = await (FAMILIES.find((family) => family.name === name) as Family).load(root as string);

answerQuestions(async (take: Take): Promise<PlayerReply> => {
  // Stack traces are expensive, and most errors in a story are expected.
  Error.stackTraceLimit = take.detail === undefined ? 0 : 10;
  const outcome = await play(take);
  const { user, system } = process.cpuUsage();
  return { outcome, cpuSeconds: (user + system) / 1e6 };
});
