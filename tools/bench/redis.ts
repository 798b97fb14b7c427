/**
 * `npm run bench -- redis`: drives three keyval nodes and real Redis servers with the same ioredis code, in alternating
 * rounds, and reports keyval's rate relative to that of Redis. In a `pool`, each loop has its own connection with one
 * command in flight. In a `pipeline`, the loops share three connections, which batch their commands.
 */
import { resolve } from 'node:path';
import { Redis } from 'ioredis';
import { Prng } from '../../src/base/prng.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import {
  currentMachine,
  digits,
  machineText,
  medianOf,
  ratiosOf,
  rounded,
  spreadOf,
  spreadText,
  table,
} from '../figures.ts';
import { runLoops, type Step } from '../load.ts';
import { decimal, integer, runTool, someOf, text, usage } from '../options.ts';
import { threadsCpuMs } from '../proc.ts';
import { isRedisInstalled, RedisServer, Redlock } from '../redis.ts';
import { wrongValue } from './cases.ts';
import { alternate } from './sampling.ts';
import { column } from './store/puts.ts';

const VALUE = 'v'.repeat(64);
const LOCK_MS = 10_000;
const COUNTING_SCRIPT =
  "local n = tonumber(redis.call('get', KEYS[1]) or '0') + 1 redis.call('set', KEYS[1], n) return n";
const MEASURES = ['get', 'set', 'mix', 'redlock', 'script'] as const;
const CONNECTIONS = ['pool', 'pipeline'] as const;
const MIX_GET_PERCENT = 80;

type Connections = (typeof CONNECTIONS)[number];
type Call = (client: Redis, index: number) => Promise<unknown>;

interface System {
  readonly name: string;
  /** Returns the connection of a loop to one of three addresses, which are the same if there is only one server. */
  client(connections: Connections, address: number, loop: number): Redis;
  readonly pids: readonly number[];
}

interface Contender {
  readonly system: System;
  readonly step: Step;
}

interface Round {
  readonly rate: number;
  /** The servers' CPU time for each call, in microseconds. */
  readonly micros: number;
  /** The calls to the busiest of the three addresses, divided by those to the least busy one. */
  readonly imbalance: number;
}

/** Takes each lock on the first `servers` addresses. */
function locking(system: System, connections: Connections, servers: number): Contender {
  const redlocks: InstanceType<typeof Redlock>[] = [];
  const step: Step = async (_, loop) => {
    redlocks[loop] ??= new Redlock(
      Array.from({ length: servers }, (_, address) => system.client(connections, address, loop)),
      { retryCount: 0 },
    );
    await (await redlocks[loop].lock(`lock:${loop}`, LOCK_MS)).unlock();
  };
  return { system, step };
}

/** Formats a system's medians, and the ratios of keyval's rounds to its own. */
function cellsOf(own: readonly Round[], keyval: readonly Round[]): string[] {
  const median = (field: keyof Round): number => medianOf(column(own, field));
  const ratio = (field: keyof Round): string =>
    own === keyval ? '' : spreadText(spreadOf(ratiosOf(column(keyval, field), column(own, field))));
  return [
    rounded(median('rate')),
    ratio('rate'),
    digits(median('micros')),
    ratio('micros'),
    digits(median('imbalance')),
  ];
}

async function measure({ system, step }: Contender, loops: number, durationMs: number): Promise<Round> {
  const calls = [0, 0, 0];
  const [startMs, startCpuMs] = [performance.now(), threadsCpuMs(system.pids)];
  const count = await runLoops({ loops, durationMs }, (index, loop) => {
    calls[loop % 3] = (calls[loop % 3] as number) + 1;
    return step(index, loop);
  });
  const rate = (1000 * count) / (performance.now() - startMs);
  const micros = (1000 * (threadsCpuMs(system.pids) - startCpuMs)) / count;
  return { rate, micros, imbalance: Math.max(...calls) / Math.min(...calls) };
}

await runTool(
  {
    name: 'bench -- redis',
    about: 'Compares the rates of Redis clients on three keyval nodes with those on Redis. Needs redis-server.',
    options: {
      measures: someOf(`what to measure; mix is ${MIX_GET_PERCENT} % GET and otherwise SET`, MEASURES),
      connections: someOf('one connection for each loop (pool), or three shared ones (pipeline)', CONNECTIONS),
      database: integer('the number of the database', 1, 0, 15),
      keys: integer('number of keys', 10_000, 1, 10_000_000),
      against: text('path of another checkout, with its dependencies installed, to compare with this one', null),
      loops: integer('number of concurrent loops', 64, 3),
      rounds: integer('number of rounds, in each of which every system runs once', 7),
      seconds: decimal('length of one round for each system', 1),
      warmUp: decimal("keyval's warm-up time for each measure, in seconds", 6),
      port: integer('the first port to try', 25_900, 1, 65_000),
    },
  },
  async ({ measures, database, keys, against, loops, rounds, seconds, warmUp, port, ...options }) => {
    if (!isRedisInstalled()) throw usage('redis-server is not installed (apt-get install redis-server)');
    const machine = currentMachine();
    await using stack = new AsyncDisposableStack();
    const systemOf = (name: string, addresses: readonly string[], servers: readonly { pid: number }[]): System => {
      const clients: Record<Connections, Redis[]> = { pool: [], pipeline: [] };
      const client: System['client'] = (connections, address, loop) => {
        const at = connections === 'pool' ? 3 * loop + address : address;
        clients[connections][at] ??= stack.adopt(
          new Redis(`redis://${addresses[address % addresses.length]}/${database}`, {
            enableAutoPipelining: connections === 'pipeline',
          }),
          (opened) => opened.disconnect(),
        );
        return clients[connections][at];
      };
      return { name, client, pids: servers.map(({ pid }) => pid) };
    };
    const redisOf = (name: string, primaries: readonly RedisServer[], ...replicas: RedisServer[]): System => {
      const addresses = primaries.map((server) => `127.0.0.1:${server.port}`);
      return systemOf(name, addresses, [...primaries, ...replicas]);
    };
    const start = async (...args: string[]): Promise<RedisServer> => stack.use(await RedisServer.start(args));
    const cluster = stack.use(await startBuiltCluster({ port }));
    const builds = [systemOf('keyval', cluster.endpoints, cluster.nodes)];
    if (against !== null) {
      const other = stack.use(await startBuiltCluster({ port, checkout: resolve(against) }));
      builds.push(systemOf('the other checkout', other.endpoints, other.nodes));
    }
    const three = [await start(), await start(), await start()];
    // By default Redis 7 delays a replica's first sync by 5 s.
    const primary = await start('--repl-diskless-sync-delay', '0');
    const replica = await start('--replicaof', '127.0.0.1', `${primary.port}`);
    const replicated = redisOf('Redis with a replica and WAIT 1', [primary], replica);
    const independent = redisOf('three Redis servers', three);
    const filled = [...builds, redisOf('one Redis', three.slice(0, 1))];
    const keyOf = (index: number): string => `key:${index % keys}`;
    const set: Call = (client, index) => client.set(keyOf(index), VALUE);
    const get: Call = async (client, index) => {
      const value = await client.get(keyOf(index));
      if (value !== VALUE) throw wrongValue(keyOf(index), value);
    };
    let sha = '';
    for (const { client } of filled) {
      await runLoops({ loops, count: keys }, (index) => set(client('pipeline', 0, 0), index));
      for (const address of [0, 1, 2])
        sha = (await client('pipeline', address, 0).script('LOAD', COUNTING_SCRIPT)) as string;
    }
    const setAndWait = async (client: Redis, index: number): Promise<void> => {
      const [, replicas] = await Promise.all([client.set(keyOf(index), VALUE), client.wait(1, LOCK_MS)]);
      if (replicas < 1) throw new Error('the Redis replica did not acknowledge a write');
    };
    const random = new Prng(1);
    const rows: string[][] = [];
    for (const connections of options.connections) {
      const calling = (call: Call, systems: readonly System[] = filled): Contender[] =>
        systems.map((system) => ({
          system,
          step: (index, loop) => call(system.client(connections, loop % 3, loop), index),
        }));
      const contenders: Record<(typeof MEASURES)[number], Contender[]> = {
        get: calling(get),
        set: [...calling(set), ...calling(setAndWait, [replicated])],
        mix: calling((client, index) => (random.below(100) < MIX_GET_PERCENT ? get : set)(client, index)),
        redlock: [...builds.map((build) => locking(build, connections, 1)), locking(independent, connections, 3)],
        script: calling((client) => client.evalsha(sha, 1, 'hot')),
      };
      for (const name of measures) {
        const turns: Record<string, () => Promise<Round>> = {};
        for (const one of contenders[name]) {
          await measure(one, loops, 1000 * (builds.includes(one.system) ? warmUp : seconds));
          turns[one.system.name] = () => measure(one, loops, 1000 * seconds);
        }
        const results = await cluster.whileServing(alternate(rounds, turns));
        for (const [system, own] of Object.entries(results))
          rows.push([`${name}, ${connections}`, system, ...cellsOf(own, results.keyval as Round[])]);
      }
    }
    const heads = [
      'measure',
      'system',
      'calls/s',
      'keyval ÷ it',
      'server µs per call',
      'keyval ÷ it',
      'busiest ÷ least busy address',
    ];
    process.stdout.write(`${table(heads, rows)}\n\nDatabase ${database}, ${loops} loops. ${machineText(machine)}\n`);
    return 0;
  },
);
