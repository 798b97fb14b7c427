/** The child process of `npm run incidents`. It plays the stories that the parent sends on the checkout in its argument. */
import { answerQuestions } from '../child.ts';
import { FAMILIES, type Family, type Outcome } from './family.ts';
import type { Take } from './story/play.ts';
import type { PlayerReply } from './subject.ts';

/** A story never waits in real time, so it has stalled if its process is idle for this long. */
const STALL_MS = 5000;

const [root, name] = process.argv.slice(2);
const play = await (FAMILIES.find((family) => family.name === name) as Family).load(root as string);

/** Plays a story. If one of its calls never returns, the story does not end normally. */
async function playUnlessStalled(take: Take): Promise<Outcome> {
  const stalled = Promise.withResolvers<Outcome>();
  let previous = performance.eventLoopUtilization();
  const check = setInterval(() => {
    if (performance.eventLoopUtilization(previous).idle > 0.99 * STALL_MS)
      stalled.resolve({ harm: {}, problems: [{ rule: 'stalled', text: 'a call never returned' }] });
    previous = performance.eventLoopUtilization();
  }, STALL_MS);
  return await Promise.race([play(take), stalled.promise]).finally(() => clearInterval(check));
}

answerQuestions(async (take: Take): Promise<PlayerReply> => {
  // Stack traces are expensive, and most errors in a story are expected.
  Error.stackTraceLimit = take.detail === undefined ? 0 : 10;
  const outcome = await playUnlessStalled(take);
  const { user, system } = process.cpuUsage();
  return { outcome, cpuSeconds: (user + system) / 1e6 };
});
