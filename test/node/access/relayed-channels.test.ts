import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { RELAY_PREFIX } from '../../../src/base/redis-databases.ts';
import { finish, StepCounter } from '../../../src/base/steps.ts';
import { User } from '../../../src/node/access/user.ts';
import { bytesOfText } from '../../../src/redis/reply.ts';
import { connect } from '../../helpers/connect.ts';
import { httpOf } from '../../helpers/http.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';
import { redisClient } from '../../redis/support/clients.ts';

test('permissions for redis/ cover its keys, but only the Redis channels that the user may use', async (t) => {
  const users = join(folderFor(t), 'users.json');
  const granted = ['redis/', 'news', `${RELAY_PREFIX}named`];
  writeFileSync(users, usersText([{ name: 'app', read: granted, write: granted }]));
  const { address } = await readyNode(t, { secret: 's', users });
  const subscriber = await redisClient(t, address);
  await subscriber.call('AUTH', 's');
  for (const name of ['orders', 'news']) await subscriber.call('SUBSCRIBE', name);
  await using kv = await connect(address, { user: 'app', password: PASSWORD });
  const channel = `${RELAY_PREFIX}orders`;
  const forbidden = { code: 'KV_FORBIDDEN', message: /the channel 'orders'/ };
  await t.throwsAsync(kv.publish(channel, 'forged'), forbidden);
  await t.throwsAsync(
    kv.atomic([
      { put: channel, value: 'v' },
      { publish: channel, value: 'forged' },
    ]),
    forbidden,
  );
  await t.throwsAsync(kv.subscribe({ channel }), forbidden);
  for (const prefix of ['redis/', 'redis/{ch', RELAY_PREFIX, `${RELAY_PREFIX}n`])
    await t.throwsAsync(kv.subscribe({ prefix }), { code: 'KV_FORBIDDEN' });
  for (const range of [{ channel: 'redis/' }, { prefix: 'redis/{db1}/' }, { prefix: `${RELAY_PREFIX}named` }]) {
    await using _ = await kv.subscribe(range);
  }

  const http = httpOf(address, { auth: `app:${PASSWORD}` });
  const path = `/channel/${encodeURI(channel)}`;
  t.is((await http(`POST ${path}`, 'forged')).status, 403);
  t.is((await http('POST /atomic', JSON.stringify([{ publish: channel, value: 'forged' }]))).status, 403);
  for (const target of [path, '/channel/redis/']) t.is((await http(`GET ${target}`)).status, 403);

  // For a Redis client, this name is a different channel.
  const redis = await redisClient(t, address);
  await redis.call('AUTH', 'app', bytesOfText(PASSWORD));
  t.is(await redis.call('PUBLISH', channel, 'forged'), 0);
  await kv.put(channel, 'a key');
  t.is(await kv.deletePrefix('redis/'), 1);
  await kv.publish(`${RELAY_PREFIX}news`, 'allowed');
  t.deepEqual(await subscriber.next(), ['message', 'news', 'allowed']);
});

test('a user that loses a grant for relayed channels has lost a permission, even if it retains redis/', (t) => {
  const { permissions } = new User('app', { read: ['redis/', `${RELAY_PREFIX}news`] });
  const retains = (...read: string[]): boolean =>
    finish(new User('app', { read }).permissions.includes(permissions, new StepCounter()));
  t.deepEqual(
    [retains('redis/'), retains('redis/', RELAY_PREFIX), retains('redis/', 'n'), retains('')],
    [false, true, true, true],
  );
});
