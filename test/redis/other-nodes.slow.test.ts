import { hash } from 'node:crypto';
import test from 'ava';
import { reservePort } from '../../tools/reserve-port.ts';
import type { RespClient } from '../../tools/resp-client.ts';
import { servingCluster } from '../helpers/process-cluster.ts';
import { secretFile } from '../helpers/secret-file.ts';
import { PASSWORD, rawUser, usersText } from '../helpers/users.ts';
import { inTurn, redisClient } from './support/clients.ts';
import { fill, scanAll, scanPages } from './support/scans.ts';

type Three = [RespClient, RespClient, RespClient];

const USERS = [
  { name: 'shop', read: ['shop:'], write: ['shop:'] },
  { name: 'root', read: [''], write: [''], admin: [''] },
];
const NOSCRIPT = '-NOSCRIPT No matching script. Please use EVAL.';
const MISSING = hash('sha1', 'return 0');

test('three nodes share the cursors and scripts of each user, and scan on after one is killed', async (t) => {
  const files = ['--secret-file', secretFile(t, 'swordfish'), '--users', secretFile(t, usersText(USERS))];
  const cluster = await servingCluster(t, await reservePort(), { args: [...files, '--redis-flush'] });
  const logIn = async (user: string, address: string): Promise<RespClient> => {
    const client = await redisClient(t, address);
    t.is(await client.call('AUTH', user, Buffer.from(PASSWORD).toString('latin1')), '+OK');
    return client;
  };
  const first = await logIn('shop', cluster.node(0).address);
  t.is(await first.call('EVALSHA', MISSING, 0), NOSCRIPT, 'the other nodes have not loaded their gateways');
  const logInAtAll = (user: string) => Promise.all(cluster.endpoints.map((at) => logIn(user, at))) as Promise<Three>;
  const [shop, root] = [await logInAtAll('shop'), await logInAtAll('root')];

  // A user with a prefix
  const stable = await fill(first, 'shop:\xe9', 60);
  await fill(root[0], 'other:', 5);
  for (const line of ['SCAN 0', 'SCAN 0 MATCH sho*', 'KEYS *shop:*', 'DBSIZE', 'FLUSHDB'])
    t.regex(`${await inTurn(first, line)}`, /^-NOPERM user 'shop'/, line);
  const [cursor] = (await first.call('SCAN', 0, 'MATCH', 'shop:*')) as [string];
  for (const client of root) t.regex(`${await client.call('SCAN', cursor)}`, /^-ERR invalid cursor/);

  // Keys that change during a scan through all nodes
  const seen: string[] = [];
  for await (const page of scanPages(shop, 'MATCH', 'shop:*', 'COUNT', 7)) {
    seen.push(...page);
    await first.pipeline(['DEL', page[0] as string], ['SET', `${stable[seen.length % 60]}+`, 'new']);
  }
  t.deepEqual(
    seen.filter((key) => !key.endsWith('+')),
    stable,
  );
  t.is(new Set(seen).size, seen.length);

  // Scripts
  const sha = (await first.call('SCRIPT', 'LOAD', 'return "\xff"')) as string;
  t.is(await shop[1].call('EVALSHA', sha, 0), '\xff');
  t.deepEqual(await shop[2].call('SCRIPT', 'EXISTS', sha, MISSING, 'x'), [1, 0, 0]);
  t.deepEqual(await inTurn(root[1], `EVALSHA ${sha} 0`, 'SCRIPT FLUSH'), [NOSCRIPT, '+OK']);
  t.deepEqual(await inTurn(shop[2], `EVALSHA ${sha} 0`, 'SCRIPT FLUSH'), ['\xff', '+OK']);
  for (const client of shop) t.is(await client.call('EVALSHA', sha, 0), NOSCRIPT);

  // Even an administrator may not send the query of a node.
  const raw = await rawUser(cluster.node(0).address, 'root');
  t.teardown(() => void raw.socket.destroy());
  const query = { command: 'redis', action: 'get-cursor', user: 'shop', id: cursor };
  t.regex((await raw.request('CLUS', 1, Buffer.from(JSON.stringify(query)))).body.toString(), /requires the secret/);

  // A killed node
  const all = (await root[1].call('KEYS', '*')) as string[];
  const [surviving, firstPage] = (await root[1].call('SCAN', 0)) as [string, string[]];
  const loaded = (await shop[1].call('SCRIPT', 'LOAD', 'return 2')) as string;
  await cluster.node(0).kill();
  t.deepEqual(await inTurn(shop[2], `EVALSHA ${MISSING} 0`, `EVALSHA ${loaded} 0`), [NOSCRIPT, 2]);
  t.regex(`${await shop[2].call('SCAN', cursor, 'MATCH', 'shop:*')}`, /^-ERR invalid cursor .* its node is down/);
  t.deepEqual(await root[2].call('SCAN', surviving, 'COUNT', 1000), ['0', all.slice(firstPage.length)]);
  t.deepEqual(await scanAll(root.slice(1)), all);
  t.deepEqual(await inTurn(root[2], 'SCRIPT FLUSH', 'DBSIZE', 'FLUSHALL', 'DBSIZE'), ['+OK', all.length, '+OK', 0]);
});
