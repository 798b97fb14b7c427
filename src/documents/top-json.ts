/** The JSON document of `GET /top`. */
import type { DocumentOf } from './schema.ts';

export const TOP_SHAPES = {
  /** The numbers of requests during the sample. */
  counts: { reads: 'count', writes: 'count', locks: 'count', other: 'count' },
  /** The requests of one user. `user` is null for the clients that need no login or have logged in with the secret. */
  user: { user: 'text | null', '...': 'counts' },
  client: {
    protocol: ['native', 'redis', 'http'],
    name: 'text',
    host: 'text',
    '...': 'user',
  },
  /** The requests for one key. With `truncated`, the row counts all longer keys that start with these bytes. */
  key: { 'key?': 'text', 'key64?': 'base64', 'truncated?': 'flag', '...': 'counts' },
  missingNode: { node: 'text', code: 'text', message: 'text' },
  Top: {
    durationMs: 'count',
    users: 'user[]',
    /** The busiest clients, or null if the caller lacks the `admin` permission. */
    clients: 'client[] | null',
    keys: 'key[]',
    /** The nodes whose requests are not included. */
    missing: 'missingNode[]',
  },
} as const;

export type TopJson<Name extends keyof typeof TOP_SHAPES> = DocumentOf<typeof TOP_SHAPES, Name>;
