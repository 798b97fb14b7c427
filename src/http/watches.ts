/** Handles `GET /kv/KEY?watch` and `GET /kv/PREFIX/?watch`, which send a watch as server-sent events (C18). */

import { Cursor, type WatchRange } from '../client/watch/cursor.ts';
import type { WatchUpdate } from '../client/watch/updates.ts';
import { errorToJson } from '../documents/error-json.ts';
import { watchUpdateToJson } from '../documents/watch-json.ts';
import { KeyvalError } from '../errors.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';
import { POLL_REPLY_BYTES } from '../node/watch/poll-replies.ts';
import { type Call, requireEmptyBody, requirePermission } from './call.ts';
import type { EventStream } from './event-streams.ts';
import { sendBytes, setContentType, statusOf } from './responses.ts';

/** A cursor for more partitions than this could exceed the header limit of a node or a proxy when it is sent back. */
const CURSOR_PARTITIONS_MAX = 256;
const CURSOR_LENGTH_MAX: number = Cursor.empty(
  { isPrefix: true, bytes: new Uint8Array(0) },
  CURSOR_PARTITIONS_MAX,
).toString().length;
const EVENT_STREAM = 'text/event-stream';
/** Sets how many milliseconds an `EventSource` waits before it reconnects. */
const RETRY_FIELD = 'retry: 1000\n';

export function watchKey(call: Call): Promise<void> {
  return serveWatch(call, { isPrefix: false, bytes: call.key });
}

export function watchPrefix(call: Call): Promise<void> {
  return serveWatch(call, { isPrefix: true, bytes: call.key });
}

/** Returns true if a watch request comes from an `EventSource` and has failed for a reason that can pass. */
export function shouldReconnect({ method, headers }: HttpExchange, error: KeyvalError): boolean {
  const status = statusOf(error);
  return method === 'GET' && headers.accept === EVENT_STREAM && (status === 429 || status >= 500);
}

/**
 * Responds with a stream that has only an error event. An `EventSource` reconnects when a stream ends, but never after
 * an error status.
 */
export function sendReconnect(exchange: HttpExchange, error: KeyvalError): void {
  exchange.connection.isLast = true;
  sendBytes(exchange, 200, EVENT_STREAM, Buffer.from(RETRY_FIELD + errorEventOf(error)));
}

async function serveWatch(call: Call, range: WatchRange): Promise<void> {
  const { exchange, caller, key, query, node, streams } = call;
  query.flag('watch'); // Rejects an invalid value.
  await requireEmptyBody(call, 'a watch request must not have a body');
  const nodes = range.isPrefix ? Math.max(1, node.context.table.members.filter((address) => address !== '').length) : 1;
  const stream = streams.open(exchange, () => requirePermission(caller, 'read', key), nodes * POLL_REPLY_BYTES);
  try {
    await sendUpdates(call, range, stream);
    stream.end('');
  } catch (thrown) {
    const error = stream.signal.aborted ? stream.signal.reason : thrown;
    if (!stream.hasStarted) throw error;
    if (error instanceof KeyvalError) return stream.end(errorEventOf(error));
    exchange.connection.socket.destroy();
    throw error;
  } finally {
    streams.close(stream);
  }
}

/** Sends the watch's updates until it fails. The response starts with the first update, and ends there for HEAD. */
async function sendUpdates(call: Call, range: WatchRange, stream: EventStream): Promise<void> {
  const { exchange, key, query, clients } = call;
  // An EventSource reconnects with its original URL, so the header is newer than the parameter.
  const after = exchange.header('last-event-id') || query.text('after');
  const watch = clients.watches.watchFor(stream.owner, {
    ...(range.isPrefix ? { prefix: key } : { key }),
    ...(after && { after }),
    values: query.text('values') === undefined || query.flag('values'),
    signal: stream.signal,
  });
  for await (const update of watch) {
    stream.checkPermission();
    const isFirst = !stream.hasStarted;
    if (isFirst) {
      setContentType(exchange, EVENT_STREAM);
      exchange.responseHeaders.push('X-Accel-Buffering', 'no');
      stream.start();
    }
    if (exchange.method === 'HEAD') return;
    await stream.send(Buffer.from(`${isFirst ? RETRY_FIELD : ''}${eventOf(update, range)}`));
  }
}

function errorEventOf(error: KeyvalError): string {
  return `event: error\ndata: ${JSON.stringify(errorToJson(error))}\n\n`;
}

function eventOf(update: WatchUpdate<Uint8Array>, range: WatchRange): string {
  // A cursor without revisions makes the next connection start with a reset.
  const cursor = update.cursor.length > CURSOR_LENGTH_MAX ? Cursor.empty(range, 0).toString() : update.cursor;
  return `event: ${update.type}\nid: ${cursor}\ndata: ${JSON.stringify(watchUpdateToJson({ ...update, cursor }))}\n\n`;
}
