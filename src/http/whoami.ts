/** Serves `GET /whoami`, which tells a caller whether it must log in and which permissions it has. */

import type { UserDocument, WhoamiDocument } from '../documents/status-json.ts';
import type { KeyvalError } from '../errors.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';
import { SUPERUSER } from '../node/access/access.ts';
import { RIGHTS, type User } from '../node/access/user.ts';
import type { Node } from '../node/node.ts';
import type { Call } from './call.ts';
import { answerJson } from './responses.ts';

/** The maximum number of prefixes that are listed for one permission. */
const PREFIXES_MAX = 1000;

export function whoami({ exchange, caller, node }: Call): void {
  const document: WhoamiDocument = { user: userDocument(caller), acceptsLogins: !node.context.access.isOpen };
  answerJson(exchange, 200, document);
}

/** Responds to `GET /whoami` without credentials. That request is a question, so its response is not an error. */
export function answerAnonymous(exchange: HttpExchange, node: Node, { message }: KeyvalError): void {
  const document: WhoamiDocument = { user: null, acceptsLogins: !node.context.access.isOpen, reason: message };
  exchange.connection.isLast = true;
  answerJson(exchange, 200, document);
}

function userDocument(user: User): UserDocument {
  const lists = RIGHTS.map((right) => [right, user.permissions.prefixes(right, PREFIXES_MAX + 1)] as const);
  const listed = lists.map(([right, prefixes]) => [right, prefixes.slice(0, PREFIXES_MAX)]);
  return {
    name: user === SUPERUSER ? null : user.name,
    permissions: Object.fromEntries(listed),
    truncated: lists.some(([, prefixes]) => prefixes.length > PREFIXES_MAX),
  };
}
