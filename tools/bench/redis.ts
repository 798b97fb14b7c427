/**
 * `npm run bench -- redis`: drives three keyval nodes and real Redis servers with the same ioredis code, in alternating
 * rounds, and reports keyval's rate relative to that of Redis.
 */
import { Redis } from 'ioredis';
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
import { decimal, integer, runTool, someOf } from '../options.ts';
import { threadsCpuMs } from '../proc.ts';
import { RedisServer, Redlock } from '../redis.ts';

const KEYS = 10_000;
const VALUE = 'v'.repeat(64);
const LOCK_MS = 10_000;
const COUNTING_SCRIPT =
  "local n = tonumber(redis.call('get', KEYS[1]) or '0') + 1 redis.call('set', KEYS[1], n) return n";
const MEASURES = ['get', 'set', 'redlock', 'script'] as const;

/** Three connections, over which the loops are spread, and the processes that serve them. */
interface System {
  readonly clients: readonly Redis[];
  readonly pids: readonly number[];
}

interface Contender {
  readonly name: string;
  readonly system: System;
  readonly step: Step;
}

interface Round {
  readonly rate: number;
  /** The servers' CPU time for each call, in microseconds. */
  readonly micros: number;
  /** The calls on the busiest connection, divided by those on the least busy one. */
  readonly imbalance: number;
}

const keyOf = (index: number): string => `key:${index % KEYS}`;

function contender(name: string, system: System, call: (client: Redis, index: number) => Promise<unknown>): Contender {
  return { name, system, step: (index, loop) => call(system.clients[loop % 3] as Redis, index) };
}

function locking(name: string, system: System, servers: number): Contender {
  const redlock = new Redlock(system.clients.slice(0, servers), { retryCount: 0 });
  return { name, system, step: async (_, loop) => (await redlock.lock(`lock:${loop}`, LOCK_MS)).unlock() };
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
      measures: someOf('what to measure', MEASURES, MEASURES),
      loops: integer('number of concurrent loops', 64, 3),
      rounds: integer('number of rounds, in each of which every system runs once', 7),
      seconds: decimal('length of one round for each system', 1),
      warmUp: decimal("keyval's warm-up time for each measure, in seconds", 6),
      port: integer('the first port to try', 25_900, 1, 65_000),
    },
  },
  async ({ measures, loops, rounds, seconds, warmUp, port }) => {
    const machine = currentMachine();
    await using stack = new AsyncDisposableStack();
    const connect = (address: string): Redis =>
      stack.adopt(new Redis(address, { enableAutoPipelining: true }), (client) => client.disconnect());
    const systemOf = (servers: readonly RedisServer[], all: readonly RedisServer[] = servers): System => ({
      clients: [0, 1, 2].map((at) => connect(`127.0.0.1:${servers[at % servers.length]?.port}`)),
      pids: all.map(({ pid }) => pid),
    });
    const start = async (...args: string[]): Promise<RedisServer> => stack.use(await RedisServer.start(args));
    const cluster = stack.use(await startBuiltCluster({ port }));
    const three = [await start(), await start(), await start()];
    // By default Redis 7 delays a replica's first sync by 5 s.
    const primary = await start('--repl-diskless-sync-delay', '0');
    const replicated = systemOf([primary], [primary, await start('--replicaof', '127.0.0.1', `${primary.port}`)]);
    const keyval: System = { clients: cluster.endpoints.map(connect), pids: cluster.nodes.map(({ pid }) => pid) };
    const single = systemOf(three.slice(0, 1));
    let sha = '';
    for (const { clients } of [keyval, single]) {
      await runLoops({ loops, count: KEYS }, (index) => (clients[0] as Redis).set(keyOf(index), VALUE));
      for (const client of clients) sha = (await client.script('LOAD', COUNTING_SCRIPT)) as string;
    }
    const both = (call: Parameters<typeof contender>[2]): Contender[] => [
      contender('keyval', keyval, call),
      contender('one Redis', single, call),
    ];
    const setAndWait = async (client: Redis, index: number): Promise<void> => {
      const [, replicas] = await Promise.all([client.set(keyOf(index), VALUE), client.wait(1, LOCK_MS)]);
      if (replicas < 1) throw new Error('the Redis replica did not acknowledge a write');
    };
    const contenders: Record<(typeof MEASURES)[number], Contender[]> = {
      get: both((client, index) => client.get(keyOf(index))),
      set: [
        ...both((client, index) => client.set(keyOf(index), VALUE)),
        contender('Redis with a replica and WAIT 1', replicated, setAndWait),
      ],
      redlock: [locking('keyval', keyval, 1), locking('three Redis servers', systemOf(three), 3)],
      script: both((client) => client.evalsha(sha, 1, 'hot')),
    };
    const rows: string[][] = [];
    for (const name of measures) {
      const all = contenders[name];
      const results: Round[][] = all.map(() => []);
      for (const [at, one] of all.entries()) await measure(one, loops, 1000 * (at === 0 ? warmUp : seconds));
      for (let round = 0; round < rounds; round += 1)
        for (const [at, one] of all.entries())
          results[at]?.push(await cluster.whileServing(measure(one, loops, 1000 * seconds)));
      const column = (at: number, field: keyof Round): number[] =>
        (results[at] as Round[]).map((round) => round[field]);
      for (const [at, one] of all.entries()) {
        const ratio = at === 0 ? '' : spreadText(spreadOf(ratiosOf(column(0, 'rate'), column(at, 'rate'))));
        const figures = [digits(medianOf(column(at, 'micros'))), digits(medianOf(column(at, 'imbalance')))];
        rows.push([name, one.name, rounded(medianOf(column(at, 'rate'))), ratio, ...figures]);
      }
    }
    const heads = [
      'measure',
      'system',
      'calls/s',
      "keyval's ratio",
      'server µs per call',
      'busiest ÷ least busy connection',
    ];
    process.stdout.write(`${table(heads, rows)}\n\n${machineText(machine)}\n`);
    return 0;
  },
);
