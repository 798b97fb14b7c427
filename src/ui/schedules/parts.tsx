/** The components and the hook that the views of schedules share. */
import type { VNode } from 'preact';
import type { ScheduleJson } from '../../documents/schedule-json.ts';
import { Badge } from '../shared/page.tsx';
import { type Polled, usePoll } from '../shared/poll.ts';
import { withQuery } from '../shared/query.ts';
import { useSession } from '../shared/session.ts';
import { hasFailedManually, isFailing } from './schedule-list.ts';

const TONES = { requested: 'info', running: 'info', succeeded: 'ok', failed: 'danger' } as const;

/** The most schedules that a node lists. A lower limit could leave out a failing one. */
const LIMIT = 10_000;

/** A listing reads two keys for each schedule, so a long one is repeated less often. */
function intervalOf({ schedules }: ScheduleJson<'Schedules'>): number {
  return Math.max(5000, 20 * schedules.length);
}

/** Polls the schedules with `prefix`. The empty prefix selects all that the user may read. */
export function useSchedules(prefix: string): Polled<ScheduleJson<'Schedules'>> {
  const { api } = useSession();
  const path = withQuery('schedules', { prefix: prefix || undefined, limit: LIMIT });
  return usePoll(path, intervalOf, (signal) => api.json(path, { signal }));
}

export function isPaused({ pausedAtMs }: ScheduleJson<'schedule'>): boolean {
  return typeof pausedAtMs === 'number';
}

export function hasPendingRun({ manual }: ScheduleJson<'schedule'>): boolean {
  return manual?.result === 'requested' || manual?.result === 'running';
}

/** An occurrence that never started is stored as a failed attempt with the number 0. */
export function Result({ result, attempt }: { result: ScheduleJson<'manualResult'>; attempt: number }): VNode {
  return result === 'failed' && attempt === 0 ? <Badge>skipped</Badge> : <Badge tone={TONES[result]}>{result}</Badge>;
}

export function State({ schedule }: { readonly schedule: ScheduleJson<'schedule'> }): VNode {
  const { failed, overdue, manual } = schedule;
  return (
    <span class="actions">
      {failed && <Badge tone="danger">failed</Badge>}
      {overdue && <Badge tone="warning">overdue</Badge>}
      {isPaused(schedule) && <Badge tone="warning">paused</Badge>}
      {!isFailing(schedule) && !overdue && !isPaused(schedule) && <Badge>active</Badge>}
      {hasPendingRun(schedule) && <Badge tone="info">manual run</Badge>}
      {manual?.result === 'failed' && (
        <Badge tone={hasFailedManually(schedule) ? 'danger' : 'neutral'}>manual run failed</Badge>
      )}
    </span>
  );
}
