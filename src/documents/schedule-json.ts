/** The JSON documents of the routes under `/schedules`. client/admin/schedule-info.ts explains their fields. */
import * as v from 'valibot';
import { count, type DocumentOf, flag, ms, text } from './schema.ts';

const result = v.picklist(['running', 'succeeded', 'failed']);
const manualResult = v.picklist(['requested', 'running', 'succeeded', 'failed']);
const attemptFields = v.object({
  scheduledAtMs: ms,
  attempt: count,
  durationMs: v.nullable(ms),
  error: v.nullable(text),
});
const attempt = v.object({ ...attemptFields.entries, result });
const manual = v.object({ ...attemptFields.entries, result: manualResult, requestedAtMs: ms });
const run = v.object({ ...attempt.entries, startedAtMs: v.nullable(ms), process: v.nullable(text), manual: flag });
const schedule = v.object({
  name: text,
  spec: text,
  last: v.nullable(attempt),
  nextAtMs: v.nullable(ms),
  overdue: flag,
  // These fields are optional in the client's `ScheduleInfo`, which the routes send as it is.
  failed: v.exactOptional(flag),
  pausedAtMs: v.exactOptional(v.nullable(ms)),
  manual: v.exactOptional(v.nullable(manual)),
});

export const SCHEDULE_SCHEMAS = {
  manualResult,
  run,
  schedule,
  Schedules: v.object({ schedules: v.array(schedule), truncated: flag }),
  ScheduleHistory: v.object({ ...schedule.entries, runs: v.array(run) }),
  SchedulePause: v.object({ name: text, paused: flag }),
  ScheduleRequest: v.object({ name: text, manual }),
};

export type ScheduleJson<Name extends keyof typeof SCHEDULE_SCHEMAS> = DocumentOf<(typeof SCHEDULE_SCHEMAS)[Name]>;
