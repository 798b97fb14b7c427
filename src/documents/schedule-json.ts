/** The JSON document of `GET /schedules`. client/admin/schedules.ts explains its fields. */
import type { DocumentOf } from './schema.ts';

export const SCHEDULE_SHAPES = {
  result: ['running', 'succeeded', 'failed'],
  attempt: { scheduledAtMs: 'ms', attempt: 'count', result: 'result', durationMs: 'ms | null', error: 'text | null' },
  schedule: { name: 'text', spec: 'text', last: 'attempt | null', nextAtMs: 'ms | null', overdue: 'flag' },
  Schedules: { schedules: 'schedule[]', truncated: 'flag' },
} as const;

export type SchedulesDocument = DocumentOf<typeof SCHEDULE_SHAPES, 'Schedules'>;
