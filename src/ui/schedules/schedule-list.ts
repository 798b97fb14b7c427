/** Decides which run represents a schedule in the list, and which schedules come first. The functions are pure. */
import type { ScheduleJson } from '../../documents/schedule-json.ts';

type Schedule = ScheduleJson<'schedule'>;

/** Returns the manual run if it has ended and is newer than the last occurrence, unless it would hide a failure. */
export function shownRun({ last, manual, failed }: Schedule): Schedule['last' | 'manual'] {
  const hasEnded = manual?.result === 'failed' || manual?.result === 'succeeded';
  const isNewer =
    last === null ||
    (manual && manual.requestedAtMs >= last.scheduledAtMs && manual.scheduledAtMs !== last.scheduledAtMs);
  return hasEnded && isNewer && !failed && (last?.result !== 'failed' || manual.result === 'failed') ? manual : last;
}

/** Returns true if the last manual run has failed, and no occurrence has started since. */
export function hasFailedManually(schedule: Schedule): boolean {
  return schedule.manual?.result === 'failed' && shownRun(schedule) === schedule.manual;
}

export function isFailing(schedule: Schedule): boolean {
  return schedule.failed === true || hasFailedManually(schedule);
}

/** Returns the schedules whose name, spec or error contains `search`: first the failing ones, then the overdue ones. */
export function selectSchedules(schedules: readonly Schedule[], search: string): Schedule[] {
  const wanted = search.trim().toLowerCase();
  const rankOf = (schedule: Schedule): number => (isFailing(schedule) ? 0 : schedule.overdue ? 1 : 2);
  return schedules
    .filter((one) => [one.name, one.spec, shownRun(one)?.error].some((text) => text?.toLowerCase().includes(wanted)))
    .sort((one, other) => rankOf(one) - rankOf(other));
}
