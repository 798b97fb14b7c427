/** What a route is given: a request whose caller is known, and the ways into the cluster. */
import { KeyvalError } from '../errors.ts';
import type { MemberMap } from '../gossip/vine/member/member-map.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';
import { forbiddenText, type Right, type User } from '../node/access/user.ts';
import type { Node } from '../node/node.ts';
import type { Clients } from './clients.ts';
import type { HttpSettings } from './http-options.ts';
import type { Parameters } from './parameters.ts';

export interface Call {
  readonly exchange: HttpExchange;
  readonly caller: User;
  /** The key or the prefix that the path or the query names; empty if the route takes none. */
  readonly key: Buffer;
  readonly query: Parameters;
  readonly node: Node;
  readonly clients: Clients;
  readonly settings: HttpSettings;
  /** Null if the node runs with gossip off. */
  readonly gossipMap: MemberMap | null;
}

/** The node's own clients may do everything, so this is the only check. @throws KeyvalError KV_FORBIDDEN */
export function mustHave(caller: User, right: Right, key: Uint8Array): void {
  if (!caller.may(right, key)) throw new KeyvalError('KV_FORBIDDEN', forbiddenText(caller, right, key));
}

/** Lets others have a turn during long work, which ends when nobody waits for it. @throws KeyvalError KV_STOPPING */
export async function yieldTurn({ node, exchange }: Call): Promise<void> {
  await new Promise<void>((resolve) => node.context.ports.timers.atTurnEnd(resolve));
  exchange.connection.signal.throwIfAborted();
}
