/**
 * Serves the dashboard's files under `/ui/`. They are the same for everyone and contain no data, so they need no login.
 * Redirects are relative, so that they also work under the sub-path of a proxy.
 */
import { gunzipSync } from 'node:zlib';
import { KeyvalError, usage } from '../errors.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';
import type { UiFiles } from '../io/http/ui-files.ts';
import { sendError } from './responses.ts';

export type LoadUiFiles = () => Promise<UiFiles>;

const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
].join('; ');

const HEADERS: Readonly<Record<string, string>> = {
  'Content-Security-Policy': POLICY,
  'X-Frame-Options': 'DENY',
  'X-Content-Type-Options': 'nosniff',
  'Cross-Origin-Resource-Policy': 'same-origin',
  'Referrer-Policy': 'same-origin',
  'Cache-Control': 'no-cache',
  Vary: 'Accept-Encoding',
};

export function isDashboardPath(path: string): boolean {
  return path === '/ui' || path.startsWith('/ui/');
}

/** Returns true if a browser opens `/`. */
export function isBrowserAtRoot({ method, headers }: HttpExchange, path: string): boolean {
  return path === '/' && (method === 'GET' || method === 'HEAD') && /\btext\/html\b/i.test(headers.accept ?? '');
}

/** Responds with a file, a redirect or an error. `loadFiles` is null if the node runs with `--ui off`. */
export async function serveDashboard(
  exchange: HttpExchange,
  path: string,
  loadFiles: LoadUiFiles | null,
): Promise<void> {
  const { method, headers, responseHeaders } = exchange;
  exchange.connection.isLast = true; // Only connections that have logged in are kept alive.
  if (loadFiles === null)
    return sendNotFound(exchange, 'the dashboard is disabled on this node (--ui off); restart it with --ui on');
  if (method !== 'GET' && method !== 'HEAD') {
    responseHeaders.push('Allow', 'GET, HEAD');
    return sendError(exchange, usage(`this path supports GET, HEAD, not ${method}`), 405);
  }
  if (!path.startsWith('/ui/')) {
    responseHeaders.push('Location', 'ui/', 'Cache-Control', 'no-store');
    return exchange.respond(302, Buffer.alloc(0));
  }
  const file = (await loadFiles()).find(({ name }) => name === (path.slice('/ui/'.length) || 'index.html'));
  if (file === undefined) return sendNotFound(exchange, 'the dashboard has no such file; open /ui/');
  for (const [name, value] of Object.entries(HEADERS)) responseHeaders.push(name, value);
  // Browsers send Sec-Fetch-Site only to secure origins. On any other origin, they log an error for this policy.
  if (headers['sec-fetch-site'] !== undefined) responseHeaders.push('Cross-Origin-Opener-Policy', 'same-origin');
  responseHeaders.push('Content-Type', file.type, 'ETag', `W/"${file.hash}"`);
  if (headers['if-none-match']?.includes(`"${file.hash}"`)) return exchange.respond(304, null);
  const compressed = Buffer.from(file.gzip64, 'base64');
  if (!/\bgzip\b(?!\s*;\s*q=0(?:\.0*)?\s*(?:,|$))/i.test(exchange.header('accept-encoding') ?? ''))
    return exchange.respond(200, gunzipSync(compressed));
  responseHeaders.push('Content-Encoding', 'gzip');
  exchange.respond(200, compressed);
}

function sendNotFound(exchange: HttpExchange, message: string): void {
  sendError(exchange, new KeyvalError('KV_NOT_FOUND', message));
}
