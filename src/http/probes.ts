/**
 * Serves the health probes `/livez` and `/readyz`. They need no login, and the connection is closed after the response.
 */
import type { StatusJson } from '../documents/status-json.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';
import type { Node } from '../node/node.ts';
import { answerJson } from './responses.ts';

const REASONS_MAX = 10;
/**
 * The reason reported after a fatal error. Only an embedded node can report it, because `keyval-node` exits instead.
 */
const FAILED = 'the node has failed and must be restarted; its log has the reason';

export function answerProbe(exchange: HttpExchange, path: '/livez' | '/readyz', node: Node): void {
  exchange.connection.isLast = true;
  if (exchange.method !== 'GET' && exchange.method !== 'HEAD') {
    exchange.answerHeaders.push('Allow', 'GET, HEAD');
    return answerJson(exchange, 405, { error: 'only GET and HEAD are allowed' });
  }
  const hasFailed = node.controlStatus().state === 'failed';
  const reasons = hasFailed ? [FAILED] : path === '/livez' ? [] : notReadyReasons(node);
  if (reasons.length === 0) answerJson(exchange, 200, { status: 'ok' } satisfies StatusJson<'Health'>);
  else answerJson(exchange, 503, { status: 'no', reasons } satisfies StatusJson<'Health'>);
}

/**
 * Returns the reasons why the node is not ready, or an empty array if it is ready. The reasons contain addresses, so a
 * node that requires authentication returns only a generic text.
 */
function notReadyReasons(node: Node): readonly string[] {
  const { stopping, access } = node.context;
  const reasons = stopping ? ['the node is stopping'] : node.obstacles().slice(0, REASONS_MAX);
  return access.isOpen || reasons.length === 0 ? reasons : ['not ready; `keyval status` shows why'];
}
