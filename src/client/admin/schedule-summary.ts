/** Selects the schedules that the metrics and `keyval status` report. */
import type { ScheduleInfo } from './schedule-info.ts';
import type { ScheduleList } from './schedules.ts';

/** @internal The number of schedules, and those that need attention. One can be in several of the lists. */
export interface ScheduleSummary<T> {
  readonly total: number;
  /** True if there are more schedules than one listing covers. */
  readonly truncated: boolean;
  readonly failed: readonly T[];
  readonly overdue: readonly T[];
  readonly paused: readonly T[];
}

/** @internal Returns the result of `pick` for each schedule that needs attention. */
export function summarizeSchedules<T>(
  { schedules, truncated }: ScheduleList,
  pick: (schedule: ScheduleInfo) => T,
): ScheduleSummary<T> {
  return {
    total: schedules.length,
    truncated,
    failed: schedules.filter(({ failed }) => failed).map(pick),
    overdue: schedules.filter(({ overdue }) => overdue).map(pick),
    paused: schedules.filter(({ pausedAtMs }) => typeof pausedAtMs === 'number').map(pick),
  };
}
