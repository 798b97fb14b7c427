/** The JSON document of the route `/limits`. */
import type { DocumentOf } from './schema.ts';

export const LIMIT_SHAPES = {
  RateLimit: { allowed: 'flag', remaining: 'count', retryAfterMs: 'count', 'receipt?': 'text | null' },
} as const;

export type RateLimitJson = DocumentOf<typeof LIMIT_SHAPES, 'RateLimit'>;
