import { commandOf } from '../../src/redis/commands/table.ts';
import { compareServers, differenceText, NODE_ARGS, REDIS_ARGS } from '../../tools/fuzz/redis/differential.ts';
import { RedisServer } from '../../tools/redis.ts';
import { needs } from '../helpers/needs.ts';
import { servingCluster } from '../helpers/process-cluster.ts';

needs('redis-reference')(
  'three nodes reply to random commands and scripts in databases 0 and 1 as redis-server does',
  async (t) => {
    await using redis = await RedisServer.start(REDIS_ARGS);
    const { endpoints } = await servingCluster(t, 27_450, { args: NODE_ARGS });
    const servers = { redis: `127.0.0.1:${redis.port}`, keyval: endpoints };
    const report = await compareServers({ ...servers, database: 0 }, 1, 10_000);
    await compareServers({ ...servers, database: 1 }, 2, report.total + 5000, report);
    t.deepEqual(
      report.differences.map((difference) => differenceText(difference, 10)),
      [],
    );
    t.true(report.large > 0);
    t.true(report.wrongType > 0 && report.wrongType < report.total / 10);
    t.true([...report.commands.keys()].filter((name) => commandOf(name) !== undefined).length >= 140);
  },
);
