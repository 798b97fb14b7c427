/** `npm run fuzz -- redis`: compares keyval's Redis gateway with a real `redis-server`. */
import { join } from 'node:path';
import { ExitCode } from '../../../src/errors.ts';
import { freeAddresses } from '../../cluster/addresses.ts';
import { buildEntry, root } from '../../cluster/checkout.ts';
import { ProcessCluster } from '../../cluster/cluster.ts';
import { integer, runTool, seed, usage } from '../../options.ts';
import { RedisServer } from '../../redis.ts';
import { REFERENCE_ADVICE, referenceRedis } from '../../redis-program.ts';
import { compareServers, differenceText, NODE_ARGS, REDIS_ARGS, Report, saveDifferences } from './differential.ts';

const PROGRESS_MS = 10_000;

await runTool(
  {
    name: 'fuzz -- redis',
    about: 'Sends the same random commands, MULTI blocks and scripts to keyval and to Redis, and compares the replies.',
    notes: 'Exit codes: 0 only accepted differences; 1 another difference; 2 invalid options.',
    options: {
      seed: seed('random seed for the commands'),
      commands: integer('number of commands to compare', 100_000),
      database: integer(
        'Redis database; from 1 on, keys have no tags, nodes no flags, and values up to 1 MiB',
        0,
        0,
        15,
      ),
      nodes: integer('number of keyval nodes', 3, 1, 9),
      port: integer('lowest port for the nodes', 27_440, 1024, 65_000),
      history: integer('number of commands to print for each difference', 20),
    },
  },
  async (options) => {
    if (referenceRedis() === undefined) throw usage(`Redis 7.2 is not installed; ${REFERENCE_ADVICE}`);
    console.log(`seed ${options.seed}`);
    await using redis = await RedisServer.start(REDIS_ARGS);
    const addresses = await freeAddresses(options.nodes, options.port);
    const args = options.database === 0 ? NODE_ARGS : [];
    await using cluster = await ProcessCluster.start({ addresses, entry: await buildEntry(), args });
    const servers = { redis: `127.0.0.1:${redis.port}`, keyval: cluster.endpoints, database: options.database };
    const report = new Report();
    setInterval(() => console.error(`${report.total} commands so far`), PROGRESS_MS).unref();
    await cluster.whileServing(compareServers(servers, options.seed, options.commands, report));
    for (const difference of report.differences) console.log(differenceText(difference, options.history));
    for (const [name, count] of report.accepted) console.log(`accepted in ${count} replies: ${name}`);
    console.log(
      `${report.total} commands with ${report.commands.size} names, ${report.wrongType} of a wrong type, ${report.large} above 64 KiB, ${report.differences.length} differences`,
    );
    if (report.differences.length === 0) return ExitCode.ok;
    console.log(`saved in ${saveDifferences(report, options, join(root, '.cache', 'redis-differences'))}`);
    return ExitCode.error;
  },
);
