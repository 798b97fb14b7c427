/** Handles `POST /limits/NAME`, which calls the rate limiter that Node.js and Redis clients also use (C27). */

import * as v from 'valibot';
import { formatKey } from '../client/input/key-in-errors.ts';
import { DURATION_MS_MAX } from '../client/input/recipe-names.ts';
import type { RateLimiterOptions } from '../client/recipes/rate-limiter.ts';
import type { RateLimitJson } from '../documents/limit-json.ts';
import { count, flag, positiveCount, text } from '../documents/schema.ts';
import { usage } from '../errors.ts';
import { LIMIT_ACTIONS, type LimitRequest, prepareLimitCall } from '../gateway/limits.ts';
import { RATE_FIELD_MAX } from '../protocol/token-bucket.ts';
import { auditWrite } from './audit.ts';
import { type Call, requireEmptyBody } from './call.ts';
import { sendJson } from './responses.ts';
import type { Route } from './routes.ts';

const parameters = {
  id: { schema: text, description: 'Whose calls are counted, such as a user name.', required: true },
  limit: { schema: positiveCount, description: 'How much each ID may consume per window.', required: true },
  windowMs: { schema: positiveCount, description: 'The length of a window in milliseconds.', required: true },
  algorithm: { schema: v.picklist(['fixed-window', 'token-bucket']), description: 'The default is fixed-window.' },
  capacity: { schema: positiveCount, description: 'The number of tokens in a full bucket; default limit.' },
  cost: {
    schema: count,
    description: 'The cost of the call; default 1. settle requires the real cost, which may be 0.',
  },
  action: { schema: v.picklist(LIMIT_ACTIONS), description: 'The default is consume.' },
  receipt: { schema: text, description: 'For settle, the receipt that reserve has returned.' },
  withResetTime: { schema: flag, description: 'Adds resetAfterMs, the time until the full allowance is back.' },
} as const;

export const limitRoute: Route = {
  summary: 'Call a rate limiter',
  right: null,
  serve: callLimiter,
  query: Object.keys(parameters),
  parameters,
  responses: { 200: 'RateLimit', 409: 'Error' },
};

async function callLimiter(call: Call): Promise<void> {
  await requireEmptyBody(call, 'a rate limit request must not have a body; pass its parameters in the query string');
  const request = requestOf(call);
  const { key, run } = prepareLimitCall(call.clients, call.caller, request);
  const isWrite = request.action !== 'peek';
  call.node.requestStats.sampler.current?.countKey('writes', key);
  if (isWrite) auditWrite(call, 'rate-limit', key);
  sendJson(call.exchange, 200, (await run()) satisfies RateLimitJson);
}

function requestOf({ key: name, query }: Call): LimitRequest {
  const given = query.text('action') ?? 'consume';
  const action = LIMIT_ACTIONS.find((known) => known === given);
  if (action === undefined)
    throw usage(`action must be one of ${LIMIT_ACTIONS.join(', ')}, got ${formatKey(given) || 'an empty value'}`);
  const required = ['id', 'limit', 'windowMs', ...(action === 'settle' ? ['receipt', 'cost'] : [])];
  const missing = required.find((parameter) => query.bytes(parameter) === undefined);
  if (missing !== undefined) throw usage(`the parameter ${missing} is missing; ${action} needs ${required.join(', ')}`);
  const receipt = query.text('receipt');
  if (receipt !== undefined && action !== 'settle')
    throw usage(`the parameter receipt needs action=settle, got ${action}`);
  const max = Number.MAX_SAFE_INTEGER;
  const options = {
    limit: query.integer('limit', max),
    windowMs: query.integer('windowMs', DURATION_MS_MAX),
    algorithm: query.text('algorithm'),
    capacity: query.integer('capacity', RATE_FIELD_MAX),
  } as RateLimiterOptions;
  const capacity = options.capacity ?? options.limit;
  const cost = (action === 'settle' ? query.integer('cost', max, 0) : query.integer('cost', capacity)) ?? 1;
  return {
    name,
    id: query.bytes('id') as Buffer,
    options,
    action,
    cost,
    receipt,
    withResetTime: query.flag('withResetTime'),
  };
}
