/** Serves the routes that report on the node, the cluster and the caller. None of them needs a permission. */

import { exactKeyOf, type HotRow, hotGroups, totalReads } from '../../client/admin/cluster-status.ts';
import { bytesField, type HotKey, type HotKeysDocument } from '../../documents/key-json.ts';
import type { StatusJson, UserDocument, WhoamiDocument } from '../../documents/status-json.ts';
import { KeyvalError } from '../../errors.ts';
import type { HttpExchange } from '../../io/http/http-exchange.ts';
import { SUPERUSER } from '../../node/access/access.ts';
import { RIGHTS, type User } from '../../node/access/user.ts';
import { partitionsDocument } from '../../node/admin/partitions-document.ts';
import type { Node } from '../../node/node.ts';
import type { Call } from '../call.ts';
import { DEFAULT_LIMIT, LIMIT_MAX } from '../paging.ts';
import { isTrueFlag } from '../parameters.ts';
import { sendJson } from '../responses.ts';
import { statusDocument } from './status-document.ts';
import { recentSurvey, type SurveyedMember } from './survey.ts';

const HOT_KEYS_MAX = 100;
/** The maximum number of prefixes that are listed for one permission. */
const PREFIXES_MAX = 1000;
const REASONS_MAX = 10;
/**
 * The reason reported after a fatal error. Only an embedded node can report it, because `keyval-node` exits instead.
 */
const FAILED = 'the node has failed and must be restarted; its log has the reason';

export async function getStatus({ exchange, caller, node, clients }: Call): Promise<void> {
  sendJson(exchange, 200, statusDocument(await recentSurvey(node, clients), caller));
}

export function getPartitions({ exchange, node, query }: Call): void {
  const offset = query.integer('offset', Number.MAX_SAFE_INTEGER, 0) ?? 0;
  const limit = query.integer('limit', LIMIT_MAX) ?? DEFAULT_LIMIT;
  const selection = { offset, limit, isUnhealthyOnly: query.flag('unhealthy') };
  if (node.clusterMap === null)
    throw new KeyvalError('KV_NO_QUORUM', 'this node has not joined a cluster yet; GET /status shows why');
  sendJson(exchange, 200, partitionsDocument(node.clusterMap, node.controlStatus(), selection));
}

/** Serves `GET /hot-keys`, the most frequently read keys of the cluster among those that the caller may read. */
export async function getHotKeys({ exchange, caller, node, clients }: Call): Promise<void> {
  const { members } = await recentSurvey(node, clients);
  sendJson(exchange, 200, hotKeysDocument(members, caller));
}

/** Omits a key whose exact bytes are unknown, because the caller's permission for it cannot be checked. */
export function hotKeysDocument(members: readonly SurveyedMember[], caller: User): HotKeysDocument {
  const nodes = members.flatMap(({ facts }) => facts ?? []);
  const keys = hotGroups({ nodes }).flatMap((group): HotKey[] => {
    const first = group[0] as HotRow;
    const key = exactKeyOf(first);
    if (key === null || !caller.may('read', key)) return [];
    const hot = {
      ...bytesField('key', key),
      readsPerSecond: Math.round(totalReads(group)),
      primary: first.role === 'primary' ? first.node : null,
      nodeCopies: Math.max(first.nodes, group.filter(({ role }) => role === 'copy').length),
      nearCaches: first.clients,
    };
    return [hot];
  });
  const unreachable = members.filter(({ facts }) => facts === null).map(({ address }) => address);
  return { keys: keys.slice(0, HOT_KEYS_MAX), unreachable };
}

/** Serves `GET /whoami`, which tells a caller whether it must log in and which permissions it has. */
export function whoami({ exchange, caller, node }: Call): void {
  const document: WhoamiDocument = { user: userDocument(caller), acceptsLogins: !node.context.access.isOpen };
  sendJson(exchange, 200, document);
}

/** Responds to `GET /whoami` without credentials. That request is a question, so its response is not an error. */
export function serveAnonymous(exchange: HttpExchange, node: Node, { message }: KeyvalError): void {
  const document: WhoamiDocument = { user: null, acceptsLogins: !node.context.access.isOpen, reason: message };
  exchange.connection.isLast = true;
  sendJson(exchange, 200, document);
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

/**
 * Serves the health probes `/livez` and `/readyz`. They need no login, and the connection is closed after the response.
 * Unlike other routes, they ignore unknown parameters in `search`.
 */
export function serveProbe(exchange: HttpExchange, path: '/livez' | '/readyz', search: string, node: Node): void {
  exchange.connection.isLast = true;
  if (exchange.method !== 'GET' && exchange.method !== 'HEAD') {
    exchange.responseHeaders.push('Allow', 'GET, HEAD');
    return sendJson(exchange, 405, { error: 'only GET and HEAD are allowed' });
  }
  const hasFailed = node.controlStatus().state === 'failed';
  const isForBalancer = isTrueFlag(new URLSearchParams(search.toLowerCase()).get('healthy'));
  const reasons = hasFailed ? [FAILED] : path === '/livez' ? [] : notReadyReasons(node, isForBalancer);
  if (reasons.length === 0) sendJson(exchange, 200, { status: 'ok' } satisfies StatusJson<'Health'>);
  else sendJson(exchange, 503, { status: 'no', reasons } satisfies StatusJson<'Health'>);
}

/**
 * Returns the reasons why the node is not ready, or an empty array if it is ready. The reasons contain addresses, so a
 * node that requires authentication returns only a generic text.
 */
function notReadyReasons(node: Node, isForBalancer: boolean): readonly string[] {
  const { stopping, access } = node.context;
  const reasons = stopping
    ? ['the node is stopping']
    : node.obstacles(isForBalancer ? 'balancer' : 'probe').slice(0, REASONS_MAX);
  return access.isOpen || reasons.length === 0 ? reasons : ['not ready; `keyval status` shows why'];
}
