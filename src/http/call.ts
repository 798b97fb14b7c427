/** Defines the context that an HTTP route handler receives: the authenticated request and access to the cluster. */

import { KeyvalError, usage } from '../errors.ts';
import type { Clients } from '../gateway/clients.ts';
import type { MemberMap } from '../gossip/vine/member/member-map.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';
import { forbiddenRelayText, forbiddenText, type Right, type User } from '../node/access/user.ts';
import type { Node } from '../node/node.ts';
import { turnEnd } from '../waiting.ts';
import type { HttpSettings } from './browsers.ts';
import type { EventStreams } from './event-streams.ts';
import type { Parameters } from './parameters.ts';

export interface Call {
  readonly exchange: HttpExchange;
  readonly caller: User;
  /** The key or prefix from the path or the query string. Empty if the route takes neither. */
  readonly key: Buffer;
  readonly query: Parameters;
  readonly node: Node;
  readonly clients: Clients;
  readonly streams: EventStreams;
  readonly settings: HttpSettings;
  /** This node's copy of the gossiped map, or null if gossip is disabled. */
  readonly gossipMap: MemberMap | null;
}

/**
 * Checks that the caller has the given permission for the key. This is the only permission check for HTTP requests,
 * because they are executed by internal clients that have full access.
 * @throws KeyvalError KV_FORBIDDEN if the caller lacks the permission.
 */
export function requirePermission(caller: User, right: Right, key: Uint8Array): void {
  if (!caller.may(right, key)) throw new KeyvalError('KV_FORBIDDEN', forbiddenText(caller, right, key));
}

/** Like `requirePermission`, for a channel or a prefix of channels. */
export function requireChannelPermission(caller: User, right: Right, name: Uint8Array, isPrefix = false): void {
  requirePermission(caller, right, name);
  if (!caller.permissions.allowsRelayed(right, name, 0, name.length, isPrefix))
    throw new KeyvalError('KV_FORBIDDEN', forbiddenRelayText(caller, right, name));
}

/**
 * Reads the request's body, because an unread body would prevent the node from noticing a disconnect.
 * @throws KeyvalError KV_USAGE with `message` if the body is not empty.
 */
export async function requireEmptyBody({ exchange }: Call, message: string): Promise<void> {
  await exchange.body(0).catch((error: KeyvalError) => {
    throw error.code === 'KV_TOO_LARGE' ? usage(message) : error;
  });
}

/**
 * Yields to the event loop so that a long-running request does not block others.
 * @throws KeyvalError KV_STOPPING if the caller has disconnected or the node is stopping.
 */
export async function yieldTurn({ node, exchange }: Call): Promise<void> {
  await turnEnd(node.context.ports.timers);
  exchange.connection.signal.throwIfAborted();
}
