/** Shows that each check of the recipes scenario can fail, by adding one fault to a correct history. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { ELECTION, LIMITS, type Line, type Report, readJournals } from '../../../tools/chaos/recipes/events.ts';
import { judgeRecipes } from '../../../tools/chaos/recipes/judge.ts';

const THREE = 'recipes/{three}';

const at = (ns: number, report: Report, p = 'a'): Line => ({ p, ns, ...report });

/** Returns the reports that process `a` holds the slots at the given times. */
function hold(name: string, token: number, slots: number[], ...times: number[]): Line[] {
  const id = times[0] as number;
  return times.map((ns) => at(ns, { t: 'held', name, hold: id, token: `${token}`, slots, ns }));
}

function wait(p: string, fromNs: number, untilNs: number, passed: boolean): Line[] {
  return [at(fromNs, { t: 'arrived', wait: fromNs }, p), at(untilNs, { t: 'left', wait: fromNs, passed }, p)];
}

const message = (t: 'published' | 'received', revision: number, value = `m${revision}`): Line =>
  at(50, { t, value, revision: `${revision}` });
const counting = (ns: number, latch: string, id: string): Line => at(ns, { t: 'counting', latch, id });
const fenced = (token: number, count: number): Line =>
  at(20, { t: 'fenced', name: THREE, slot: 0, token: `${token}`, count });
const note = (what: 'bug' | 'error', code: string): Line => ({ t: 'note', what, p: 'lead', ts: 1, code, message: '' });

const CORRECT: readonly Line[] = [
  ...hold(THREE, 9, [0, 1], 10, 20),
  ...hold(THREE, 8, [2], 11, 25),
  ...hold(THREE, 10, [0], 21, 30),
  ...hold('recipes/{five}', 1, [4], 12, 20),
  ...hold(ELECTION, 5, [0], 13, 20),
  fenced(9, 1),
  fenced(10, 2),
  ...['4', '5'].map((token) => at(20, { t: 'observed', token })),
  ...wait('a', 10, 20, true),
  ...wait('b', 11, 20, true),
  ...wait('c', 12, 13, false),
  ...['x', 'y', 'z'].map((id) => counting(10, 'first', id)),
  at(20, { t: 'opened', latch: 'first', by: 'wait' }),
  message('published', 1),
  message('received', 1),
  message('received', 2),
  ...Object.keys(LIMITS).map((name) => at(90, { t: 'drained', name })),
  note('error', 'KV_TIMEOUT'),
];

function failuresOf(lines: readonly Line[], healedNs = 0): string[] {
  return judgeRecipes({ lines, healedNs, killedNs: new Map([['killed', 105]]), survivors: ['a'] }).failures;
}

test('the checker for coordination primitives passes a correct history and fails an empty one', (t) => {
  t.deepEqual(failuresOf(CORRECT), []);
  t.is(failuresOf([]).filter((failure) => failure.startsWith('nothing was checked')).length, 8);
});

const killedWaiter = at(100, { t: 'arrived', wait: 0 }, 'killed');
const opened = at(20, { t: 'opened', latch: 'second', by: 'countDown' });
const FAULTS: Record<string, [Line[], RegExp]> = {
  'too many permits': [hold(THREE, 11, [1], 15, 16), /was held 4 times, at most 3/],
  'two leaders': [hold(ELECTION, 6, [0], 19, 22), /election\} was held 2 times/],
  'two holders of a slot': [hold(THREE, 11, [0], 29, 31), /^slot 0 .* went from/],
  'a token that does not increase': [hold(THREE, 10, [0], 40), /^slot 0 .* went from/],
  'a slot beyond the limit': [hold(THREE, 11, [3], 40), /has no slot 3/],
  'a write by a stale holder': [[fenced(7, 3)], /then write 3 with token 7/],
  'a lost fenced write': [[fenced(11, 2)], /then write 2 with token 11/],
  'an observer that returns to an old leader': [[at(30, { t: 'observed', token: '4' })], /leader 4 after 5/],
  'a barrier that counts a participant that has left': [
    [...wait('a', 100, 120, true), ...wait('b', 101, 102, false), ...wait('c', 103, 120, false)],
    /a passed the barrier/,
  ],
  'a barrier that counts a killed participant': [
    [killedWaiter, ...wait('a', 101, 120, true), ...wait('b', 106, 120, false)],
    /a passed the barrier/,
  ],
  'a latch that counts an ID twice': [[...['x', 'x', 'y'].map((id) => counting(10, 'second', id)), opened], /2 of 3/],
  'a latch that opens too soon': [[...['x', 'y', 'z'].map((id) => counting(21, 'second', id)), opened], /0 of 3/],
  'a lost message': [[message('published', 3), message('received', 4)], /m4 after m2, expected m3/],
  'a message that is delivered twice': [[message('received', 2)], /m2 after m2/],
  'a message that is published twice': [[message('published', 3, 'm2')], /revisions 2 and 3/],
  'data loss': [[at(60, { t: 'gap', reason: 'data-loss' })], /reported data loss/],
  'an internal error': [[note('bug', 'KV_INTERNAL')], /lead failed with KV_INTERNAL/],
  'a missing permission': [[note('error', 'KV_FORBIDDEN')], /lead failed with KV_FORBIDDEN/],
};

for (const [fault, [lines, expected]] of Object.entries(FAULTS)) {
  test(`the checker for coordination primitives fails a history that contains ${fault}`, (t) => {
    t.regex(failuresOf([...CORRECT, ...lines])[0] ?? 'no failure', expected);
  });
}

test('the checker for coordination primitives tolerates a client that is killed at a barrier, and lost pub/sub messages if the subscriber is notified', (t) => {
  const barrier = [killedWaiter, ...wait('a', 101, 120, true), ...wait('b', 104, 120, true)];
  const messages = [message('published', 3), at(60, { t: 'gap', reason: 'lagged' }), message('received', 4)];
  t.deepEqual(failuresOf([...CORRECT, ...barrier, ...messages]), []);
});

test('the checker for coordination primitives fails a run in which a surviving client makes no progress after the last injected fault', (t) => {
  const failures = failuresOf(CORRECT, 60);
  t.is(failures.length, 8);
  for (const failure of failures) t.regex(failure, /^a has not .* since the last fault$/);
});

test('the checker reports a semaphore permit that was never released', (t) => {
  const lines = CORRECT.filter((line) => line.t !== 'drained' || line.name !== THREE);
  t.deepEqual(failuresOf(lines), [`a could not acquire all of ${THREE} at the end`]);
});

test('readJournals skips the incomplete last line in the log of a killed process', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-chaos-test-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'journal'), `${JSON.stringify(opened)}\n{"p":"a`);
  t.deepEqual(readJournals([join(folder, 'journal')]), [opened]);
});
