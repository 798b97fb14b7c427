/** Redis clients during a rolling upgrade from the newest release. */
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { startNode } from '../../src/index.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { library, released } from '../../tools/upgrade/versions.ts';
import { needs } from '../helpers/needs.ts';
import { folderFor } from '../helpers/notes.ts';
import { inTurn, redisClient } from './support/clients.ts';

const SCRIPT = "return redis.call('incr', KEYS[1])";

/** Returns functions that start a released or a current node as the member of a three-node cluster with an index. */
async function starters(t: ExecutionContext) {
  t.timeout(180_000);
  const version = await released();
  t.teardown(() => version[Symbol.asyncDispose]());
  const [old, port, folder] = [await library(version), await reservePort(), folderFor(t)];
  const peers = [1, 2, 3].map((host) => `127.0.0.${host}:${port}`);
  const starterOf = (start: typeof startNode) => (at: number) =>
    start({ peers, listen: peers[at] as string, data: join(folder, `${at}`), partitions: 8, logLevel: 'silent' });
  return { startReleased: starterOf(old.startNode), startCurrent: starterOf(startNode) };
}

needs('git-history')('Redis clients use keys, locks and scripts beside a released node', async (t) => {
  const { startReleased, startCurrent } = await starters(t);
  await using first = await startCurrent(0);
  await using second = await startCurrent(1);
  await using releasedNode = await startReleased(2);
  await Promise.all([first, second, releasedNode].map((node) => node.ready()));
  const client = await redisClient(t, first.address);

  const keys = Array.from({ length: 30 }, (_, at) => `k${at}`);
  for (const key of keys) {
    const lines = [`SET ${key} 1 NX PX 600000`, `SET ${key} 5 NX`, `INCR ${key}`, `PEXPIRE ${key} 600000`];
    t.deepEqual(await inTurn(client, ...lines), ['+OK', null, 2, 1]);
    t.is(await client.call('EVAL', SCRIPT, 1, key), 3);
    const [, handle] = (await client.call('KV.LOCK', key, 'WAIT', 60_000)) as string[];
    t.deepEqual(await inTurn(client, `GET ${key}`, `KV.UNLOCK ${key} ${handle}`), ['3', 1]);
  }
  t.deepEqual(new Set((await client.call('MGET', ...keys)) as string[]), new Set(['3']));
  t.deepEqual(((await client.call('KEYS', 'k*')) as string[]).sort(), keys.toSorted());
  t.deepEqual(await client.call('PUBSUB', 'NUMSUB', 'a'), ['a', 0]);
  for (const key of keys)
    t.deepEqual((await inTurn(client, `WATCH {${key}}new`, 'MULTI', `DEL ${key} {${key}}new`, 'EXEC')).at(-1), [1]);
});

needs('git-history')(
  'a subscriber receives each removal once beside released nodes and after their upgrade',
  async (t) => {
    const { startReleased, startCurrent } = await starters(t);
    await using first = await startCurrent(0);
    await using second = await startReleased(1);
    await using third = await startReleased(2);
    await Promise.all([first, second, third].map((node) => node.ready()));
    const events = await redisClient(t, first.address);
    await inTurn(events, 'PSUBSCRIBE __keyevent@0__:*', 'PSUBSCRIBE __keyevent@1__:*');
    const checkEvents = async (phase: string): Promise<void> => {
      const writer = await redisClient(t, third.address);
      const [expected, received]: [string[], string[]] = [[], []];
      for (let at = 0; at < 40; at += 1) {
        const [key, database] = [`${phase}${at}`, at < 36 ? 0 : 1];
        await inTurn(writer, `SELECT ${database}`, `SET ${key} 1`, `DEL ${key}`, `SET ${key} 1 PX 1`);
        expected.push(...['del', 'expired'].map((event) => `__keyevent@${database}__:${event} ${key}`));
      }
      while (received.length < expected.length) received.push(((await events.next()) as string[]).slice(-2).join(' '));
      t.deepEqual(received.sort(), expected.sort());
    };

    await checkEvents('before');
    await second.close();
    await using newSecond = await startCurrent(1);
    await newSecond.ready();
    await checkEvents('during');
    await third.close();
    await using newThird = await startCurrent(2);
    await newThird.ready();
    await checkEvents('after');
  },
);
