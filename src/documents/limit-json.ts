/** The JSON document of the route `/limits`. */
import * as v from 'valibot';
import { count, type DocumentOf, flag, text } from './schema.ts';

export const LIMIT_SCHEMAS = {
  RateLimit: v.object({
    allowed: flag,
    remaining: count,
    retryAfterMs: count,
    resetAfterMs: v.exactOptional(count),
    receipt: v.exactOptional(v.nullable(text)),
  }),
};

export type RateLimitJson = DocumentOf<typeof LIMIT_SCHEMAS.RateLimit>;
