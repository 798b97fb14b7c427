/** The gossiped map over HTTP. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { reservePort } from '../../tools/reserve-port.ts';
import { httpOf } from '../helpers/http.ts';
import { readyNode, startedNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

const JSON_TYPE = { 'content-type': 'application/json; charset=utf-8' };

test('the gossiped key-value map is the same over HTTP (/vine) and in the embedded API (node.vine), and is separate from /kv', async (t) => {
  const { address, vine } = await readyNode(t);
  const ask = httpOf(address);
  t.like(await ask('PUT /vine/text', 'é'), { status: 200, json: { accepted: true } });
  await ask('PUT /vine/json', '{"a": 1}', JSON_TYPE);
  await ask('PUT /vine/bytes', 'a', { 'content-type': 'application/octet-stream' });
  await ask('PUT /vine?key=a//', Buffer.of(0xff));
  t.deepEqual(
    ['text', 'json', 'bytes', 'a//'].map((key) => vine.get(key)),
    ['é', { a: 1 }, Buffer.from('a'), Buffer.of(0xff)],
  );
  for (const [value, text, type] of [
    ['', '', 'string'],
    [[1], '[1]', 'json'],
    [Uint8Array.of(65), 'A', 'bytes'],
  ] as const) {
    vine.set('k', value);
    const headers = { 'x-value-type': type, 'content-type': 'application/octet-stream' };
    t.like(await ask('GET /vine/k'), { status: 200, text, headers });
  }
  t.is((await ask('GET /kv/k')).status, 404);
  t.like(await ask('DELETE /vine/k'), { status: 200, json: { accepted: true } });
  t.is(vine.get('k'), undefined);
  t.is((await ask('GET /vine/k')).status, 404);
});

test('listings of /vine (the gossiped key-value map) are sorted, and paged by count and by size', async (t) => {
  const { address, vine } = await readyNode(t);
  const ask = httpOf(address);
  const keys = Array.from({ length: 20 }, (_, index) => `p/${index + 10}`);
  for (const key of keys.toReversed()) vine.set(key, 'v'.repeat(65_536));
  vine.set('q', { a: 1 });
  for (const first of ['?prefix=p/&limit=16', '?prefix=p/&values']) {
    const page = await ask(`GET /vine${first}`);
    const rest = await ask(`GET /vine${/<(.*)>/.exec(`${page.headers.link}`)?.[1]}`);
    const listed = [page, rest].map(({ json }) => json.map((row: { key?: string }) => row.key ?? row));
    t.deepEqual(listed, [keys.slice(0, 16), keys.slice(16)]);
  }
  t.deepEqual((await ask('GET /vine/?after=p/29&values')).json, [{ key: 'q', value: '{"a":1}', type: 'json' }]);
});

test('a write to /vine (the gossiped key-value map) with an unsupported header, key or value is rejected and stores nothing', async (t) => {
  const { address, vine } = await readyNode(t);
  const ask = httpOf(address);
  for (const name of ['If-Match', 'If-None-Match', 'X-TTL', 'Fencing-Token'])
    for (const method of ['PUT', 'DELETE'])
      t.regex((await ask(`${method} /vine/k`, '', { [name]: '1' })).json.message, new RegExp(name));
  for (const key of ['%00reserved', '%FF', 'k'.repeat(513)])
    t.like(await ask(`PUT /vine/${key}`, 'v'), { status: 400, json: { code: 'KV_BAD_KEY' } });
  t.is((await ask('PUT /vine/k?ttlMs=1', 'v')).status, 400);
  t.is((await ask('PUT /vine/k', '{', JSON_TYPE)).status, 400);
  t.is((await ask('PUT /vine/k', Buffer.alloc(65_537))).status, 413);
  t.is((await ask('DELETE /vine/p/')).status, 405);
  t.deepEqual(vine.keys(), []);
});

test("a user's key permissions are enforced on /vine and /kv, whether the key is in the path, query or form", async (t) => {
  const users = join(folderFor(t), 'users.json');
  writeFileSync(users, usersText([{ name: 'anna', read: ['app/', 'ro/'], write: ['app/'] }]));
  const { address } = await readyNode(t, { secret: 'swordfish', users });
  const anna = httpOf(address, { auth: `anna:${PASSWORD}` });
  t.is((await httpOf(address)('GET /vine/app/k')).status, 401);
  for (const root of ['/vine', '/kv']) {
    for (const line of ['PUT ?key=app/k', 'GET /app/k', 'GET ?prefix=ro/', 'DELETE /app/k'])
      t.is((await anna(line.replace(' ', ` ${root}`))).status, 200, line);
    for (const line of ['PUT /ro/k', 'DELETE ?key=ro/k', 'GET /other', 'GET ?key=other', 'GET /', 'GET ?prefix=app'])
      t.is((await anna(line.replace(' ', ` ${root}`))).status, 403, line);
  }
  for (const line of ['DELETE /kv?prefix=ro/', 'POST /lock?key=app/k']) t.is((await anna(line)).status, 403, line);
  const form = { 'content-type': 'application/x-www-form-urlencoded' };
  t.is((await anna('POST /kv?overwrite', 'key=ro/k&value=v', form)).status, 403);
});

test('/vine (the gossiped key-value map) responds with 400 if gossip is off, and with 503 if the node has not joined a cluster', async (t) => {
  const off = httpOf((await readyNode(t, { gossip: 'off' })).address);
  const port = await reservePort();
  const listen = `127.0.0.1:${port}`;
  await startedNode(t, { listen, peers: [listen, `127.0.0.1:${port + 1}`] });
  for (const line of ['PUT /vine/k', 'GET /vine/k', 'DELETE /vine/k', 'GET /vine/']) {
    const { status, json } = await off(line);
    t.is(status, 400);
    t.regex(json.message, /--gossip off/);
    t.like(await httpOf(listen)(line), { status: 503, json: { code: 'KV_NO_QUORUM', outcome: 'not-done' } });
  }
});
