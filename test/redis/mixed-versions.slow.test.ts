/** Redis clients during a rolling upgrade from the release with protocol version 5. */
import { join } from 'node:path';
import { startNode } from '../../src/index.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { library, RELEASED_VERSION_5, released } from '../../tools/upgrade/versions.ts';
import { needs } from '../helpers/needs.ts';
import { folderFor } from '../helpers/notes.ts';
import { inTurn, redisClient } from './support/clients.ts';

const SCRIPT = "return redis.call('incr', KEYS[1])";

needs('git-history')(
  'Redis clients use keys and locks beside a released node, and scripts as soon as that node is upgraded',
  async (t) => {
    t.timeout(180_000);
    await using version = await released(RELEASED_VERSION_5);
    const [old, port, folder] = [await library(version), await reservePort(), folderFor(t)];
    const peers = [1, 2, 3].map((host) => `127.0.0.${host}:${port}`);
    const optionsOf = (at: number) =>
      ({ peers, listen: peers[at] as string, data: join(folder, `${at}`), partitions: 8, logLevel: 'silent' }) as const;
    await using first = await startNode(optionsOf(0));
    await using second = await startNode(optionsOf(1));
    await using releasedNode = await old.startNode(optionsOf(2));
    await Promise.all([first, second, releasedNode].map((node) => node.ready()));
    const client = await redisClient(t, first.address);

    const keys = Array.from({ length: 30 }, (_, at) => `k${at}`);
    for (const key of keys) {
      const lines = [`SET ${key} 1 NX PX 600000`, `SET ${key} 5 NX`, `INCR ${key}`, `PEXPIRE ${key} 600000`];
      t.deepEqual(await inTurn(client, ...lines), ['+OK', null, 2, 1]);
      t.regex(`${await client.call('EVAL', SCRIPT, 1, key)}`, /^-ERR .*upgrade/);
      const [, handle] = (await client.call('KV.LOCK', key, 'WAIT', 60_000)) as string[];
      t.deepEqual(await inTurn(client, `GET ${key}`, `KV.UNLOCK ${key} ${handle}`), ['2', 1]);
    }
    t.deepEqual(new Set((await client.call('MGET', ...keys)) as string[]), new Set(['2']));
    t.deepEqual(((await client.call('KEYS', 'k*')) as string[]).sort(), keys.toSorted());
    await until(async () => `${await client.call('PUBSUB', 'NUMSUB', 'a')}`.includes(`${peers[2]} is too old`));

    await releasedNode.close();
    await using upgraded = await startNode(optionsOf(2));
    await upgraded.ready();
    for (const key of keys) await until(async () => (await client.call('EVAL', SCRIPT, 1, key)) === 3);
  },
);
