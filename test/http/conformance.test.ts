/** Requirements of RFC 9110 and RFC 9112. */
import test from 'ava';
import { httpOf, RawHttp } from '../helpers/http.ts';
import { FileNode } from '../helpers/node.ts';

const shared = new FileNode();

async function send(head: string): Promise<string> {
  return new RawHttp((await shared.node()).address, `${head}\r\nConnection: close\r\n\r\n`).closed;
}

test('a weak ETag satisfies If-None-Match but not If-Match', async (t) => {
  const ask = httpOf((await shared.node()).address);
  const { etag = '' } = (await ask('PUT /kv/tagged', 'v')).headers;
  t.is((await ask('GET /kv/tagged', '', { 'if-match': `W/${etag}` })).status, 412);
  t.is((await ask('GET /kv/tagged', '', { 'if-match': `W/"1", ${etag}` })).status, 200);
  const unchanged = await ask('GET /kv/tagged', '', { 'if-none-match': `W/${etag}` });
  t.like(unchanged, { status: 304, headers: { etag, 'cache-control': 'no-store' } });
});

test('every response has a Date header, even if the request cannot be parsed', async (t) => {
  for (const head of ['GET /kv/absent HTTP/1.0', 'GET /kv/a b c'])
    t.regex(await send(head), /\r\nDate: \w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT\r\n/);
});

test('the host of an absolute URL in the request line overrides the Host header', async (t) => {
  await (await shared.client()).put('a/../b', 'dots');
  t.regex(await send('GET HTTP://localhost:1/kv/a/../b HTTP/1.1\r\nHost: other.example'), /^HTTP\/1.1 200 .*dots$/s);
  t.regex(await send('GET http://localhost/kv?key=a/../b HTTP/1.1\r\nHost: localhost'), /dots$/);
  t.regex(await send('GET http://other.example/kv/a HTTP/1.1\r\nHost: localhost'), /^HTTP\/1.1 403 /);
});

test('an HTTP/1.1 request needs exactly one valid Host header, unless it is a health probe', async (t) => {
  for (const hosts of ['', '\r\nHost: localhost\r\nHOST: localhost', '\r\nHost: localhost/x'])
    t.regex(await send(`GET /kv/absent HTTP/1.1${hosts}`), /^HTTP\/1.1 400 .*KV_BAD_REQUEST/s);
  t.regex(await send('GET /kv/absent HTTP/1.0'), /^HTTP\/1.1 404 /);
  t.regex(await send('GET /livez HTTP/1.1'), /^HTTP\/1.1 200 /);
});
