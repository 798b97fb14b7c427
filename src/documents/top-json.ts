/** The JSON document of `GET /top`. */
import * as v from 'valibot';
import { count, type DocumentOf, flag, text, textOrBase64 } from './schema.ts';

/** The numbers of requests during the sample. */
const counts = v.object({ reads: count, writes: count, locks: count, other: count });
/** The requests of one user. `user` is null for the clients that need no login or have logged in with the secret. */
const user = v.object({ user: v.nullable(text), ...counts.entries });
const client = v.object({ protocol: v.picklist(['native', 'redis', 'http']), name: text, host: text, ...user.entries });
/** The requests for one key. With `truncated`, the row counts all longer keys that start with these bytes. */
const key = v.object({ ...textOrBase64('key'), truncated: v.exactOptional(flag), ...counts.entries });
const missingNode = v.object({ node: text, code: text, message: text });

export const TOP_SCHEMAS = {
  counts,
  user,
  client,
  key,
  Top: v.object({
    durationMs: count,
    users: v.array(user),
    /** The busiest clients, or null if the caller lacks the `admin` permission. */
    clients: v.nullable(v.array(client)),
    keys: v.array(key),
    /** The nodes whose requests are not included. */
    missing: v.array(missingNode),
  }),
};

export type TopJson<Name extends keyof typeof TOP_SCHEMAS> = DocumentOf<(typeof TOP_SCHEMAS)[Name]>;
