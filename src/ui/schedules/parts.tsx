/** The components that the table of schedules and the details of one share. */
import type { VNode } from 'preact';
import type { ScheduleJson } from '../../documents/schedule-json.ts';
import { Badge } from '../shared/page.tsx';

const TONES = { requested: 'info', running: 'info', succeeded: 'ok', failed: 'danger' } as const;

export function isPaused({ pausedAtMs }: ScheduleJson<'schedule'>): boolean {
  return typeof pausedAtMs === 'number';
}

export function hasPendingRun({ manual }: ScheduleJson<'schedule'>): boolean {
  return manual?.result === 'requested' || manual?.result === 'running';
}

export function Result({ result }: { readonly result: ScheduleJson<'manualResult'> }): VNode {
  return <Badge tone={TONES[result]}>{result}</Badge>;
}

export function State({ schedule }: { readonly schedule: ScheduleJson<'schedule'> }): VNode {
  const { failed, overdue } = schedule;
  return (
    <span class="actions">
      {failed && <Badge tone="danger">failed</Badge>}
      {overdue && <Badge tone="warning">overdue</Badge>}
      {isPaused(schedule) && <Badge tone="warning">paused</Badge>}
      {!failed && !overdue && !isPaused(schedule) && <Badge>active</Badge>}
      {hasPendingRun(schedule) && <Badge tone="info">manual run</Badge>}
    </span>
  );
}
