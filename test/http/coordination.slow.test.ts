/** Read locks, semaphores, channels and TTL changes over HTTP, with users and through a failover. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { httpOf } from '../helpers/http.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { servingCluster } from '../helpers/process-cluster.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';
import { EventReader } from './support/event-reader.ts';

const TAGS = [...'abcdefghijkl'];

test('channels, TTL changes and permits need permissions, and losing one ends a subscription or a wait', async (t) => {
  const users = join(folderFor(t), 'users.json');
  writeFileSync(users, usersText([{ name: 'anna', read: ['r/'], write: ['w/'], lock: ['l/'] }]));
  const { address } = await readyNode(t, { partitions: 4, secret: 'swordfish', users });
  const anna = { auth: `anna:${PASSWORD}` };
  const [ask, askAsRoot] = [httpOf(address, anna), httpOf(address, { auth: ':swordfish' })];
  const reads = ['GET /channel/', 'GET /channel?prefix=r', 'GET /channel/w/1'];
  const locks = ['POST /lock/r/1?mode=read', 'POST /lock/w/1?limit=2'];
  for (const line of [...reads, ...locks, 'POST /channel/r/1', 'PATCH /kv/r/1?persist'])
    t.like(await ask(line), { status: 403 }, line);
  const fence = { 'fencing-token': '1', 'fencing-key': 'w/1' };
  for (const line of ['POST /channel/w/1', 'PATCH /kv/w/1?persist'])
    t.like(await ask(line, '', fence), { status: 403 });
  t.like(await ask('POST /channel/w/1'), { status: 200 });
  t.like(await ask('PATCH /kv/w/1?persist'), { status: 404 });

  const reader = await (await EventReader.open(t, `http://${address}/channel/r/`, anna)).live();
  const { session } = (await askAsRoot('POST /lock/l/1?limit=1&lease=1m')).json;
  const waiting = ask('POST /lock/l/1?limit=1&wait=1m&lease=1m');
  await until(async () => (await askAsRoot('GET /locks?key=l/1')).json.lock?.waiterCount === 1);
  writeFileSync(users, usersText([{ name: 'anna', read: ['r/1'] }]));
  await reader.closed;
  t.like(reader.events.at(-1), { name: 'error', data: { code: 'KV_FORBIDDEN' } });
  await askAsRoot(`DELETE /lock/l/1?session=${session}`);
  t.like(await waiting, { status: 403 });
  t.like(await askAsRoot('POST /lock/l/1?limit=1'), { status: 200 });
});

test('a subscription to more than 256 partitions has short event IDs, and reports a gap when it resumes', async (t) => {
  const { address } = await readyNode(t, { partitions: 512 });
  const url = `http://${address}/channel/`;
  const { lastId } = await (await EventReader.open(t, url)).live();
  t.true(lastId.length < 100);
  const resumed = await EventReader.open(t, url, { headers: { 'last-event-id': lastId } });
  await until(() => resumed.names.includes('gap'));
  await httpOf(address)('POST /channel/a', 'next');
  await until(() => resumed.messages.length > 0);
  t.deepEqual(resumed.names, ['live', 'gap', 'message']);
});

test('read locks, permits and subscriptions continue at another node when the serving node dies', async (t) => {
  const cluster = await servingCluster(t, await reservePort(), { args: ['--partitions', '8', '--max-lease', '60s'] });
  const [doomed, survivor] = cluster.endpoints as [string, string];
  const [askDoomed, ask] = [httpOf(doomed), httpOf(survivor)];
  const open = async (address: string, headers = {}) =>
    (await EventReader.open(t, `http://${address}/channel/n/`, { headers })).live();
  const [cut, steady] = await Promise.all([open(doomed), open(survivor)]);
  const acquire = async (key: string, query: string) => {
    const { json } = await askDoomed(`POST /lock/${key}?lease=1m&wait=1m&${query}`);
    return { key, query, session: json.session };
  };
  const held = await Promise.all(
    TAGS.flatMap((tag) => [acquire(`r${tag}`, 'mode=read'), acquire(`s${tag}`, 'limit=1')]),
  );
  const statusOf = async (line: string): Promise<number> => {
    let status = 0;
    await until(async () => {
      ({ status } = await ask(line));
      return status !== 503;
    });
    return status;
  };
  // Every attempt has its own value, because an attempt that fails may have been published too.
  let attempts = 0;
  const acknowledged = new Set<string>();
  const publishTo = async (tag: string): Promise<boolean> => {
    const value = `${++attempts}`;
    const { status } = await ask(`POST /channel/n/${tag}`, value);
    if (status === 200) acknowledged.add(value);
    return status === 200;
  };
  const publish = () => Promise.all(TAGS.map((tag) => until(() => publishTo(tag))));

  await publish();
  await until(() => cut.messages.length > 0);
  await Promise.all([publish(), cluster.node(0).kill()]);
  await cut.closed;
  await publish();
  const resumed = await open(survivor, { 'last-event-id': cut.lastId });
  const streams = () => [steady.messages, [...cut.messages, ...resumed.messages]];
  await until(() =>
    streams().every((all) => all.filter(({ value }) => acknowledged.has(value)).length >= acknowledged.size),
  );
  for (const messages of streams()) {
    t.is(new Set(messages.map(({ value }) => value)).size, messages.length);
    for (const tag of TAGS) {
      const received = messages.filter(({ channel, value }) => channel === `n/${tag}` && acknowledged.has(value));
      const [first = 0, second = 0, third = 0] = received.map(({ value }) => Number(value));
      t.true(first < second && second < third);
    }
  }
  for (const { key, query, session } of held) {
    const rival = `POST /lock/${key}?${query === 'mode=read' ? 'mode=exclusive' : query}`;
    t.is(await statusOf(`PUT /lock/${key}?session=${session}`), 200);
    t.is(await statusOf(rival), 409);
    t.is(await statusOf(`DELETE /lock/${key}?session=${session}`), 200);
    t.is(await statusOf(rival), 200);
  }
});
