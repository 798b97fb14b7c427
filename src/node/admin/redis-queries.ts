/** Replies to the CLUS command `redis`, with which the Redis gateway of one node queries that of another. */
import * as v from 'valibot';
import { KeyvalError } from '../../errors.ts';
import type { User } from '../access/user.ts';

const ACTIONS = [
  'get-cursor',
  'get-script',
  'flush-scripts',
  'count-subscribers',
  'list-channels',
  'list-patterns',
] as const;

const querySchema = v.object({
  command: v.literal('redis'),
  action: v.picklist(ACTIONS),
  user: v.string(),
  id: v.string(),
});

export interface RedisQuery {
  readonly action: (typeof ACTIONS)[number];
  /** The name of the user that owns the cursor or the scripts. */
  readonly user: string;
  /** The cursor, the script's hash, or the channels in Base64 with commas between them. */
  readonly id: string;
}

/** Returns the requested item, or null if the gateway does not have it. */
export type RedisQueryHandler = (query: RedisQuery) => unknown;

/**
 * Returns the reply to a query, or null if `document` is not one. `handler` is null until the node has loaded its
 * gateway, which a query never causes.
 * @throws KeyvalError KV_FORBIDDEN if the caller is a user, because a query can name any user.
 */
export function replyToRedisQuery(
  handler: RedisQueryHandler | null | undefined,
  caller: User | null | undefined,
  document: unknown,
): { found: unknown } | null {
  if (!v.is(querySchema, document)) return null;
  if (caller) throw new KeyvalError('KV_FORBIDDEN', "CLUS: the command 'redis' is for nodes, and requires the secret");
  return { found: handler?.(document) ?? null };
}
