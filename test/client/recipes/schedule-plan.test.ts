/** The decisions of a schedule in seeded random histories. Each step stands for one hold of the lock. */
import assert from 'node:assert/strict';
import test from 'ava';
import { type Caller, failed, observe, plan, postponeRetry } from '../../../src/client/recipes/schedule-plan.ts';
import { parseState, type ScheduleState } from '../../../src/client/recipes/schedule-state.ts';
import { parseTimes } from '../../../src/client/recipes/schedule-times.ts';
import type { TimeZone } from '../../../src/client/recipes/schedule-zone.ts';
import fc from '../../helpers/fast-check.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
type Outcome = 'succeed' | 'throw' | 'crash';
type Settings = { everyMs: number; skewMs: number; atMostOnce: boolean };
type Process = Settings & { caller: Caller; ranMs: number };

class History {
  nowMs = Date.UTC(2026);
  state: ScheduleState | null = null;
  /** The latest run since the state was created. */
  latest = { atMs: 0, attempts: 0, isFinal: false };
  /** The start of the process that created the state. */
  firstStartMs = Infinity;
  readonly specs = new Set<number>();

  spawn(settings: Settings): Process {
    const { everyMs, skewMs, atMostOnce } = settings;
    const [times, startMs] = [parseTimes('test', { everyMs }, 0), this.nowMs + skewMs];
    this.specs.add(everyMs);
    return { ...settings, ranMs: 0, caller: { times, atMostOnce, startMs, seenMs: 0, isPublished: false } };
  }

  deleteState(): void {
    this.state = null;
    this.latest = { atMs: 0, attempts: 0, isFinal: false };
  }

  /** Returns false if the process sleeps. */
  step(process: Process, outcome: Outcome): boolean {
    const nowMs = this.nowMs + process.skewMs;
    process.caller = observe(process.caller, this.state, nowMs);
    const { startMs, seenMs } = process.caller;
    const next = plan(process.caller, this.state, nowMs);
    if (typeof next === 'number') {
      const dueMs = nowMs - (nowMs % process.everyMs);
      const sinceMs = Math.min(startMs, this.specs.size === 1 ? this.firstStartMs : Infinity);
      assert(next > nowMs, 'a busy loop');
      assert(dueMs <= Math.max(sinceMs, seenMs), 'the latest occurrence is lost');
      assert(next <= Math.max(nowMs, seenMs) + process.everyMs, 'it sleeps through an occurrence');
      return false;
    }
    assert(this.latest.atMs <= nowMs + HOUR, 'a process that is hours behind writes');
    if (this.state === null) this.firstStartMs = Math.max(startMs, seenMs);
    this.state = parseState(JSON.stringify(next));
    assert(this.state !== null);
    process.caller = observe(process.caller, next, nowMs);
    const { last } = next;
    if (last?.result !== 'running') return true;
    const atMs = last.scheduledAtMs;
    const attempts = atMs === this.latest.atMs ? this.latest.attempts + 1 : 1;
    assert(atMs >= Math.max(this.latest.atMs, process.ranMs), 'out of order');
    if (attempts > 1) assert(!this.latest.isFinal && !process.atMostOnce && attempts <= 3, 'a repeat');
    else assert(atMs > process.ranMs && atMs === nowMs - (nowMs % process.everyMs), 'not a new, latest occurrence');
    this.latest = { atMs, attempts, isFinal: outcome === 'succeed' || process.atMostOnce };
    process.ranMs = atMs;
    if (outcome === 'succeed') this.state = { ...next, last: { ...last, result: 'succeeded' } };
    else if (outcome === 'throw') this.state = failed({ ...next, last }, '', 0, nowMs);
    else Object.assign(process, this.spawn(process));
    return true;
  }
}

for (const [clocks, skews] of Object.entries({
  'clocks 30 s apart': [-30_000, 0, 30_000],
  'clocks that are hours behind': [0, -3 * HOUR, -23 * HOUR],
  'a clock 50 minutes ahead': [0, 50 * MINUTE],
}))
  for (const intervals of [[5 * MINUTE], [20_000, 7 * MINUTE, HOUR]])
    test(`C46: no occurrence is repeated, reordered or lost with ${clocks} and ${intervals.length > 1 ? 'changing specs' : 'one spec'}`, async (t) => {
      const event = fc.record({
        index: fc.nat(2),
        afterMs: fc.constantFrom(0, 1, 4000, 11_000, MINUTE, 5 * MINUTE, 5 * HOUR),
        fault: fc.nat(19),
        outcome: fc.constantFrom<Outcome>('succeed', 'throw', 'crash'),
        everyMs: fc.constantFrom(...intervals),
        skewMs: fc.constantFrom(...skews),
        atMostOnce: fc.boolean(),
      });
      const property = fc.property(fc.array(event, { maxLength: 100, size: 'max' }), (events) => {
        const [history, processes] = [new History(), [] as Process[]];
        for (const { index, afterMs, fault, outcome, ...settings } of events) {
          history.nowMs += afterMs;
          if (fault === 19) history.deleteState();
          if (fault < 3 || !processes[index]) processes[index] = history.spawn(settings);
          history.step(processes[index], outcome);
        }
        for (let rounds = 0; processes.filter((one) => history.step(one, 'succeed')).length > 0; rounds += 1)
          assert(rounds < 10, 'the processes overwrite each other forever');
      });
      const plugins = [fc.defaultReporter({ includeErrorInReport: true })];
      await t.notThrowsAsync(() => fc.assert(property, { numRuns: 100, noDefaultPlugins: true, plugins }));
    });

test('a clock that is a year behind does not take an outage for a period without runs', (t) => {
  const history = new History();
  const healthy = history.spawn({ everyMs: HOUR, skewMs: 0, atMostOnce: false });
  history.nowMs += HOUR;
  while (history.step(healthy, 'succeed'));
  const [state, disputedAtMs] = [history.state as ScheduleState, history.nowMs - 8760 * HOUR];
  const nowMs = disputedAtMs + 5 * HOUR;
  const next = plan(observe(healthy.caller, state, nowMs), { ...state, disputedAtMs }, nowMs);
  t.deepEqual(next, { ...state, disputedAtMs: nowMs });
});

test('a repeated time that version 0.3.0 has stored as the next occurrence does not stay overdue', (t) => {
  const [sinceMs, nowMs] = [Date.parse('2030-10-27T00:30Z'), Date.parse('2030-10-27T02:30Z')];
  const times = parseTimes('test', { cron: '30 2,14 * * *', timeZone: 'Europe/Berlin' }, sinceMs);
  const caller = { times, atMostOnce: false, startMs: sinceMs, seenMs: sinceMs, isPublished: true };
  const state = { ...(plan(caller, null, sinceMs) as ScheduleState), nextAtMs: sinceMs + HOUR };
  t.like(plan(caller, state, nowMs), { nextAtMs: Date.parse('2030-10-27T13:30Z') });
});

/** Returns a process's times in a zone whose rules put it `hours` behind UTC. */
function timesUnderRules(cron: string, hours: number) {
  const times = parseTimes('test', { cron, timeZone: `Etc/GMT+${hours}` }, 0);
  const zone = times.zone as TimeZone;
  const [toLocal, toInstant] = [zone.toLocal.bind(zone), zone.toInstant.bind(zone)];
  return { ...times, spec: `${cron} Test/Zone`, zone: { name: 'Test/Zone', toLocal, toInstant } as TimeZone };
}

/** Returns the local times of the runs in four days. `pickHours` names the rules of the live processes in each hour. */
function localRuns(cron: string, pickHours: (hour: number) => number[], storesOffset = true): string[] {
  const runs: string[] = [];
  let state: ScheduleState | null = null;
  for (let hour = 0; hour < 96; hour += 1)
    for (const hours of pickHours(hour)) {
      const nowMs = Date.UTC(2027) + hour * HOUR;
      const caller = { times: timesUnderRules(cron, hours), atMostOnce: false, startMs: nowMs, seenMs: 0 };
      const next = plan(observe({ ...caller, isPublished: false }, state, nowMs), state, nowMs);
      if (typeof next === 'number') continue;
      if (next.last?.result === 'running') runs.push(new Date(next.last.scheduledAtMs - hours * HOUR).toISOString());
      const last = next.last && { ...next.last, result: 'succeeded' };
      state = parseState(JSON.stringify({ ...next, last, ...(!storesOffset && { zone: undefined }) }));
    }
  return runs;
}

test('processes with different time zone rules run each local time once, whichever of them are alive', (t) => {
  const alive = fc.array(fc.shuffledSubarray([7, 8], { minLength: 1 }), { minLength: 96, maxLength: 96 });
  fc.assert(
    fc.property(alive, fc.constantFrom('0 2 * * *', '0 2,14 * * *', '0 2,3 * * *', '0 9-12 * * *'), (hours, cron) => {
      const runs = localRuns(cron, (hour) => hours[hour] as number[]);
      assert.deepEqual(runs, [...new Set(runs)].sort());
      // Under the two rules, consecutive hours are the same instant, for which one run counts.
      if (/^0 2(,14)? /.test(cron))
        assert.deepEqual(
          runs,
          localRuns(cron, () => [8]),
        );
    }),
    { numRuns: 40 },
  );
  t.is(localRuns('0 9-12 * * *', () => [8, 7]).length, 16);
});

test('a stored occurrence without an offset is not repeated after a deployment that changes the rules', (t) => {
  for (const [before, after] of [
    [7, 8],
    [8, 7],
  ] as const)
    for (let deployedAt = 24; deployedAt < 48; deployedAt += 1) {
      const runs = localRuns('0 2 * * *', (hour) => [hour < deployedAt ? before : after], false);
      t.deepEqual(
        runs,
        localRuns('0 2 * * *', () => [8]),
      );
    }
});

test('a retry is postponed only as far as the later attempts still fit before the next occurrence', (t) => {
  const policy = { attempts: 4, retryDelaysMs: [100], maxLateMs: Infinity };
  const last = { scheduledAtMs: 0, attempt: 1, result: 'failed', durationMs: 4000, error: 'no' } as const;
  const state = { spec: '', sinceMs: 0, last, atMostOnce: false, retries: 3, retryAtMs: 4100, disputedAtMs: null };
  const retryAt = (nextAtMs: number) => postponeRetry({ ...state, nextAtMs }, 14_000, policy).retryAtMs;
  t.deepEqual([15_000, 20_000, HOUR].map(retryAt), [4100, 4950, 14_000]);
});
