/**
 * Lists the schedules for `/metrics`. Their keys are in all partitions, so the commander reads them through its
 * internal client, once for the cluster. Only a scrape starts a listing, and a slow listing serves the next scrape.
 */
import { summarizeSchedules } from '../../client/admin/schedule-summary.ts';
import { listSchedules, SCHEDULES_LISTED_MAX } from '../../client/admin/schedules.ts';
import { KeyvalError } from '../../errors.ts';
import type { ScheduleNames } from '../../node/admin/metrics-text.ts';
import type { Node } from '../../node/node.ts';
import { LISTING_FLAG, OmitFlag } from '../../protocol/client-codec.ts';
import { withTimeout } from '../../waiting.ts';
import type { Call } from '../call.ts';
import { readOutline } from '../entries.ts';

/** How long a scrape waits for the listing that it has started. */
const WAIT_MS = 250;
/** A result is reused for this multiple of the time that its listing took, within the limits below. */
const REUSE_FACTOR = 20;
const REUSE_MS_MIN = 5000;
const REUSE_MS_MAX = 60_000;
/** The maximum age of a listing's result. After that, the state of the schedules counts as unknown. */
const AGE_MS_MAX = 300_000;

/**
 * A node's latest listing, and when the next one is due. Times are monotonic. `dueAtMs` is infinite while a listing is
 * in flight.
 */
interface ScheduleSurvey {
  found: ScheduleNames | null;
  foundAtMs: number;
  dueAtMs: number;
}

const surveys: WeakMap<Node, ScheduleSurvey> = new WeakMap();

/**
 * Returns the latest listing of the schedules, and first starts a new one if that is due. Returns null if this node is
 * not the commander, if its last listing failed, or if it has no recent one.
 */
export async function recentSchedules(call: Call): Promise<ScheduleNames | null> {
  const { node } = call;
  const { clock, timers } = node.context.ports;
  if (!node.context.control.isCommander) {
    surveys.delete(node);
    return null;
  }
  const survey = surveys.get(node) ?? { found: null, foundAtMs: 0, dueAtMs: -Infinity };
  surveys.set(node, survey);
  if (clock.monotonicMs() >= survey.dueAtMs) await withTimeout(refresh(survey, call), { timers, ms: WAIT_MS });
  return clock.monotonicMs() - survey.foundAtMs <= AGE_MS_MAX ? survey.found : null;
}

async function refresh(survey: ScheduleSurvey, call: Call): Promise<void> {
  const { ports, log } = call.node.context;
  const startedAtMs = ports.clock.monotonicMs();
  survey.dueAtMs = Infinity;
  survey.found = await listNames(call).catch((error: Error) => {
    if (!(error instanceof KeyvalError)) log.write('error', 'HTTP request failed', { stack: `${error.stack}` });
    return null;
  });
  survey.foundAtMs = ports.clock.monotonicMs();
  const reuseMs = survey.found === null ? 0 : REUSE_FACTOR * (survey.foundAtMs - startedAtMs);
  survey.dueAtMs = survey.foundAtMs + Math.min(Math.max(reuseMs, REUSE_MS_MIN), REUSE_MS_MAX);
}

async function listNames(call: Call): Promise<ScheduleNames> {
  const { clients } = call;
  // A large value is not the state of a schedule, and must not take the node's memory.
  const read = async (key: string): Promise<string | null> => {
    const found = await readOutline(call, Buffer.from(key), OmitFlag.large | LISTING_FLAG);
    return found?.value ? Buffer.from(found.value).toString() : null;
  };
  await clients.awaitRouting(clients.keys);
  const list = await listSchedules(clients.keys.text, { limit: SCHEDULES_LISTED_MAX }, undefined, read);
  return summarizeSchedules(list, ({ name }) => name);
}
