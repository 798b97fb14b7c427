/** The checks of the idempotent chaos scenario reject each kind of wrong history. */
import test from 'ava';
import { judge, type WorkEvent } from '../../../tools/chaos/idempotent/judge.ts';

/** Judges one ID. Each attempt lists its events, and has its position as its token. */
function problemsOf(attempts: readonly string[], results: readonly (string | null)[]): string {
  const events = attempts.flatMap((types, at) =>
    types.split(' ').map((type) => ({ id: 'a', token: `${at}`, type }) as WorkEvent),
  );
  const { failures } = judge({ events, results: new Map([['a', results]]) });
  return failures.join('\n');
}

test('the judge accepts repeats after a throw, a kill and a lost lock', (t) => {
  t.is(problemsOf(['first threw failed', 'retry', 'retry lost failed', 'retry succeeded'], ['3', '3']), '');
});

test('the judge rejects an unexplained or unannounced repeat, a wrong or missing result, and a run without faults', (t) => {
  t.regex(problemsOf(['first succeeded lost', 'retry succeeded'], ['1']), /0 was repeated/);
  t.regex(problemsOf(['first failed', 'retry succeeded'], ['1']), /0 was repeated/);
  t.regex(problemsOf(['first threw failed', 'first succeeded'], ['1']), /lacks isRetry/);
  t.regex(problemsOf(['first', 'retry succeeded'], ['1', '0']), /returned 0/);
  t.regex(problemsOf(['first succeeded'], [null]), /returned null/);
  t.regex(problemsOf(['first threw failed'], ['0']), /no attempt has returned/);
  t.regex(problemsOf(['first succeeded'], ['0']), /nothing was checked for 'a repeat follows a kill'/);
});
