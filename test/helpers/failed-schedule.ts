/** Stores a schedule whose last occurrence has failed, so that a test with real nodes need not wait for one. */
import { type ScheduleState, scheduleKeys } from '../../src/client/recipes/schedule-state.ts';
import type { Client } from '../../src/index.ts';

export const FAILED_AT_MS: number = Date.parse('2024-03-01T02:30:00.250Z');
/** The options of a process that runs the schedule. Its next occurrence is months away. */
export const YEARLY: { cron: string; timeZone: string; leaseMs: number } = {
  cron: `30 2 1 ${((new Date().getUTCMonth() + 6) % 12) + 1} *`,
  timeZone: 'UTC',
  leaseMs: 60_000,
};

export async function storeFailedSchedule(kv: Client, name: string, error: string): Promise<void> {
  const state: ScheduleState = {
    spec: `${YEARLY.cron} UTC`,
    sinceMs: Date.now(),
    nextAtMs: Date.now() + 86_400_000,
    last: { scheduledAtMs: FAILED_AT_MS, attempt: 3, result: 'failed', durationMs: 1200, error },
    atMostOnce: false,
    retries: 0,
    retryAtMs: null,
    disputedAtMs: null,
  };
  await kv.put(scheduleKeys(name).state, JSON.stringify(state));
  await kv.put(scheduleKeys(name).index, '');
}
