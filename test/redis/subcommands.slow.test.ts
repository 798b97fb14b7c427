/** `keyval import --dry-run` relies on the subcommands in the gateway's table. */
import { inspect } from 'node:util';
import { startNode } from '../../src/index.ts';
import { commandOf } from '../../src/redis/commands/table.ts';
import { RedisServer } from '../../tools/redis.ts';
import { needs } from '../helpers/needs.ts';
import { redisClient } from './support/clients.ts';

needs('redis')("the gateway's table lists exactly the subcommands that a node serves", async (t) => {
  await using server = await RedisServer.start([]);
  await using node = await startNode({ port: 0, logLevel: 'silent', partitions: 1 });
  await node.ready();
  const gateway = await redisClient(t, node.address);
  for (const id of (await server.client.call('COMMAND', 'LIST')) as string[]) {
    const [name = '', subcommand] = id.split('|');
    const table = commandOf(name)?.subcommands;
    if (subcommand === undefined || table === undefined) continue;
    const reply = await gateway.call(name, subcommand);
    t.is(Object.hasOwn(table, subcommand), !inspect(reply).includes('unknown subcommand'), id);
  }
});
