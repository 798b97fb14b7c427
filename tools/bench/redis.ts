/**
 * `npm run bench -- redis`: sends 80 % GET and 20 % SET through ioredis to three keyval nodes and to one Redis, in
 * alternating rounds, and compares their rates. In a `pool`, each loop has its own connection with one command in
 * flight. In a `pipeline`, the loops share three connections, which batch their commands.
 */
import { resolve } from 'node:path';
import { Redis } from 'ioredis';
import { Prng } from '../../src/base/prng.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { currentMachine, digits, machineText, medianOf, ratiosOf, spreadOf, spreadText, table } from '../figures.ts';
import { runLoops, type Step } from '../load.ts';
import { decimal, integer, runTool, someOf, text, usage } from '../options.ts';
import { isRedisInstalled, RedisServer } from '../redis.ts';
import { wrongValue } from './cases.ts';
import { alternate } from './sampling.ts';
import { type Cost, column, costOf } from './store/puts.ts';

const VALUE = 'v'.repeat(64);
const GET_PERCENT = 80;

/** Formats a system's medians, and the ratios of keyval's rounds to its own. */
function cellsOf(own: readonly Cost[], keyval: readonly Cost[]): string[] {
  return (['perSecond', 'micros'] as const).flatMap((field) => [
    digits(medianOf(column(own, field))),
    own === keyval ? '' : spreadText(spreadOf(ratiosOf(column(keyval, field), column(own, field)))),
  ]);
}

await runTool(
  {
    name: 'bench -- redis',
    about: 'Compares the rate of a Redis client on three keyval nodes with that on Redis. Needs redis-server.',
    options: {
      connections: someOf('one connection for each loop, or three shared ones', ['pool', 'pipeline']),
      database: integer('the number of the database', 1, 0, 15),
      keys: integer('number of keys', 10_000, 1, 10_000_000),
      against: text('path of another checkout, with its dependencies installed, to compare with this one', null),
      loops: integer('number of concurrent loops', 64, 3),
      rounds: integer('number of rounds, in each of which every system runs once', 7),
      seconds: decimal('length of one round for each system', 1),
      warmUp: decimal("each system's warm-up time, in seconds", 6),
      port: integer('the first port to try', 25_900, 1, 65_000),
    },
  },
  async ({ database, keys, against, loops, rounds, seconds, warmUp, port, ...options }) => {
    if (!isRedisInstalled()) throw usage('redis-server is not installed (apt-get install redis-server)');
    const machine = currentMachine();
    await using stack = new AsyncDisposableStack();
    const cluster = stack.use(await startBuiltCluster({ port }));
    const systems: Record<string, readonly { address: string; pid: number }[]> = { keyval: cluster.nodes };
    if (against !== null)
      systems['the other checkout'] = stack.use(await startBuiltCluster({ port, checkout: resolve(against) })).nodes;
    const redis = stack.use(await RedisServer.start());
    systems['one Redis'] = [{ address: `127.0.0.1:${redis.port}`, pid: redis.pid }];
    const random = new Prng(1);
    const rows: string[][] = [];
    for (const connections of options.connections) {
      const turns: Record<string, () => Promise<Cost>> = {};
      for (const [name, servers] of Object.entries(systems)) {
        const clients = Array.from({ length: connections === 'pool' ? loops : 3 }, (_, index) => {
          const url = `redis://${servers[index % servers.length]?.address}/${database}`;
          const client = new Redis(url, { enableAutoPipelining: connections === 'pipeline' });
          return stack.adopt(client, () => client.disconnect());
        });
        const clientOf = (loop: number): Redis => clients[loop % clients.length] as Redis;
        const set: Step = (index, loop) => clientOf(loop).set(`key:${index % keys}`, VALUE);
        const get: Step = async (index, loop) => {
          const value = await clientOf(loop).get(`key:${index % keys}`);
          if (value !== VALUE) throw wrongValue(`key:${index % keys}`, value);
        };
        const mix: Step = (index, loop) => (random.below(100) < GET_PERCENT ? get : set)(index, loop);
        await runLoops({ loops, count: keys }, set);
        await runLoops({ loops, durationMs: 1000 * warmUp }, mix);
        const pids = servers.map(({ pid }) => pid);
        turns[name] = () => costOf(pids, () => runLoops({ loops, durationMs: 1000 * seconds }, mix));
      }
      const results = await cluster.whileServing(alternate(rounds, turns));
      for (const [name, own] of Object.entries(results))
        rows.push([`mix, ${connections}`, name, ...cellsOf(own, results.keyval as Cost[])]);
    }
    const heads = ['measure', 'system', 'calls/s', 'keyval ÷ it', 'server µs per call', 'keyval ÷ it'];
    process.stdout.write(`${table(heads, rows)}\n\nDatabase ${database}, ${loops} loops. ${machineText(machine)}\n`);
    return 0;
  },
);
