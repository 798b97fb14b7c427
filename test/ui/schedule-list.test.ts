/** The order, the search and the results of the list of schedules. */
import test from 'ava';
import type { ScheduleJson } from '../../src/documents/schedule-json.ts';
import { isFailing, selectSchedules, shownRun } from '../../src/ui/schedules/schedule-list.ts';

type Schedule = ScheduleJson<'schedule'>;

const runAt = (scheduledAtMs: number, error: string | null = null) =>
  ({
    ...{ scheduledAtMs, requestedAtMs: scheduledAtMs, attempt: 1, durationMs: 1, error },
    result: error === null ? 'succeeded' : 'failed',
  }) as const;

function scheduleOf(name: string, changes: Partial<Schedule> = {}): Schedule {
  return { name, spec: 'every 30 s', last: null, nextAtMs: null, overdue: false, failed: false, ...changes };
}

test('a failed manual run is the result of a schedule until an occurrence follows it', (t) => {
  const manual = runAt(20, 'no bank');
  for (const last of [null, runAt(10)]) {
    t.is(shownRun(scheduleOf('a', { last, manual })), manual);
    t.true(isFailing(scheduleOf('a', { last, manual })));
  }
  t.false(isFailing(scheduleOf('a', { last: runAt(30), manual })));
});

test('a successful manual run does not hide the error of an occurrence', (t) => {
  const last = runAt(10, 'no bank');
  for (const failed of [true, false]) t.is(shownRun(scheduleOf('a', { last, failed, manual: runAt(20) })), last);
});

test('failing and overdue schedules come first, and the search covers names and errors', (t) => {
  const schedules = [
    scheduleOf('a'),
    scheduleOf('Bank'),
    scheduleOf('c', { overdue: true }),
    scheduleOf('d', { failed: true, last: runAt(1, 'no bank') }),
    scheduleOf('e', { manual: runAt(1, 'no file') }),
  ];
  const namesOf = (search: string): string[] => selectSchedules(schedules, search).map(({ name }) => name);
  t.deepEqual(namesOf(''), ['d', 'e', 'c', 'a', 'Bank']);
  t.deepEqual(namesOf(' BANK'), ['d', 'Bank']);
});
