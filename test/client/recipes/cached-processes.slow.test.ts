/** Counts the computations of `cached` in four real processes. */
import test from 'ava';
import { Child } from '../../../tools/child.ts';
import { readyNode } from '../../helpers/node.ts';

test('1,000 concurrent misses in four processes compute once, or once per process if the source fails', async (t) => {
  t.timeout(120_000);
  const { address } = await readyNode(t, { partitions: 4 });
  await using started = new AsyncDisposableStack();
  const children = [1, 2, 3, 4].map(() => started.use(new Child(new URL('support/cached-caller.ts', import.meta.url))));
  for (const [key, expected, pattern] of [
    ['working', 1, /^computed by/],
    ['failing', 4, /^the source is down$/],
  ] as const) {
    const replies = await Promise.all(
      children.map((child) => child.ask<{ outcomes: string[]; attempts: number }>({ address, key, calls: 250 })),
    );
    const outcomes = replies.flatMap((reply) => reply.outcomes);
    const attempts = replies.reduce((sum, reply) => sum + reply.attempts, 0);
    t.log(`${key} source: ${outcomes.length} calls, ${attempts} computed`);
    t.deepEqual([outcomes.length, new Set(outcomes).size, attempts], [1000, 1, expected]);
    t.regex(outcomes[0] as string, pattern);
  }
});
