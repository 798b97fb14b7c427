/** Sends the updates of a watch or a subscription as server-sent events, whose IDs are cursors (C18). */

import { Cursor, type WatchRange } from '../client/watch/cursor.ts';
import { errorToJson } from '../documents/error-json.ts';
import { KeyvalError } from '../errors.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';
import { POLL_REPLY_BYTES } from '../node/watch/poll-replies.ts';
import { type Call, requireChannelPermission, requireEmptyBody, requirePermission } from './call.ts';
import type { EventStream } from './event-streams.ts';
import { sendBytes, setContentType, statusOf } from './responses.ts';

/** A cursor for more partitions than this could exceed the header limit of a node or a proxy when it is sent back. */
const CURSOR_PARTITIONS_MAX = 256;
const EVENT_STREAM = 'text/event-stream';
/** Sets how many milliseconds an `EventSource` waits before it reconnects. */
const RETRY_FIELD = 'retry: 1000\n';

export interface FeedStart {
  /** The user against whose share of the limits the feed counts (C32). */
  readonly owner: number;
  readonly after?: string;
  readonly signal: AbortSignal;
}

/** Starts a watch or a subscription, and yields its updates as JSON documents. */
type OpenFeed = (start: FeedStart) => AsyncIterable<{ readonly type: string; readonly cursor: string }>;

/** Returns true if a request for a stream comes from an `EventSource` and has failed for a reason that can pass. */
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

export async function serveFeed(call: Call, range: WatchRange, open: OpenFeed): Promise<void> {
  const { exchange, caller, key, node, streams } = call;
  const checkPermission = (): void =>
    range.isChannel
      ? requireChannelPermission(caller, 'read', key, range.isPrefix)
      : requirePermission(caller, 'read', key);
  checkPermission();
  await requireEmptyBody(call, `a ${range.isChannel ? 'subscription' : 'watch'} request must not have a body`);
  const nodes = range.isPrefix ? Math.max(1, node.context.table.members.filter((address) => address !== '').length) : 1;
  const stream = streams.open(exchange, checkPermission, nodes * POLL_REPLY_BYTES);
  try {
    await sendUpdates(call, range, stream, open);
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

/** Sends the feed's updates until it fails. The response starts with the first update, and ends there for HEAD. */
async function sendUpdates(call: Call, range: WatchRange, stream: EventStream, open: OpenFeed): Promise<void> {
  const { exchange, query } = call;
  // An EventSource reconnects with its original URL, so the header is newer than the parameter.
  const after = exchange.header('last-event-id') || query.text('after');
  const cursorLengthMax = Cursor.empty(range, CURSOR_PARTITIONS_MAX).toString().length;
  for await (const update of open({ owner: stream.owner, ...(after && { after }), signal: stream.signal })) {
    stream.checkPermission();
    const isFirst = !stream.hasStarted;
    if (isFirst) {
      setContentType(exchange, EVENT_STREAM);
      exchange.responseHeaders.push('X-Accel-Buffering', 'no');
      stream.start();
    }
    if (exchange.method === 'HEAD') return;
    // A cursor without revisions makes the next connection start with a reset, or with a gap.
    const cursor = update.cursor.length > cursorLengthMax ? Cursor.empty(range, 0).toString() : update.cursor;
    const event = `event: ${update.type}\nid: ${cursor}\ndata: ${JSON.stringify({ ...update, cursor })}\n\n`;
    await stream.send(Buffer.from(isFirst ? RETRY_FIELD + event : event));
  }
}

function errorEventOf(error: KeyvalError): string {
  return `event: error\ndata: ${JSON.stringify(errorToJson(error))}\n\n`;
}
