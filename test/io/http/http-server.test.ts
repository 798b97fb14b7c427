/** The limits on HTTP connections, tested with small values and a route that echoes request bodies. */

import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { KeyvalError } from '../../../src/errors.ts';
import { sendError, statusOf } from '../../../src/http/responses.ts';
import { defaultHttpLimits, type HttpLimits } from '../../../src/io/http/http-connections.ts';
import type { HttpExchange } from '../../../src/io/http/http-exchange.ts';
import { HttpServer } from '../../../src/io/http/http-server.ts';
import { until } from '../../../tools/until.ts';
import { RawHttp } from '../../helpers/http.ts';

const GET = 'GET / HTTP/1.1\r\n\r\n';
const { phaseMs } = defaultHttpLimits;

function put(announced: number, sent = announced, user = 0): string {
  return `PUT / HTTP/1.1\r\nUser: ${user}\r\nConnection: close\r\nContent-Length: ${announced}\r\n\r\n${'x'.repeat(sent)}`;
}

async function echo(t: ExecutionContext, limits: Partial<HttpLimits>) {
  const seen: HttpExchange[] = [];
  const serve = async (exchange: HttpExchange): Promise<void> => {
    seen.push(exchange);
    try {
      exchange.connection.all.admit(exchange.connection, Number(exchange.header('user') ?? 0));
      exchange.respond(200, await exchange.body(2 ** 25));
    } catch (error) {
      sendError(exchange, error as KeyvalError);
    }
  };
  const webSockets = { rejectionOf: () => null, accept: () => t.fail('no test opens a WebSocket') };
  const http = new HttpServer({ ...defaultHttpLimits, ...limits }, serve, webSockets);
  const facts = { isTls: false, certificateName: null, isPlainRejected: false };
  const server = createServer((socket) => http.accept(socket, facts)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => http.close(0).then(() => void server.close()));
  const send = (bytes: string): RawHttp => new RawHttp(`127.0.0.1:${(server.address() as AddressInfo).port}`, bytes);
  return { http, send, seen, reserved: () => seen[0]?.connection.all.bodyBytes.used ?? 0 };
}

test('a request whose head or body arrives too slowly gets a 408 that names the slow part', async (t) => {
  const { send } = await echo(t, { phaseMs: { ...phaseMs, head: 1000, body: 500 } });
  const [first, later, body] = [send('GET / HT'), send(GET), send(put(9, 1))];
  await until(() => later.heard !== '');
  later.socket.write('GET / HT');
  for (const { closed } of [first, later]) t.regex(await closed, / 408 .*KV_DEADLINE.*the head/s);
  t.regex(await body.closed, / 408 .*the body/s);
});

test('the server closes a connection that is idle or does not read its response', async (t) => {
  const { send, seen, reserved } = await echo(t, { phaseMs: { ...phaseMs, idle: 500, response: 500 } });
  const deaf = send(put(2 ** 24)).socket.pause();
  t.regex(await send(GET).closed, / 200 /);
  await until(() => seen.length === 2 && seen.every(({ connection }) => connection.isClosed) && reserved() === 0);
  deaf.destroy();
});

test('during shutdown, the server serves one last request on each idle or new connection and then closes it', async (t) => {
  const { http, send } = await echo(t, {});
  const [idle, unused] = [send(GET), send(GET)];
  await until(() => idle.heard !== '' && unused.heard !== '');
  const closing = http.close(30_000);
  idle.heard = '';
  idle.socket.write(GET);
  for (const { closed } of [idle, send(GET)]) t.regex(await closed, / 200 .*Connection: close/s);
  await Promise.all([closing, unused.closed]);
  t.is(await send(GET).closed, '');
});

test('a large request body gets a 429 while other uploads use up the memory budget', async (t) => {
  const { send, reserved } = await echo(t, { bodyBytesMax: 200_000 });
  const hog = send(put(200_000, 199_999));
  await until(() => reserved() === 200_000);
  t.regex(await send(put(100_000)).closed, / 429 .*Retry-After/s);
  t.regex(await send(put(1000)).closed, / 200 /);
  hog.socket.destroy();
  await until(() => reserved() === 0);
  t.regex(await send(put(100_000)).closed, / 200 /);
  await until(() => reserved() === 0);
});

test('at its connection limit, the server evicts idle or unauthenticated connections, not busy ones', async (t) => {
  const { send, seen } = await echo(t, { connectionsMax: 1, unauthenticatedMax: 1 });
  const idle = send(GET);
  await until(() => idle.heard !== '');
  const busy = send(put(2, 1));
  await until(() => idle.socket.closed && seen.length === 2);
  t.is(await Promise.race([send('G').closed, send('G').closed]), '');
  t.regex(await send(put(0)).closed, / 429 /);
  busy.socket.write('y');
  t.regex(await busy.closed, / 200 .*xy$/s);
});

test('once the limit on keep-alive connections is reached, a further connection is closed after one response', async (t) => {
  const { send } = await echo(t, { keptAliveMax: 1 });
  const kept = send(GET);
  await until(() => kept.heard !== '');
  t.regex(await send(GET).closed, / 200 .*Connection: close/s);
  t.false(kept.socket.closed);
});

test('the server closes a connection that pipelines too many requests', async (t) => {
  const { send, seen } = await echo(t, {});
  await send(GET.repeat(1000)).closed;
  t.true(seen.length < 100);
});

test('the server sends 100 Continue only for a body that it will accept', async (t) => {
  const { send } = await echo(t, {});
  const expecting = (bytes: number): RawHttp => send(put(bytes, 0).replace('\r\n', '\r\nExpect: 100-continue\r\n'));
  t.regex(await expecting(2 ** 30).closed, /^HTTP\/1.1 413 /);
  const small = expecting(1);
  await until(() => small.heard.includes('100 Continue'));
});

test('R24: an error maps to HTTP 504 whenever it is unknown if the request took effect', (t) => {
  t.is(statusOf(new KeyvalError('KV_NO_QUORUM', '')), 503);
  t.is(statusOf(new KeyvalError('KV_OVERLOADED', '', { outcome: 'unknown' })), 504);
  t.is(statusOf(new KeyvalError('KV_AMBIGUOUS', '')), 504);
});

test('one user cannot occupy all connections and lock out another user', async (t) => {
  const { send, seen } = await echo(t, { connectionsMax: 8 });
  for (let count = 0; count < 7; count += 1) send(put(9, 1, 1));
  await until(() => seen.length === 7);
  t.regex(await send(put(1, 1, 1)).closed, / 429 /);
  t.regex(await send(put(1, 1, 2)).closed, / 200 /);
});

test('one user cannot use up the memory for large request bodies and lock out another user', async (t) => {
  const { send, reserved } = await echo(t, { bodyBytesMax: 800_000 });
  send(put(700_000, 699_999, 1));
  await until(() => reserved() === 700_000);
  t.regex(await send(put(100_000, 100_000, 1)).closed, / 429 /);
  t.regex(await send(put(100_000, 100_000, 2)).closed, / 200 /);
});

test('a single request body can use all the memory that is reserved for large bodies', async (t) => {
  const { send } = await echo(t, { bodyBytesMax: 2_000_000 });
  t.regex((await send(put(2_000_000, 2_000_000, 1)).closed).slice(0, 20), / 200 /);
});
