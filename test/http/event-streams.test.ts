/** The limits of server-sent events, on real sockets. The test triggers the periodic checks of the streams itself. */

import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { KeyvalError } from '../../src/errors.ts';
import { type EventStream, EventStreams } from '../../src/http/event-streams.ts';
import { sendError } from '../../src/http/responses.ts';
import { defaultHttpLimits, type HttpLimits } from '../../src/io/http/http-connections.ts';
import type { HttpExchange } from '../../src/io/http/http-exchange.ts';
import { HttpServer } from '../../src/io/http/http-server.ts';
import type { HttpConnectionInfo } from '../../src/io/net/acceptor.ts';
import type { WebSocketOwner } from '../../src/io/net/web-socket/server.ts';
import { until } from '../../tools/until.ts';
import { RawHttp } from '../helpers/http.ts';

const MIB: number = 1024 * 1024;
/** An event that is larger than the buffers of a socket. */
const LARGE: Buffer = Buffer.alloc(32 * MIB);

async function setUp(t: ExecutionContext, limits: Partial<HttpLimits> = {}) {
  let due = (): void => undefined;
  const streams = new EventStreams({
    after: (_, run) => {
      due = run;
      return { cancel: () => undefined };
    },
  });
  const user = { isRevoked: false };
  const checkPermission = (): void => {
    if (user.isRevoked) throw new KeyvalError('KV_FORBIDDEN', 'revoked');
  };
  const opened: EventStream[] = [];
  const serve = (exchange: HttpExchange): void => {
    exchange.connection.all.admit(exchange.connection, 0);
    if (exchange.url === '/plain') return exchange.respond(200, Buffer.from('plain'));
    try {
      const stream = streams.open(exchange, checkPermission, 100 * MIB);
      stream.start();
      void stream.send(Buffer.from('first')).then(() => opened.push(stream));
    } catch (error) {
      sendError(exchange, error as KeyvalError);
    }
  };
  const http = new HttpServer({ ...defaultHttpLimits, ...limits }, serve, {} as WebSocketOwner);
  const server = createServer((socket) => http.accept(socket, {} as HttpConnectionInfo));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => http.close(0).then(() => void server.close()));
  const request = (path: string): RawHttp => {
    const raw = new RawHttp(`127.0.0.1:${(server.address() as AddressInfo).port}`, `GET ${path} HTTP/1.1\r\n\r\n`);
    t.teardown(() => void raw.socket.destroy());
    return raw;
  };
  const open = async () => {
    const index = opened.length;
    const raw = request('/');
    await until(() => opened.length > index);
    return { raw, stream: opened[index] as EventStream };
  };
  const openBlocked = async () => {
    const { raw, stream } = await open();
    raw.socket.pause();
    return { stream, sent: stream.send(LARGE) };
  };
  const advance = (ms: number): void => {
    for (let elapsedMs = 0; elapsedMs < ms; elapsedMs += 250) due();
  };
  return { user, request, open, openBlocked, advance };
}

test('an idle stream gets a heartbeat every 15 s, and ends when its reader disconnects', async (t) => {
  const { open, advance } = await setUp(t);
  const { raw, stream } = await open();
  advance(14_750);
  await stream.send(Buffer.from('second'));
  advance(15_000);
  await until(() => raw.heard.includes(': heartbeat\n\n'));
  t.deepEqual(raw.heard.match(/first|second|heartbeat/g), ['first', 'second', 'heartbeat']);
  raw.socket.end();
  await until(() => stream.signal.aborted);
});

test('a server-sent event stream times out if its client stops reading, but not if there are simply no events to send', async (t) => {
  const { open, openBlocked } = await setUp(t, { phaseMs: { ...defaultHttpLimits.phaseMs, response: 250 } });
  const idle = await open();
  const { stream, sent } = await openBlocked();
  await sent;
  t.deepEqual([stream.signal.aborted, idle.stream.signal.aborted], [true, false]);
});

test('when unsent events use too much memory, the node closes the stream whose client has been stalled the longest', async (t) => {
  const { open, openBlocked, advance } = await setUp(t);
  const all = [(await open()).stream];
  for (let count = 0; count < 3; count += 1) {
    t.false(all.some(({ signal }) => signal.aborted));
    all.push((await openBlocked()).stream);
    advance(1000);
  }
  t.deepEqual(
    all.map(({ signal }) => signal.aborted),
    [false, true, false, false],
  );
});

test('an event stream that the client is not reading is disconnected when the user loses permission', async (t) => {
  const { user, openBlocked, advance } = await setUp(t);
  const { stream, sent } = await openBlocked();
  user.isRevoked = true;
  advance(500);
  await sent;
  t.is(stream.signal.reason.code, 'KV_FORBIDDEN');
});

test('a new event stream gets 429 once streams use half of the allowed connections', async (t) => {
  const { request, open } = await setUp(t, { connectionsMax: 4, keptAliveMax: 2 });
  await open();
  await open();
  const plain = request('/plain');
  await until(() => plain.heard.endsWith('plain'));
  t.notRegex(plain.heard, /Connection: close/);
  const rejected = request('/');
  await until(() => rejected.heard.endsWith('}\n'));
  t.regex(rejected.heard, /^HTTP\/1.1 429.*already serves 2 watches/s);
});
