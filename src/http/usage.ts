/** Serves `GET /usage`. Like a listing, it requires the `read` permission for the entire prefix. */
import { quotasOfUsage } from '../client/admin/quota-use.ts';
import { limitUpTo, text } from '../documents/schema.ts';
import { USAGE_LIMIT, usageDocument } from '../documents/usage-json.ts';
import { type Call, requirePermission } from './call.ts';
import { sendJson } from './responses.ts';
import type { Route } from './routes.ts';
import { readableQuotas } from './status/warnings.ts';

export const usageRoute: Route = {
  summary: 'The keys and bytes by prefix, and the largest keys',
  right: null,
  serve: getUsage,
  query: ['prefix', 'delimiters', 'limit'],
  parameters: {
    delimiters: { schema: text, description: 'Each of these bytes ends a folder; default: /:' },
    limit: {
      schema: limitUpTo(USAGE_LIMIT.max, USAGE_LIMIT.default),
      description: 'The number of top-level folders to list. Large folders are always listed.',
    },
  },
  responses: { 200: 'Usage' },
};

async function getUsage({ query, exchange, clients, caller }: Call): Promise<void> {
  const prefix = query.bytes('prefix') ?? Buffer.alloc(0);
  const limit = query.integer('limit', USAGE_LIMIT.max);
  requirePermission(caller, 'read', prefix);
  const { signal } = exchange.connection;
  const found = await clients.runScan(caller, () =>
    clients.keys.admin({ signal }).usage(prefix, query.bytes('delimiters')),
  );
  const quotas = await quotasOfUsage(clients.keys.admin({ signal }), found);
  sendJson(exchange, 200, usageDocument(found, limit, readableQuotas(quotas, caller)));
}
