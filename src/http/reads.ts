/**
 * Handles HTTP GET and HEAD requests for a single key. A large value is fetched from the primary only if the response
 * needs it and this node has no copy.
 *
 * With `?local`, a node that does not host the key's partition replies with 404 and without `X-Age-Ms`. A caller that
 * has checked a value's size with `?details` can send its revision in `If-Match`, so that it never downloads a larger
 * replacement.
 */

import type { Outline } from '../client/connection/reply-decoders.ts';
import { formatKey } from '../client/input/key-in-errors.ts';
import { StreamedRead } from '../client/requests/streamed-values.ts';
import type { ErrorJson } from '../documents/error-json.ts';
import { KeyvalError, usage } from '../errors.ts';
import { BUFFERED_BYTES_MAX } from '../gateway/clients.ts';
import { type Found, partitionOf, storedValue, tryReadSync } from '../gateway/local-reads.ts';
import type { NextPart } from '../io/http/http-exchange.ts';
import { AGE_UNKNOWN, OmitFlag } from '../protocol/client-codec.ts';
import type { Call } from './call.ts';
import { detailsToJson, readOutline, readWithValue } from './entries.ts';
import { sendJson, setContentType } from './responses.ts';

/** Sends the response for a large value that was omitted from the initial lookup. */
type SendLarge = (call: Call, outline: Outline<Buffer>) => Promise<void>;

export function getKey(call: Call): Promise<void> | void {
  if (call.query.flag('values') && !call.query.flag('details'))
    throw usage('for a single key, values requires details or watch; omit it to read the value');
  if (call.query.flag('local')) return getLocal(call);
  const found = tryReadSync(call.node, call.key);
  return found === undefined ? readAndRespond(call) : respond(call, found);
}

async function getLocal(call: Call): Promise<void> {
  const { key, node, clients } = call;
  const { staleReads } = node.dataPlane;
  const partition = partitionOf(node, key);
  if (staleReads.readable(partition) === null)
    return notFound(
      call,
      `this node has no replica of the partition that contains ${formatKey(key)}; retry without ?local`,
    );
  await clients.awaitRouting(clients.keys);
  setAgeHeader(call, staleReads.ageMs(partition));
  return readAndRespond(call);
}

async function readAndRespond(call: Call): Promise<void> {
  const { exchange, query } = call;
  const needsValue = query.flag('details') ? query.flag('values') : exchange.method !== 'HEAD';
  const omit = needsValue ? OmitFlag.large : OmitFlag.any;
  return respond(call, await readOutline(call, call.key, omit));
}

function respond(call: Call, found: Found, sendLarge: SendLarge = sendStored): Promise<void> | void {
  if (found === null) return notFound(call);
  const { exchange, key } = call;
  const { revision, value, size } = found;
  const { 'if-match': match, 'if-none-match': noneMatch } = exchange.headers;
  if (match !== undefined && !matchesStrongly(match, revision))
    throw new KeyvalError('KV_CONFLICT', `the key ${formatKey(key)} has revision ${revision}`, { revision });
  if (noneMatch !== undefined && matchesWeakly(noneMatch, revision)) {
    setRevisionHeaders(call, found);
    exchange.responseHeaders.push('Cache-Control', 'no-store');
    return exchange.respond(304, null);
  }
  if (call.query.flag('details')) {
    setRevisionHeaders(call, found);
    return sendJson(exchange, 200, detailsToJson(key, found, call.query.flag('values')));
  }
  if (value === null && exchange.method !== 'HEAD') return sendLarge(call, found);
  setValueHeaders(call, found);
  if (value === null) exchange.responseHeaders.push('Content-Length', `${size}`);
  exchange.respond(200, value);
}

function sendStored(call: Call, outline: Outline<Buffer>): Promise<void> {
  const { exchange, node, key } = call;
  const value = storedValue(node, key, outline.revision);
  if (value === null) return fetchLarge(call, outline.size);
  setValueHeaders(call, outline);
  const isStored = (): boolean => storedValue(node, key, outline.revision) === value;
  const sending = stream(call, value.length, () => value);
  return node.connections.lentValues.lend(
    { value, isStored, cutOff: () => exchange.connection.socket.destroy() },
    sending,
  );
}

/**
 * Fetches a large value with a second read and sends it. That read may find a newer revision, so the conditions and
 * response headers are evaluated again.
 */
async function fetchLarge(call: Call, size: number): Promise<void> {
  const { exchange, key, query } = call;
  if (query.flag('local') || size <= BUFFERED_BYTES_MAX)
    return respond(call, await readWithValue(call, key, (bytes) => exchange.reserve(bytes)));
  return withStreamedRead(call, key, async (read) =>
    respond(call, await read.outline, (_, outline) => {
      setValueHeaders(call, outline);
      return stream(call, outline.size, () => read.next());
    }),
  );
}

/** Starts to read a large value over a dedicated connection, which stays open until `send` has settled. */
export function withStreamedRead(
  { exchange, clients, caller, node }: Call,
  key: Uint8Array,
  send: (read: StreamedRead<Buffer>) => Promise<void>,
): Promise<void> {
  return clients.withStreamClient(caller, 0, ({ dispatcher, timeoutMs }) =>
    send(
      new StreamedRead<Buffer>(dispatcher, key, timeoutMs, (endpoint, bytes) => {
        // This node may be the primary. In-memory channels have no backpressure, so reserve the full size.
        if (endpoint === node.context.settings.address) exchange.reserve(bytes);
      }),
    ),
  );
}

/**
 * Streams a value to the caller. The read permission is checked before every chunk, so revoking it aborts the download.
 */
function stream({ exchange, caller, key }: Call, length: number, next: NextPart): Promise<void> {
  return exchange.stream(200, length, next, () => caller.may('read', key));
}

function setValueHeaders(call: Call, outline: Outline<Buffer>): void {
  setRevisionHeaders(call, outline);
  setContentType(call.exchange, 'application/octet-stream');
}

function setRevisionHeaders({ exchange }: Call, { revision, ttlMs }: Outline<Buffer>): void {
  exchange.responseHeaders.push('ETag', `"${revision}"`);
  if (ttlMs !== null) exchange.responseHeaders.push('X-TTL', `${Math.ceil(ttlMs / 1000)}`);
}

/** A weak tag, such as `W/"7"`, does not satisfy If-Match (RFC 9110, section 13.1.1). */
function matchesStrongly(condition: string, revision: bigint): boolean {
  return condition === '*' || condition.split(',').some((tag) => tag.trim() === `"${revision}"`);
}

function matchesWeakly(condition: string, revision: bigint): boolean {
  return condition === '*' || condition.includes(`"${revision}"`);
}

/** Sends a 404 response. Missing keys are common, so this avoids the cost of creating an Error with a stack trace. */
export function notFound({ exchange, key }: Call, message: string = `there is no key ${formatKey(key)}`): void {
  sendJson(exchange, 404, { code: 'KV_NOT_FOUND', message, outcome: 'not-done' } satisfies ErrorJson);
}

export function setAgeHeader({ exchange }: Call, ageMs: number): void {
  exchange.responseHeaders.push('X-Age-Ms', ageMs === AGE_UNKNOWN ? 'unknown' : `${ageMs}`);
}
