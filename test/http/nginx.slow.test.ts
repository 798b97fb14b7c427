/** The HTTP API behind nginx with examples/nginx.conf. */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer as createHttpServer, type ServerResponse } from 'node:http';
import { type AddressInfo, connect, createServer, type Server } from 'node:net';
import type { ExecutionContext } from 'ava';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { httpOf, RawHttp } from '../helpers/http.ts';
import { needs } from '../helpers/needs.ts';
import { startNginx } from '../helpers/nginx.ts';
import { readyNode } from '../helpers/node.ts';

const test = needs('nginx').serial;

async function listening(t: ExecutionContext, server: Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Forwards requests to the node and closes the connection instead of replying, like a node that dies after a write. */
function replyDropper(t: ExecutionContext, address: string): Promise<string> {
  const { hostname, port } = new URL(`http://${address}`);
  const relay = createServer((caller) => {
    const node = connect(Number(port), hostname);
    caller.on('error', () => undefined).pipe(node);
    node.once('data', () => {
      caller.destroy();
      node.destroy();
    });
  });
  return listening(t, relay);
}

test('nginx does not retry a write whose reply is lost, and reports the outcome as unknown', async (t) => {
  const { address } = await readyNode(t);
  const direct = httpOf(address);
  const { etag = '' } = (await direct('PUT /kv/counter', '1')).headers;
  const proxy = await startNginx(t, { upstreams: [await replyDropper(t, address), address] });
  const reply = await httpOf(proxy.address)('PUT /kv/counter', '2', { 'if-match': etag });
  t.like(reply, { status: 504, json: { code: 'KV_AMBIGUOUS', outcome: 'unknown' } });
  t.is((await direct('GET /kv/counter')).text, '2');
});

test('nginx does not retry a deletion whose reply is lost', async (t) => {
  const { address } = await readyNode(t);
  await httpOf(address)('PUT /kv/page.html', '1');
  const proxy = await startNginx(t, { upstreams: [await replyDropper(t, address), address] });
  t.like(await httpOf(proxy.address)('DELETE /kv/page.html?strict'), { status: 504, json: { outcome: 'unknown' } });
});

test('nginx does not retry a write whose reply is lost on a reused connection', async (t) => {
  let writes = 0;
  const upstream = createHttpServer(({ method, socket }, response) => {
    if (method === 'GET') return void response.end();
    writes += 1;
    socket.destroy();
  });
  const proxy = await startNginx(t, { upstreams: [await listening(t, upstream)] });
  await (await fetch(`http://${proxy.address}/kv/a`)).text();
  t.like(await httpOf(proxy.address)('PUT /kv/a', '1'), { status: 504, json: { outcome: 'unknown' } });
  t.is(writes, 1);
});

test('nginx gives lock waits and prefix deletions a longer timeout than ordinary writes', async (t) => {
  const held: ServerResponse[] = [];
  const frozen = await listening(
    t,
    createHttpServer((_, response) => void held.push(response)),
  );
  const upstreams = [`127.0.0.1:${await reservePort()}`, frozen];
  const edits = [['proxy_read_timeout 30s', 'proxy_read_timeout 1s']] as const;
  const { address } = await startNginx(t, { upstreams, edits });
  const ask = (line: string): Promise<Response> => {
    const [method = '', path] = line.split(' ');
    return fetch(`http://${address}${path}`, { method });
  };
  const slow = ['POST /lock/a?lease=5s&wait=1m', 'DELETE /kv/a/', 'DELETE /kv/a/?all', 'DELETE /kv?prefix=a'];
  const waiting = slow.map((line) => ask(line));
  await until(() => held.length === slow.length);
  const quick = ['PUT /kv/a', 'DELETE /kv/a', 'DELETE /kv?key=a/', 'POST /lock/a', 'PUT /lock/a', 'POST /atomic'];
  for (const reply of await Promise.all(quick.map((line) => ask(line))))
    t.like(await reply.json(), { code: 'KV_AMBIGUOUS' });
  held[0]?.destroy();
  for (const response of held.slice(1)) response.end();
  t.deepEqual((await Promise.all(waiting)).map(({ status }) => status).sort(), [200, 200, 200, 504]);
  t.is(held.length, slow.length + quick.length);
});

test('nginx sends a write to the next node if the write did not reach the first node', async (t) => {
  const { address } = await readyNode(t);
  const upstreams = [`127.0.0.1:${await reservePort()}`, `127.0.0.1:${await reservePort()}`, address];
  for (const value of [Buffer.from('small'), randomBytes(3 * 1024 * 1024)]) {
    const proxy = await startNginx(t, { upstreams });
    t.is((await httpOf(proxy.address)('PUT /kv/a//b%2F', value)).status, 200);
    t.true((await httpOf(address)('GET /kv/a//b%2F')).bytes.equals(value));
  }
});

test('nginx sends a request to the next node if the first node responds with 503', async (t) => {
  const { address } = await readyNode(t);
  const stopping = createHttpServer((_, response) => response.writeHead(503).end());
  const upstreams = [await listening(t, stopping), address];
  for (const line of ['PUT /kv/a', 'GET /kv/a', 'POST /lock/a', 'POST /lock/b?wait=1s'])
    t.is((await httpOf((await startNginx(t, { upstreams })).address)(line)).status, 200, line);
});

test('nginx passes on the 429 of a full quota, and does not try another node', async (t) => {
  const node = await readyNode(t);
  await using kv = await node.client();
  await kv.admin().setPolicy('a', { quotaBytes: 2 ** 20 });
  await kv.put('a', 'v'.repeat(2 ** 20 - 100));
  const accepting = createHttpServer((_, response) => response.writeHead(200).end());
  const { address } = await startNginx(t, { upstreams: [node.address, await listening(t, accepting)] });
  t.like(await httpOf(address)('PUT /kv/ab', 'v'.repeat(100)), {
    status: 429,
    headers: { 'retry-after': '1' },
    json: { code: 'KV_OUT_OF_MEMORY' },
  });
});

test('requests get 503 while all nodes are down, and succeed as soon as a node is back', async (t) => {
  const ports = [await reservePort(), await reservePort(), await reservePort()];
  const ask = httpOf((await startNginx(t, { upstreams: ports.map((port) => `127.0.0.1:${port}`) })).address);
  const lines = ['PUT /kv/a', 'GET /kv/a', 'DELETE /kv/a', 'DELETE /kv/a/?all'];
  const unavailable = { status: 503, headers: { 'retry-after': '1' }, json: { outcome: 'not-done' } };
  for (const line of lines) t.like(await ask(line), unavailable, line);
  await readyNode(t, { port: ports[2] as number });
  for (const line of lines) t.is((await ask(line)).status, 200, line);
});

test('while all nodes are down, nginx sends an EventSource an error event, not 503, so that it retries', async (t) => {
  const ask = httpOf((await startNginx(t, { upstreams: [`127.0.0.1:${await reservePort()}`] })).address);
  const accept = { accept: 'text/event-stream' };
  for (const path of ['/kv/a.html?watch', '/kv?prefix=a&watch=true&values=0', '/channel/a', '/channel?prefix=a']) {
    const { status, headers, text } = await ask(`GET ${path}`, '', accept);
    t.like({ status, ...headers }, { status: 200, 'content-type': 'text/event-stream' });
    t.is(headers['access-control-allow-origin'], '*');
    t.regex(text, /^retry: 1000\nevent: error\ndata: \{"code":"KV_UNREACHABLE".*\}\n\n$/);
    t.is((await ask(`GET ${path}`)).status, 503);
  }
  for (const path of ['/kv/a', '/kv/a?watch=false', '/kv?key=watch', '/kv?key=/channel/'])
    t.is((await ask(`GET ${path}`, '', accept)).status, 503, path);
});

test('nginx retries a read on the next node if the reply is lost', async (t) => {
  const { address } = await readyNode(t);
  await httpOf(address)('PUT /kv/a//b%2F', 'value');
  const proxy = await startNginx(t, { upstreams: [await replyDropper(t, address), address] });
  t.like(await httpOf(proxy.address)('GET /kv/a//b%2F'), { status: 200, text: 'value' });
});

test('nginx forwards a WebSocket handshake and then relays bytes in both directions', async (t) => {
  const upstream = createHttpServer().on('upgrade', ({ headers }, socket) => {
    socket.write(`HTTP/1.1 101 Switching Protocols\r\nUpgrade: ${headers.upgrade}\r\nConnection: upgrade\r\n\r\n`);
    socket
      .on('error', () => undefined)
      .once('data', (bytes) => socket.end(`${bytes} ${headers.host} ${headers.origin}`));
  });
  const proxy = await startNginx(t, { upstreams: [await listening(t, upstream)] });
  const head = 'Host: kv.example.com\r\nOrigin: https://app.example\r\nUpgrade: websocket\r\nConnection: Upgrade';
  const raw = new RawHttp(proxy.address, `GET / HTTP/1.1\r\n${head}\r\n\r\n`);
  await until(() => raw.heard.includes('\r\n\r\n'));
  raw.socket.write('ping');
  t.regex(await raw.closed, /^HTTP\/1.1 101.*\r\nping kv.example.com https:\/\/app.example$/s);
});

test('a value of the maximum size can be uploaded and downloaded through nginx', async (t) => {
  const { address } = await readyNode(t);
  const ask = httpOf((await startNginx(t, { upstreams: [address] })).address);
  const value = randomBytes(64 * 1024 * 1024);
  t.is((await ask('PUT /kv/large', value)).status, 200);
  t.true((await ask('GET /kv/large')).bytes.equals(value));
});

test('a node behind nginx checks the Host and Origin headers of the original caller', async (t) => {
  const { address } = await readyNode(t, { httpHosts: ['kv.example.com'], httpOrigins: ['https://app.example'] });
  const ask = httpOf((await startNginx(t, { upstreams: [address] })).address);
  t.is((await ask('PUT /kv/k', 'v', { host: 'kv.example.com', origin: 'https://app.example' })).status, 200);
  t.is((await ask('PUT /kv/k', 'v', { host: 'other.example' })).status, 403);
  t.is((await ask('GET /kv/k', '', { host: 'kv.example.com', origin: 'https://other.example' })).status, 403);
});

test('a key passed as ?key= is unchanged by a proxy that rewrites paths', async (t) => {
  const { address } = await readyNode(t);
  const rewriting = 'location /keyval/ { proxy_pass http://keyval/; }\nlocation / {';
  const proxy = await startNginx(t, { upstreams: [address], edits: [['location / {', rewriting]] });
  const ask = httpOf(proxy.address);
  const proxied = async (line: string): Promise<number> => {
    const reply = await new RawHttp(proxy.address, `${line} HTTP/1.0\r\nHost: localhost\r\n\r\n`).closed;
    return Number(reply.split(' ')[1]);
  };
  const keys = ['.', 'a/', 'a/../b', 'a//b', 'a/1'];
  for (const key of keys) t.is(await proxied(`PUT /keyval/kv?key=${key}`), 200);
  t.is(await proxied('DELETE /keyval/kv/a%2F'), 400);
  t.deepEqual((await ask('GET /kv/')).json, keys);
  t.is(await proxied('DELETE /keyval/kv?key=a/'), 200);
  t.deepEqual((await ask('GET /kv/')).json, keys.toSpliced(1, 1));
});

test('very long keys pass through nginx in URLs and in Location and Link headers', async (t) => {
  const { address } = await readyNode(t);
  const ask = httpOf((await startNginx(t, { upstreams: [address] })).address);
  const [long, longer] = ['a'.repeat(7990), '%ff'.repeat(5300)];
  t.is((await ask(`POST /kv/${long}`)).headers.location, `/kv/${long}`);
  for (const end of ['1', '2']) t.is((await ask(`PUT /kv?key=${longer}${end}`)).status, 200);
  const next = /<(.*)>/.exec(`${(await ask('GET /kv/?limit=2')).headers.link}`)?.[1];
  const rest = (await ask(`GET /kv/${next}`)).json.map(({ key64 }: { key64: string }) => atob(key64).at(-1));
  t.deepEqual(rest, ['2']);
});

test('a waiting lock request survives an nginx reload, and leaves the queue when its caller disconnects', async (t) => {
  const node = await readyNode(t);
  const client = await node.client();
  t.teardown(() => client.close());
  const queued = (count: number): Promise<void> =>
    until(async () => (await client.admin().lock('job')).lock?.waiters.length === count);
  const proxy = await startNginx(t, { upstreams: [node.address] });
  const ask = httpOf(proxy.address, { agent: false });
  const { session } = (await ask('POST /lock/job?lease=1m')).json;
  const leaving = new RawHttp(proxy.address, 'POST /lock/job?wait=1h HTTP/1.1\r\nHost: localhost\r\n\r\n');
  await queued(1);
  const waiting = ask('POST /lock/job?wait=1h');
  await queued(2);
  proxy.reload();
  leaving.socket.destroy();
  await queued(1);
  t.is((await ask('DELETE /lock/job', '', { 'lock-session': session })).status, 200);
  t.is((await waiting).status, 200);
});
