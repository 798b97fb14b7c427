import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { connectionsText } from '../../../src/cli/commands/connections.ts';
import { bytesOfText } from '../../../src/redis/reply.ts';
import { connect } from '../../helpers/connect.ts';
import { httpOf } from '../../helpers/http.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';
import { redisClient } from '../../redis/support/clients.ts';

test('`keyval connections` lists each connection with its name, role and traffic counters', async (t) => {
  const node = await readyNode(t);
  await using kv = await connect([node.address], { name: 'who asks' });
  await kv.put('key', 'value');
  const [own] = await kv.connections();
  const facts = own?.connections.find(({ name }) => name === 'who asks');
  t.is(facts?.role, 'client');
  t.true((facts?.framesIn ?? 0) >= 3);
  t.true((facts?.bytesIn ?? 0) > 100);
  t.false(facts?.paused);
  t.is(facts?.tls, 'TEST_TLS_OPTIONS' in process.env, 'encrypted under npm run test:transport -- tls');
  const text = connectionsText(await kv.connections());
  t.regex(text, /NODE +FROM +NAME +ROLE +AGE/);
  t.regex(text, /who asks +client/);
});

test('`keyval connections` reports an unreachable node as down instead of failing', (t) => {
  const error = { code: 'KV_UNREACHABLE', message: '10.0.0.2:6234 does not answer' };
  const text = connectionsText([
    { endpoint: '10.0.0.1:6234', connections: [], error: null },
    { endpoint: '10.0.0.2:6234', connections: [], error },
  ]);
  t.regex(text, /\n10\.0\.0\.2:6234 is down: KV_UNREACHABLE: /);
});

test('only an admin lists clients, and sees the user, name and protocol of each as text', async (t) => {
  const users = join(folderFor(t), 'users.json');
  writeFileSync(users, usersText([{ name: 'app', read: [''], admin: ['app/'] }]));
  const { address } = await readyNode(t, { secret: 's', users });
  await using admin = await connect(address, { secret: 's' });
  await using app = await connect(address, { user: 'app', password: PASSWORD, name: 'a\n\u202e' });
  const redis = await redisClient(t, address);
  await redis.call('AUTH', 'app', bytesOfText(PASSWORD));
  await redis.call('CLIENT', 'SETNAME', 'cache');
  await t.throwsAsync(app.connections(), { code: 'KV_FORBIDDEN' });
  t.regex(`${await redis.call('CLIENT', 'LIST')}`, /^-NOPERM/);
  await httpOf(address, { auth: `app:${PASSWORD}` })('GET /kv/key', Buffer.alloc(0), { 'user-agent': 'web\t\x9b' });
  const found = await admin.connections();
  const text = connectionsText(found);
  t.regex(text, /app@a\\n\\u202e +client .* app +native/);
  t.regex(text, /127\.0\.0\.1:\d+ +cache +client .* app +redis +\d+ +3 /);
  t.regex(text, /127\.0\.0\.1:\d+ +web\\t\\u009b +client .* app +http +\d+ +1 /);
  const ids = found.flatMap((node) => node.connections.map(({ id }) => id));
  t.is(new Set(ids).size, ids.length);
});

test('`keyval connections` says how many connections a node omits', async (t) => {
  const { address } = await readyNode(t);
  await using kv = await connect(address);
  for (let at = 0; at < 110; at += 1) await (await redisClient(t, address)).call('PING');
  t.regex(connectionsText(await kv.connections()), / omits 11 connections /);
});
