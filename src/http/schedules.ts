/** Serves `GET /schedules`, which requires the `read` permission for the entire prefix. */
import { listSchedules, SCHEDULES_LISTED_MAX } from '../client/admin/schedules.ts';
import type { SchedulesDocument } from '../documents/schedule-json.ts';
import { LISTING_FLAG, OmitFlag } from '../protocol/client-codec.ts';
import { type Call, requirePermission } from './call.ts';
import { readOutline } from './entries.ts';
import { sendJson } from './responses.ts';

export async function getSchedules(call: Call): Promise<void> {
  const { query, exchange, clients, caller } = call;
  const options = { prefix: query.text('prefix') ?? '', limit: query.integer('limit', SCHEDULES_LISTED_MAX) };
  requirePermission(caller, 'read', Buffer.from(options.prefix));
  // A large value is not the state of a schedule, and must not take the node's memory.
  const read = async (key: string): Promise<string | null> => {
    const found = await readOutline(call, Buffer.from(key), OmitFlag.large | LISTING_FLAG);
    return found?.value ? Buffer.from(found.value).toString() : null;
  };
  const { signal } = exchange.connection;
  const list = await clients.runScan(caller, () => listSchedules(clients.keys.text, options, { signal }, read));
  sendJson(exchange, 200, list satisfies SchedulesDocument);
}
