/** Writes HTTP responses (JSON, raw bytes and errors) and maps keyval error codes to HTTP status codes. */
import { errorToJson } from '../documents/error-json.ts';
import type { Code, KeyvalError } from '../errors.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';

const STATUSES: Partial<Record<Code, number>> = {
  KV_USAGE: 400,
  KV_BAD_REQUEST: 400,
  KV_BAD_KEY: 400,
  KV_FENCE_PARTITION: 400,
  KV_CROSS_PARTITION: 400,
  KV_UNAUTHORIZED: 401,
  KV_FORBIDDEN: 403,
  KV_NOT_FOUND: 404,
  KV_LOCK_BUSY: 409,
  KV_NOT_HELD: 409,
  KV_NOT_INTEGER: 409,
  KV_CONFLICT: 412,
  KV_FENCED: 412,
  KV_TOO_LARGE: 413,
  KV_OVERLOADED: 429,
  // A proxy would count a 503 as a failure of the node, although any other node gives the same reply.
  KV_OUT_OF_MEMORY: 429,
};

/**
 * Returns the HTTP status for an error. 504 means that the request may have taken effect; every other error status
 * guarantees that it did not (R24).
 */
export function statusOf({ code, outcome }: KeyvalError): number {
  return outcome === 'unknown' ? 504 : (STATUSES[code] ?? 503);
}

/** Sets the Content-Type of the response, and the headers that disable caching and MIME type sniffing. */
export function setContentType(exchange: HttpExchange, type: string): void {
  exchange.responseHeaders.push('Content-Type', type, 'Cache-Control', 'no-store', 'X-Content-Type-Options', 'nosniff');
}

export function sendBytes(exchange: HttpExchange, status: number, type: string, body: Buffer): void {
  setContentType(exchange, type);
  exchange.respond(status, body);
}

export function sendJson(exchange: HttpExchange, status: number, document: object): void {
  const body = Buffer.from(`${JSON.stringify(document)}\n`);
  if (status < 400) exchange.reserve(body.length);
  sendBytes(exchange, status, 'application/json', body);
}

export function sendError(exchange: HttpExchange, error: KeyvalError, status: number = statusOf(error)): void {
  const { revision } = error;
  const { responseHeaders } = exchange;
  if (status === 401) responseHeaders.push('WWW-Authenticate', challengeFor(exchange));
  if (status === 429 || status === 503) responseHeaders.push('Retry-After', '1');
  if (revision) responseHeaders.push('ETag', `"${revision}"`);
  sendJson(exchange, status, errorToJson(error));
}

/** The dashboard has its own login form, so it gets no Basic challenge, which would open the browser's dialog. */
function challengeFor({ headers }: HttpExchange): string {
  return headers['x-requested-with'] === 'keyval' ? 'Bearer realm="keyval"' : 'Basic realm="keyval", charset="UTF-8"';
}
