/** The dashboard's files, `/whoami`, and the rule that admits the dashboard's requests but no other origin's. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import test from 'ava';
import { routes } from '../../src/http/routes.ts';
import type { NodeOptions } from '../../src/index.ts';
import { httpOf, RawHttp } from '../helpers/http.ts';
import { FileNode, readyNode, startedNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

const FILES = {
  '/ui/': 'text/html; charset=utf-8',
  '/ui/app.js': 'text/javascript; charset=utf-8',
  '/ui/app.css': 'text/css; charset=utf-8',
  '/ui/icon.svg': 'image/svg+xml',
};
const BROWSER = { accept: 'text/html,application/xhtml+xml,*/*;q=0.8' };
const SCRIPT = { 'x-requested-with': 'keyval' };
const OTHER = 'https://other.example';
const SECRET = 'swordfish';
const shared = new FileNode();

test('GET / redirects a browser to the dashboard with a relative URL, but does not redirect other clients', async (t) => {
  const ask = httpOf((await startedNode(t, { secret: SECRET })).address);
  t.like(await ask('GET /', '', BROWSER), { status: 302, headers: { location: 'ui/', 'cache-control': 'no-store' } });
  t.like(await ask('GET /ui'), { status: 302, headers: { location: 'ui/' } });
  t.is((await ask('GET /', '', { accept: '*/*' })).status, 401);
  t.is((await ask('POST /', '', BROWSER)).status, 401);
  t.is((await ask('GET /', '', { accept: '*/*', authorization: `Bearer ${SECRET}` })).status, 404);
});

test('the error for an unknown path lists every route', async (t) => {
  const { message } = (await httpOf((await shared.node()).address)('GET /nothing')).json;
  t.regex(message, /are \/kv\/KEY, \/kv\/PREFIX\/, .*\/ui\/, \/livez and \/readyz$/);
  for (const path of routes.keys()) if (!/[?{]/.test(path)) t.true(message.includes(` ${path},`), path);
});

test("the dashboard's static files are served without a login, with security headers, in at most 150 KB of gzip", async (t) => {
  const ask = httpOf((await startedNode(t, { secret: SECRET })).address);
  let compressedBytes = 0;
  for (const [path, type] of Object.entries(FILES)) {
    const { status, headers, bytes } = await ask(`GET ${path}`, '', { 'accept-encoding': 'br, gzip' });
    t.is(status, 200);
    t.like(headers, { 'content-type': type, 'x-frame-options': 'DENY', 'x-content-type-options': 'nosniff' });
    t.like(headers, { 'content-encoding': 'gzip', 'cache-control': 'no-cache', vary: 'Accept-Encoding' });
    t.regex(`${headers['content-security-policy']}`, /^default-src 'none';.* frame-ancestors 'none'/);
    t.notRegex(`${headers['content-security-policy']}`, /unsafe|[*:]/);
    t.true(gunzipSync(bytes).equals((await ask(`GET ${path}`)).bytes));
    compressedBytes += bytes.length;
  }
  t.true(compressedBytes <= 150_000, `${compressedBytes} bytes`);
  const linked = [...(await ask('GET /ui/')).text.matchAll(/(?:href|src)="(.*?)"/g)].map(([, name]) => `/ui/${name}`);
  t.deepEqual(linked.sort(), Object.keys(FILES).slice(1).sort());
});

test('dashboard files are revalidated by ETag, and are sent uncompressed to a caller that does not accept gzip', async (t) => {
  const ask = httpOf((await shared.node()).address);
  const { headers, bytes } = await ask('GET /ui/app.js', '', { 'accept-encoding': 'gzip;q=0, identity' });
  const { etag = '' } = headers;
  t.is(headers['content-encoding'], undefined);
  t.like(await ask('GET /ui/app.js', '', { 'if-none-match': `"1", ${etag}` }), { status: 304, text: '' });
  t.is((await ask('GET /ui/app.css', '', { 'if-none-match': etag })).status, 200);
  t.like(await ask('HEAD /ui/app.js'), { status: 200, text: '', headers: { 'content-length': `${bytes.length}` } });
});

test('requests under /ui/ are rejected for an unknown file, an unsupported method or a host that is not allowed', async (t) => {
  const ask = httpOf((await shared.node()).address);
  for (const name of ['missing.js', '../package.json', '%00', 'app.js/', '__proto__'])
    t.like(await ask(`GET /ui/${name}`), { status: 404, json: { code: 'KV_NOT_FOUND' } });
  t.like(await ask('PUT /ui/app.js', 'x'), { status: 405, headers: { allow: 'GET, HEAD' } });
  t.is((await ask('GET /ui/', '', { host: 'other.example' })).status, 403);
});

test('a link from another site can open the dashboard, but not the API', async (t) => {
  const ask = httpOf((await shared.node()).address);
  const link = { ...BROWSER, 'sec-fetch-site': 'cross-site' };
  t.is((await ask('GET /', '', link)).status, 302);
  t.like(await ask('GET /ui/', '', link), { status: 200, headers: { 'cross-origin-opener-policy': 'same-origin' } });
  t.like(await ask('GET /ui/', '', BROWSER), { status: 200, headers: { 'cross-origin-opener-policy': undefined } });
  t.is((await ask('GET /whoami', '', link)).status, 403);
});

test('with --ui off, /ui/ responds with 404 and names the option', async (t) => {
  const { address } = await startedNode(t, { ui: 'off', secret: SECRET });
  const ask = httpOf(address);
  for (const path of ['/ui', '/ui/', '/ui/app.js']) {
    const { status, json } = await ask(`GET ${path}`, '', { ...BROWSER, 'sec-fetch-site': 'cross-site' });
    t.is(status, 404);
    t.regex(json.message, /disabled on this node \(--ui off\)/);
  }
  t.is((await ask('GET /', '', BROWSER)).status, 401);
  const write = { ...SCRIPT, origin: `http://${address}`, authorization: `Bearer ${SECRET}` };
  t.is((await ask('PUT /kv/k', 'v', write)).status, 403);
  const invalid = { ui: 'no' } as unknown as NodeOptions;
  await t.throwsAsync(startedNode(t, invalid), { code: 'KV_USAGE', message: /--ui must be on or off/ });
});

test("/whoami returns the caller's name and permissions, or a null user if there are no credentials", async (t) => {
  const users = join(folderFor(t), 'users.json');
  const many = Array.from({ length: 1001 }, (_, index) => `p${index}/`);
  const entries = [
    { name: 'anna', read: ['b/', 'ä/'], write: ['b/'] },
    { name: 'many', read: many },
  ];
  writeFileSync(users, usersText(entries));
  const { address } = await readyNode(t, { secret: SECRET, users });
  const whoami = (auth?: string, method = 'GET') => httpOf(address, { auth })(`${method} /whoami`);
  t.like(await whoami(), { status: 200, json: { user: null, acceptsLogins: true } });
  t.is((await whoami(undefined, 'HEAD')).status, 200);
  t.is((await whoami(undefined, 'POST')).status, 401);
  t.is((await whoami('anna:wrong')).status, 401);
  const permissions = { read: ['b/', 'ä/'], write: ['b/'], lock: [], admin: [] };
  t.deepEqual((await whoami(`anna:${PASSWORD}`)).json.user, { name: 'anna', permissions, truncated: false });
  const { user } = (await whoami(`many:${PASSWORD}`)).json;
  t.deepEqual([user.permissions.read.length, user.truncated], [1000, true]);
  const superuser = { name: null, permissions: { read: [''], write: [''], lock: [''], admin: [''] }, truncated: false };
  t.deepEqual((await whoami(`:${SECRET}`)).json, { user: superuser, acceptsLogins: true });
  const open = await httpOf((await shared.node()).address)('GET /whoami');
  t.deepEqual(open.json, { user: superuser, acceptsLogins: false });
});

test('a 401 response asks for Bearer instead of Basic authentication if the dashboard sent the request', async (t) => {
  const ask = httpOf((await startedNode(t, { secret: SECRET })).address);
  const challenge = async (headers: Record<string, string>): Promise<string> =>
    `${(await ask('GET /kv/k', '', headers)).headers['www-authenticate']}`;
  t.regex(await challenge(SCRIPT), /^Bearer /);
  t.regex(await challenge({}), /^Basic /);
  t.regex(await challenge({ 'x-requested-with': 'XMLHttpRequest' }), /^Basic /);
});

test('a write is accepted from the dashboard but rejected from a page of another origin', async (t) => {
  const { address } = await shared.node();
  const ask = httpOf(address);
  const origin = `http://${address}`;
  for (const headers of [
    { origin: OTHER },
    { origin: 'null' },
    { origin },
    { origin: OTHER, 'x-requested-with': 'XMLHttpRequest' },
    { origin: OTHER, 'sec-fetch-site': 'cross-site', ...SCRIPT },
    { origin: OTHER, 'sec-fetch-site': 'same-site', ...SCRIPT },
    { 'sec-fetch-site': 'cross-site', ...SCRIPT },
    { origin: 'http://other.example', host: 'other.example', 'sec-fetch-site': 'same-origin', ...SCRIPT },
  ])
    t.is((await ask('POST /kv/guarded', 'v', headers)).status, 403, JSON.stringify(headers));
  t.is((await ask('GET /kv/guarded')).status, 404);
  for (const headers of [{ origin }, { origin, 'sec-fetch-site': 'same-origin' }]) {
    const reply = await ask('PUT /kv/guarded', 'v', { ...headers, ...SCRIPT });
    t.like(reply, { status: 200, headers: { 'access-control-allow-origin': undefined } });
  }
});

test('a CORS preflight response never allows X-Requested-With, even for an origin in httpOrigins', async (t) => {
  const ask = httpOf((await startedNode(t, { httpOrigins: ['https://app.example'] })).address);
  const preflight = { 'access-control-request-method': 'PUT', 'access-control-request-headers': 'x-requested-with' };
  t.is((await ask('OPTIONS /kv/k', '', { ...preflight, origin: OTHER })).status, 403);
  const { status, headers } = await ask('OPTIONS /kv/k', '', { ...preflight, origin: 'https://app.example' });
  t.is(status, 204);
  t.notRegex(`${headers['access-control-allow-headers']}`, /x-requested-with|\*/i);
});

test("a WebSocket from an unlisted origin gets 403 even with the dashboard's X-Requested-With header", async (t) => {
  const { address } = await shared.node();
  const head = [
    'GET / HTTP/1.1',
    `Host: ${address}`,
    `Origin: http://${address}`,
    'X-Requested-With: keyval',
    'Connection: Upgrade',
    'Upgrade: websocket',
    'Sec-WebSocket-Version: 13',
    `Sec-WebSocket-Key: ${Buffer.alloc(16).toString('base64')}`,
  ];
  t.regex(await new RawHttp(address, `${head.join('\r\n')}\r\n\r\n`).closed, /^HTTP\/1.1 403 .*--http-origins/s);
});
