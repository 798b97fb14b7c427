/** Serves `GET /top`, and classifies HTTP requests for its samples. */

import * as v from 'valibot';
import { sampleCluster } from '../client/admin/top.ts';
import { formatKey } from '../client/input/key-in-errors.ts';
import { bytesField } from '../documents/key-json.ts';
import { limitUpTo, text } from '../documents/schema.ts';
import type { TopJson } from '../documents/top-json.ts';
import { usage } from '../errors.ts';
import { SUPERUSER } from '../node/access/access.ts';
import { queryAllowanceMs } from '../node/peers/peer.ts';
import { TOP_DURATION_MS, TOP_LIMIT, TOP_ORDERS, type TopKind } from '../protocol/top-facts.ts';
import type { Call } from './call.ts';
import { sendJson } from './responses.ts';
import type { Route } from './routes.ts';

/** How long a node may take to reply after the end of the sample. */
const REPLY_MS = 600;

export const topRoute: Route = {
  summary: 'Sample the busiest users, clients and keys of the cluster',
  right: null,
  serve: getTop,
  query: ['duration', 'by', 'limit'],
  parameters: {
    duration: { schema: text, description: 'How long to sample, 100ms to 30s; default 2s.' },
    by: { schema: v.picklist(TOP_ORDERS), description: 'The requests to sort by; default all.' },
    limit: {
      schema: limitUpTo(TOP_LIMIT.max, TOP_LIMIT.default),
      description: 'The maximum number of rows in each list.',
    },
  },
  responses: { 200: 'Top' },
};

async function getTop({ exchange, caller, query, node, clients }: Call): Promise<void> {
  const order = query.text('by') ?? 'all';
  const by = TOP_ORDERS.find((one) => one === order);
  if (by === undefined)
    throw usage(`by must be one of ${TOP_ORDERS.join(', ')}, got ${formatKey(order) || 'an empty value'}`);
  const options = {
    by,
    durationMs: query.durationMs('duration', TOP_DURATION_MS.min, TOP_DURATION_MS.max) ?? TOP_DURATION_MS.default,
    limit: query.integer('limit', TOP_LIMIT.max) ?? TOP_LIMIT.default,
    replyMs: REPLY_MS + queryAllowanceMs(node.context.peers),
    signal: exchange.connection.signal,
    ...(caller !== SUPERUSER && { user: caller.name }),
  };
  const found = await clients.runScan(caller, () => sampleCluster(clients.keys.dispatcher, options));
  const keys = found.keys.map(({ key64, ...row }) => ({ ...bytesField('key', Buffer.from(key64, 'base64')), ...row }));
  sendJson(exchange, 200, { ...found, keys } satisfies TopJson<'Top'>);
}

export function kindOfRequest(method: string, path: string): TopKind {
  const resource = path.split('/', 2)[1];
  if (resource === 'kv') return method === 'GET' || method === 'HEAD' ? 'reads' : 'writes';
  if (resource === 'history') return 'reads';
  if (method !== 'POST') return 'other';
  if (resource === 'lock') return 'locks';
  return ['atomic', 'channel', 'limits', 'rollback'].includes(resource ?? '') ? 'writes' : 'other';
}

/** Returns true if the request's target is one key or lock, as opposed to a prefix or a channel. */
export function namesOneKey(method: string, path: string, selector: string | undefined): boolean {
  if (path.startsWith('/kv')) return selector !== 'prefix' && !path.endsWith('/');
  return path.startsWith('/history') || path.startsWith('/rollback') || kindOfRequest(method, path) === 'locks';
}
