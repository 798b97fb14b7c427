/** Creates a failed schedule without running one. */
import type { Client } from '../../src/client/client.ts';
import { type ScheduleAttempt, scheduleKeys } from '../../src/client/recipes/schedule-state.ts';

/** Writes the two keys that a client of version 0.3.0 leaves after its last attempt. The schedule is not overdue. */
export async function putFailedSchedule(
  kv: Client,
  name: string,
  attempt: Partial<ScheduleAttempt> = {},
): Promise<void> {
  const last = { scheduledAtMs: 1000, attempt: 3, result: 'failed', durationMs: 1, error: 'Error: no', ...attempt };
  const times = { sinceMs: 0, nextAtMs: Date.UTC(3000), retryAtMs: null, disputedAtMs: null };
  const { state, index } = scheduleKeys(name);
  await kv.put(state, JSON.stringify({ spec: 'every 1000 ms', last, atMostOnce: false, retries: 0, ...times }));
  await kv.put(index, '');
}
