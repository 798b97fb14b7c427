/** The child process of `npm run incidents`. It plays the stories that the parent sends on the checkout in its argument. */
import { answerQuestions } from '../child.ts';
import { play, type Take } from './story/play.ts';
import { loadSource } from './story/source.ts';
import type { PlayerReply } from './subject.ts';

const source = await loadSource(process.argv[2] as string);

answerQuestions(async (take: Take): Promise<PlayerReply> => {
  // Stack traces are expensive, and most errors in a story are expected.
  Error.stackTraceLimit = take.detail === undefined ? 0 : 10;
  const outcome = await play(source, take);
  const { user, system } = process.cpuUsage();
  return { outcome, cpuSeconds: (user + system) / 1e6 };
});
