/** Authentication and permissions over HTTP and HTTPS. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { Agent, get } from 'node:http';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { Logins } from '../../src/http/logins.ts';
import type { NodeOptions } from '../../src/index.ts';
import type { HttpExchange } from '../../src/io/http/http-exchange.ts';
import { type Access, SUPERUSER } from '../../src/node/access/access.ts';
import { Certificates } from '../../tools/certificates.ts';
import { until } from '../../tools/until.ts';
import { connect } from '../helpers/connect.ts';
import { type Answer, httpOf } from '../helpers/http.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

const USERS = [
  { name: 'anna', read: ['app/', '{shop}/'], write: ['app/', 'log/', '{shop}/'], lock: ['app/'] },
  { name: 'ben', certificate: 'ben', read: ['app/'], lock: ['app/'] },
];
const FORBIDDEN = { status: 403, json: { code: 'KV_FORBIDDEN' } };
const run = promisify(execFile);

async function guarded(t: ExecutionContext, options: NodeOptions = {}) {
  const users = join(folderFor(t), 'users.json');
  writeFileSync(users, usersText(USERS));
  const { address } = await readyNode(t, { secret: 'swordfish', users, ...options });
  // All callers share one connection, as they do behind a proxy.
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  const as = (name: string) => httpOf(address, { agent, auth: `${name}:${PASSWORD}` });
  return { address, users, anna: as('anna'), ben: as('ben'), nobody: as('nobody'), ask: httpOf(address, { agent }) };
}

needs('curl').serial(
  'the curl examples in docs/reference/http.md work over HTTPS for an authenticated user',
  async (t) => {
    using certificates = new Certificates();
    const { address, anna, ask } = await guarded(t, certificates.options);
    const page = readFileSync(new URL('../../docs/reference/http.md', import.meta.url), 'utf8');
    const commands = page
      .match(/(?<=```sh\n).*?(?=```)/gs)
      ?.join('')
      .replaceAll('http://127.0.0.1:6234', `https://${address}`);
    const env = { PATH: process.env.PATH, CURL_CA_BUNDLE: certificates.options.tlsCa, PASSWORD };
    const { stdout } = await run('sh', ['-ec', `curl() { command curl -u "anna:$PASSWORD" "$@"; }\n${commands}`], {
      env,
    });
    t.deepEqual(stdout.replace(/(?<="revision":")\d+/g, 'R').split('\n'), [
      '{"revision":"R"}',
      'hello["app/greeting"]',
      '{"revision":"R"}',
      'paid{"deleted":1}',
      '{"revision":"R"}',
      '[{"prefix":"app/flags/"},"app/greeting"]',
      '[{"key":"app/flags/beta","bytes":2,"revision":"R"}]',
      '{"revision":"R"}',
      '{"released":true}',
      '{"allowed":true,"remaining":95,"retryAfterMs":0}',
      '{"revision":"R","sum":"1","values":[]}',
      '{"revision":"R"}',
      '',
    ]);

    const curl = async (...args: string[]) =>
      (await run('curl', [...args, `https://${address}/kv/app/job`], { env })).stdout;
    const { cert, key } = certificates.authority.client('ben', 1);
    t.is(await curl('--cert', cert, '--key', key), 'done');
    t.regex(await curl('--cert', cert, '--key', key, '-X', 'DELETE'), /KV_FORBIDDEN/);
    t.regex(await curl(), /KV_UNAUTHORIZED/);
    using foreign = new Certificates();
    const forged = foreign.authority.client('ben', 1);
    t.regex(await curl('--cert', forged.cert, '--key', forged.key), /the client's certificate/);
    t.like(await anna('GET /kv/app/job'), FORBIDDEN, 'plain text');
    t.like(await ask('GET /readyz'), { status: 200 });
  },
);

test.serial('the node authenticates every request separately, even on a keep-alive connection', async (t) => {
  const { ask, anna, nobody, users } = await guarded(t);
  for (const path of ['/kv/app/', '/metrics', '/openapi.json']) {
    t.like(await anna(`GET ${path}`), { status: 200 });
    t.like(await ask(`GET ${path}`), { status: 401, headers: { connection: 'close' } });
  }
  const bearer = (token: string) =>
    ask('GET /kv/app/', Buffer.alloc(0), { authorization: `Bearer ${Buffer.from(token).toString('latin1')}` });
  for (const token of ['swordfish', ':swordfish', `anna:${PASSWORD}`]) t.like(await bearer(token), { status: 200 });
  t.like(await bearer('sardine'), { status: 401 });
  const undated = (reply: Answer): Answer => ({ ...reply, headers: { ...reply.headers, date: undefined } });
  t.deepEqual(undated(await bearer('anna:wrong')), undated(await nobody('GET /kv/app/')));
  t.like(await anna('GET /metrics'), { status: 200 });
  writeFileSync(users, usersText(USERS.slice(1)));
  await until(async () => (await anna('GET /metrics')).status === 401);
});

test.serial('key and lock routes reject a user who lacks the required permission', async (t) => {
  const { anna, ben, users } = await guarded(t);
  for (const line of ['GET /kv/log/1', 'GET /kv/x?local', 'GET /kv/', 'DELETE /kv/?all', 'POST /lock/log/1'])
    t.like(await anna(line), FORBIDDEN, line);
  for (const line of ['PUT /kv/app/1', 'POST /kv/app/1', 'DELETE /kv/app/1', 'DELETE /kv/app/'])
    t.like(await ben(line), FORBIDDEN, line);
  t.like(
    await ben('POST /kv', 'key=app/1&value=1', { 'content-type': 'application/x-www-form-urlencoded' }),
    FORBIDDEN,
  );
  t.like(await anna('PUT /kv/log/1', '', { 'fencing-token': '1' }), FORBIDDEN);
  const path = `/lock/app/1?session=${(await anna('POST /lock/app/1?lease=1m')).json.session}`;
  for (const method of ['PUT', 'DELETE']) t.like(await ben(`${method} ${path}`), { status: 409 });
  writeFileSync(users, usersText([{ name: 'anna' }]));
  await until(async () => (await anna('GET /kv/app/')).status === 403);
  t.like(await anna(`DELETE ${path}`), { status: 200 });
});

test.serial("a running download ends when the downloading user's account is removed", async (t) => {
  const { address, anna, users } = await guarded(t);
  await until(async () => (await anna('PUT /kv/app/large', Buffer.alloc(2 ** 25))).status === 200);
  const [response] = await once(get(`http://${address}/kv/app/large`, { auth: `anna:${PASSWORD}` }), 'response');
  t.is(response.statusCode, 200);
  writeFileSync(users, usersText([]));
  await until(async () => (await anna('GET /metrics')).status === 401);
  await t.throwsAsync(buffer(response), { code: 'ECONNRESET' });
});

test.serial('the metrics count rejected logins and permission errors, over HTTP and the binary protocol', async (t) => {
  const { address, anna, ask, nobody } = await guarded(t);
  await nobody('GET /kv/app/');
  await anna('GET /kv/other');
  const login = { user: 'anna', password: PASSWORD, connectTimeoutMs: 30_000, timeoutMs: 30_000 };
  await using kv = await connect(address, login);
  await t.throwsAsync(kv.get('other'), { code: 'KV_FORBIDDEN' });
  const lines = (await anna('GET /metrics')).text.split('\n');
  for (const series of [
    'keyval_logins_refused_total',
    'keyval_http_errors_total{status="401"}',
    'keyval_http_errors_total{status="403"}',
    'keyval_requests_total{kind="read"}',
    'keyval_request_errors_total{code="KV_FORBIDDEN"}',
  ])
    t.true(lines.includes(`${series} 1`), series);
  await ask('GET /kv/app/');
  t.regex((await anna('GET /metrics')).text, /^keyval_logins_refused_total 1$/m, 'no credentials, no login');
});

test('a node without authentication accepts only callers from a loopback address', async (t) => {
  const logins = new Logins({ isOpen: true } as Access);
  const from = (remoteHost: string) =>
    ({
      headers: { authorization: 'Bearer x' },
      connection: { remoteHost, info: {}, all: { admit: () => undefined } },
    }) as unknown as HttpExchange;
  await t.throwsAsync(logins.logIn(from('192.0.2.1')), { code: 'KV_UNAUTHORIZED' });
  const near = from('::ffff:127.0.0.1');
  await logins.logIn(near);
  t.deepEqual([logins.known(near), logins.known(from('::1'))], [SUPERUSER, null]);
});

test('a request with a disallowed Host or Origin gets 403, unless it is a health probe', async (t) => {
  const origin = 'https://app.example';
  const ask = httpOf((await readyNode(t, { httpHosts: ['KV.example'], httpOrigins: [`${origin}/`] })).address);
  for (const headers of [
    { host: '127.0.0.1.evil.example' },
    { origin: `${origin}.evil` },
    { origin: 'null' },
    { 'sec-fetch-site': 'cross-site' },
  ]) {
    t.like(await ask('POST /kv/k', '', headers), FORBIDDEN);
    t.like(await ask('GET /livez', '', headers), { status: 200 });
  }
  for (const host of ['kv.Example:80', 'localhost', '[::1]:1'])
    t.like(await ask('GET /kv/k', '', { host }), { status: 404 });
  const headers = { 'access-control-allow-origin': origin };
  t.like(await ask('OPTIONS /kv/k', '', { origin }), { status: 204, headers });
  t.like(await ask('PUT /kv/k', '', { origin }), { status: 200, headers });
  for (const wrong of ['*', 'null:', `${origin}/path`]) {
    await t.throwsAsync(readyNode(t, { httpOrigins: [wrong] }), { message: /^--http-origins/ });
    await t.throwsAsync(readyNode(t, { httpHosts: [wrong] }), { message: /^--http-hosts/ });
  }
});
