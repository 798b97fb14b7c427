/** Finds and describes the failed, overdue and paused schedules for `keyval status`. */
import { counted } from '../../base/counted.ts';
import { printable } from '../../base/printable.ts';
import type { ScheduleInfo } from '../../client/admin/schedule-info.ts';
import { type ScheduleSummary, summarizeSchedules } from '../../client/admin/schedule-summary.ts';
import { SCHEDULES_LISTED_MAX } from '../../client/admin/schedules.ts';
import type { Client } from '../../client/client.ts';
import { formatKey } from '../../client/input/key-in-errors.ts';
import { KeyvalError } from '../../errors.ts';
import { withTimeout } from '../../waiting.ts';
import { shortened } from '../shared/table.ts';
import { exactTimeText } from '../shared/time.ts';

const WAIT_MS = 2000;
/**
 * The timeout for listing the schedules while partitions reject writes. Such partitions may still serve reads, for
 * example on a full node.
 */
const OUTAGE_WAIT_MS = 500;
const NAMED_MAX = 5;

export type ScheduleCheck = ScheduleSummary<ScheduleInfo> | { readonly error: Pick<KeyvalError, 'code' | 'message'> };

/** Lists the schedules in a bounded time. A failure becomes the result, so that the rest of the status is shown. */
export async function checkSchedules<V>(
  client: Client<V>,
  acceptsWrites: boolean,
  timeoutMs: number = WAIT_MS,
): Promise<ScheduleCheck> {
  const ms = acceptsWrites ? timeoutMs : Math.min(timeoutMs, OUTAGE_WAIT_MS);
  const message = `listing them took more than ${ms} ms${acceptsWrites ? ' (--timeout)' : ''}`;
  const timeoutError = (): KeyvalError => new KeyvalError('KV_DEADLINE', message);
  const stop = new AbortController();
  try {
    const listing = client.admin({ signal: stop.signal }).schedules({ limit: SCHEDULES_LISTED_MAX });
    const list = await withTimeout(listing, { timers: client.dispatcher.ports.timers, ms, timeoutError });
    return summarizeSchedules(list, (schedule) => schedule);
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
    return { error: { code: error.code, message: error.message } };
  } finally {
    stop.abort();
  }
}

/** Formats the result of the check. The text is empty if all schedules were checked and none needs attention. */
export function schedulesText(check: ScheduleCheck): string {
  if ('error' in check)
    return check.error.code === 'KV_FORBIDDEN'
      ? 'the schedules were not checked: this user may not read all of them\nlist yours with keyval schedules --prefix PREFIX'
      : `the schedules were not checked: ${printable(check.error.message)}; run keyval schedules`;
  return [
    ...linesOf(
      check.failed,
      failureText,
      'read the errors with keyval schedules --history NAME\nrepeat an occurrence with keyval schedules --run NAME --occurrence TIME',
    ),
    ...linesOf(
      check.overdue,
      ({ last, manual }) =>
        `is overdue: ${[last?.result, manual?.result].includes('running') ? 'its previous run has not ended' : 'no process has started its run'}`,
      'check the application, or delete a retired schedule with keyval schedules --remove NAME',
    ),
    ...linesOf(
      check.paused,
      ({ pausedAtMs }) => `has been paused since ${exactTimeText(pausedAtMs as number)}`,
      'end a pause with keyval schedules --resume NAME',
    ),
    ...(check.truncated
      ? [`the check ended after ${counted(check.total, 'schedule')}; run keyval schedules --prefix PREFIX for the rest`]
      : []),
  ].join('\n');
}

function linesOf(schedules: readonly ScheduleInfo[], describe: (one: ScheduleInfo) => string, fix: string): string[] {
  const lines = schedules.slice(0, NAMED_MAX).map((one) => `the schedule ${formatKey(one.name)} ${describe(one)}`);
  if (schedules.length > NAMED_MAX) lines.push(`and ${schedules.length - NAMED_MAX} more; see keyval schedules`);
  return lines.length === 0 ? [] : [...lines, fix];
}

function failureText({ last }: ScheduleInfo): string {
  if (last?.result !== 'failed') return 'has failed, and is running again';
  return `has failed for the occurrence ${exactTimeText(last.scheduledAtMs)}: ${printable(shortened(last.error ?? 'no error was recorded'))}`;
}
