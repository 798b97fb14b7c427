/** The JSON documents of the routes under `/schedules`. client/admin/schedule-info.ts explains their fields. */
import type { DocumentOf } from './schema.ts';

export const SCHEDULE_SHAPES = {
  result: ['running', 'succeeded', 'failed'],
  manualResult: ['requested', 'running', 'succeeded', 'failed'],
  attemptFields: { scheduledAtMs: 'ms', attempt: 'count', durationMs: 'ms | null', error: 'text | null' },
  attempt: { '...': 'attemptFields', result: 'result' },
  manual: { '...': 'attemptFields', result: 'manualResult', requestedAtMs: 'ms' },
  run: { '...': 'attempt', startedAtMs: 'ms | null', process: 'text | null', manual: 'flag' },
  schedule: {
    name: 'text',
    spec: 'text',
    last: 'attempt | null',
    nextAtMs: 'ms | null',
    overdue: 'flag',
    // These fields are optional in the client's `ScheduleInfo`, which the routes send as it is.
    'failed?': 'flag',
    'pausedAtMs?': 'ms | null',
    'manual?': 'manual | null',
  },
  Schedules: { schedules: 'schedule[]', truncated: 'flag' },
  ScheduleHistory: { '...': 'schedule', runs: 'run[]' },
  SchedulePause: { name: 'text', paused: 'flag' },
  ScheduleRequest: { name: 'text', manual: 'manual' },
} as const;

export type ScheduleJson<Name extends keyof typeof SCHEDULE_SHAPES> = DocumentOf<typeof SCHEDULE_SHAPES, Name>;
