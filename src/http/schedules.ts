/**
 * Serves the routes under `/schedules`. A listing with a prefix requires the `read` permission for that entire prefix,
 * and one without lists what the caller may read. The other routes require the permission for each key that they read
 * or write, as the same calls of a client do.
 */
import { isUtf8 } from 'node:buffer';
import { ScheduleOperations } from '../client/admin/schedule-operations.ts';
import {
  type AdminView,
  listSchedules,
  readScheduleWithRuns,
  SCHEDULES_LISTED_MAX,
} from '../client/admin/schedules.ts';
import type { Entry } from '../client/connection/reply-decoders.ts';
import type { Key } from '../client/input/key-buffer.ts';
import { formatKey } from '../client/input/key-in-errors.ts';
import { nameProblem } from '../client/input/recipe-names.ts';
import { scheduleKeys } from '../client/recipes/schedule-state.ts';
import type { ScheduleJson } from '../documents/schedule-json.ts';
import { count, flag, text } from '../documents/schema.ts';
import { KeyvalError, usage } from '../errors.ts';
import { LISTING_FLAG, OmitFlag } from '../protocol/client-codec.ts';
import { auditAction, auditWrite } from './audit.ts';
import { type Call, requireEmptyBody, requirePermission } from './call.ts';
import { readOutline } from './entries.ts';
import { sendError, sendJson } from './responses.ts';
import type { Methods } from './routes.ts';

const parameters = {
  name: { schema: text, required: true, description: 'The full name of the schedule.' },
  scheduledAtMs: {
    schema: count,
    description: 'The Unix time of the failed or missed occurrence to run, in milliseconds; default: the current time.',
  },
  force: {
    schema: flag,
    description: 'Runs the occurrence although no record shows whether it has succeeded.',
  },
};
const named = { right: null, query: ['name'], parameters };
const pausing = { ...named, responses: { 200: 'SchedulePause', 404: 'Error', 409: 'Error' } };

/** The rows of the route table for `/schedules`. Their handlers check the permissions. */
export const scheduleRoutes: Readonly<Record<string, Methods>> = {
  '/schedules': {
    GET: {
      summary: 'The last result and next run of each schedule',
      right: null,
      serve: getSchedules,
      query: ['prefix', 'limit'],
      responses: { 200: 'Schedules' },
    },
  },
  '/schedules/history': {
    GET: {
      ...named,
      summary: 'A schedule with its last 20 runs, newest first',
      serve: getHistory,
      responses: { 200: 'ScheduleHistory', 404: 'Error' },
    },
  },
  '/schedules/pause': { POST: { ...pausing, summary: 'Pause a schedule', serve: (call) => setPaused(call, true) } },
  '/schedules/resume': { POST: { ...pausing, summary: 'Resume a schedule', serve: (call) => setPaused(call, false) } },
  '/schedules/run': {
    POST: {
      ...named,
      summary: 'Request one run of a schedule, without waiting for it',
      serve: requestRun,
      query: ['name', 'scheduledAtMs', 'force'],
      responses: { 200: 'ScheduleRequest', 404: 'Error', 409: 'Error' },
    },
  },
};

async function getSchedules(call: Call): Promise<void> {
  const { query, exchange, clients, caller } = call;
  const options = { prefix: query.text('prefix') ?? '', limit: query.integer('limit', SCHEDULES_LISTED_MAX) };
  if (options.prefix !== '') requirePermission(caller, 'read', Buffer.from(options.prefix));
  const { signal } = exchange.connection;
  const list = await clients.runScan(caller, () => listSchedules(createView(call), options, { signal }));
  sendJson(exchange, 200, list satisfies ScheduleJson<'Schedules'>);
}

async function getHistory(call: Call): Promise<void> {
  const { exchange, clients, caller } = call;
  const name = parseName(call);
  const { signal } = exchange.connection;
  const document = await clients.runScan(caller, () => readScheduleWithRuns(createView(call), name, { signal }));
  sendJson(exchange, 200, document satisfies ScheduleJson<'ScheduleHistory'>);
}

function setPaused(call: Call, paused: boolean): Promise<void> {
  return operate(
    call,
    paused ? 'pause-schedule' : 'resume-schedule',
    async (schedule, name): Promise<ScheduleJson<'SchedulePause'>> => {
      await (paused ? schedule.pause() : schedule.resume());
      return { name, paused };
    },
  );
}

function requestRun(call: Call): Promise<void> {
  const scheduledAtMs = call.query.integer('scheduledAtMs', Number.MAX_SAFE_INTEGER);
  return operate(call, 'run-schedule', async (schedule, name): Promise<ScheduleJson<'ScheduleRequest'>> => {
    return { name, manual: await schedule.run({ scheduledAtMs, force: call.query.flag('force') }) };
  });
}

/** Changes the schedule that the request names, and responds with the result of `change`. */
async function operate(
  call: Call,
  action: string,
  change: (schedule: ScheduleOperations, name: string) => Promise<object>,
): Promise<void> {
  const { exchange, clients, caller } = call;
  const name = parseName(call);
  requirePermission(caller, 'write', Buffer.from(scheduleKeys(name).control));
  await requireEmptyBody(call, 'this request takes no body; pass its parameters in the query string');
  let hasWritten = false;
  const view = createView(call, () => {
    if (!hasWritten) auditAction(call, action, name);
    hasWritten = true;
  });
  // The operation has no signal, so that a disconnect does not stop it between two writes.
  const schedule = new ScheduleOperations(view, 'schedules', name, undefined);
  try {
    sendJson(exchange, 200, await clients.runScan(caller, () => change(schedule, name)));
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
    // Every error status except 504 guarantees that the request had no effect (R24).
    if (hasWritten) throw new KeyvalError(error.code, error.message, { outcome: 'unknown' });
    if (error.outcome === 'unknown') auditAction(call, action, name);
    if (error.code !== 'KV_CONFLICT') throw error;
    sendError(exchange, error, 409);
  }
}

function parseName({ query }: Call): string {
  const bytes = query.bytes('name');
  if (!bytes?.length) throw usage('the name of the schedule is missing; add ?name=NAME');
  const problem = isUtf8(bytes) ? nameProblem(bytes.toString()) : 'is not valid UTF-8';
  if (problem !== null) throw new KeyvalError('KV_BAD_KEY', `the name ${formatKey(bytes)} ${problem}`);
  return bytes.toString();
}

/** Returns a view of the internal client that reads and writes only the values that the caller has permissions for. */
function createView(call: Call, onPut?: () => void): AdminView {
  const client = call.clients.keys.text;
  const permitted = (right: 'read' | 'write', key: Key): Buffer => {
    const bytes = Buffer.from(key);
    requirePermission(call.caller, right, bytes);
    if (right === 'write') auditWrite(call, 'put', bytes);
    return bytes;
  };
  // A large value is not the state of a schedule, and must not take the node's memory. It appears as empty.
  const getEntry = async (key: Key): Promise<Entry<string> | null> => {
    const found = await readOutline(call, permitted('read', key), OmitFlag.large | LISTING_FLAG);
    return found && { ...found, value: found.value?.toString() ?? '', staleMs: 0 };
  };
  return {
    dispatcher: client.dispatcher,
    admin: (options) => client.admin(options),
    range: (options) => client.range({ ...options, values: false }),
    isListed: (name) => {
      const { state, control } = scheduleKeys(name);
      return [state, control].every((key) => call.caller.may('read', Buffer.from(key)));
    },
    getEntry,
    get: async (key) => (await getEntry(key))?.value ?? null,
    delete: (key, options) => client.delete(permitted('write', key), options),
    put: async (key, value, options) => {
      const revision = await client.put(permitted('write', key), value, options);
      onPut?.();
      return revision;
    },
  };
}
