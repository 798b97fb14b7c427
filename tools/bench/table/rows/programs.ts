/** The rows for entire processes: bulk commands, the starts of programs and servers, and idle servers. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { builtEntry } from '../../../cluster/checkout.ts';
import { processCpuMs, threadsCpuMs } from '../../../proc.ts';
import { RedisServer } from '../../../redis.ts';
import { saveDump } from '../../store/restarts.ts';
import { fillRedis, KeyvalCluster } from '../../store/systems.ts';
import { addressOf, freshName, openRedis, repeat } from '../loads.ts';
import { startCpuClock } from '../measure.ts';
import { type Job, onEtcd, onRedis, type Row, type Run, redisRow, row, withoutServers } from '../row.ts';
import { DEFAULT_STORE, type Keyval, runProgram, type System } from '../systems.ts';

/** The prefix of all keys of the data set. */
const PREFIX = 'key0';
/** The idle row waits this many times longer than other rows, so that it includes infrequent background work. */
const IDLE_FACTOR = 5;

/** Runs a task that handles every key of the data set. It takes longer than a slice, so it runs once in each. */
function perKey({ data }: System, task: () => Promise<unknown>): Run {
  return () => task().then(() => data.size);
}

async function pipeKeys({ endpoints, data }: System): Promise<void> {
  const { host, port } = addressOf(endpoints);
  await runProgram('sh', ['-c', `redis-cli -h ${host} -p ${port} -n 3 --pipe < "$0"`, data.redisCommandsFile()]);
}

const importKeys = ({ command, data }: Keyval): Promise<void> => command('import', data.ndjsonFile());
const redisImport: Job = (system) => perKey(system, () => pipeKeys(system));

/** SAVE writes all databases, so this job deletes the keys of earlier rows. */
const redisSave: Job = async (system) => {
  const redis = await openRedis(system);
  await redis.flushall();
  await pipeKeys(system);
  return perKey(system, () => redis.save());
};

function save(name: 'export' | 'backup'): Job<Keyval> {
  return async (keyval) => {
    await importKeys(keyval);
    return perKey(keyval, () => keyval.command(name, '--prefix', PREFIX, join(keyval.folder, freshName())));
  };
}

const importFromRedis: Job<Keyval> = async (keyval) => {
  const source = keyval.stack.use(await RedisServer.start());
  await fillRedis(source, keyval.data);
  return perKey(keyval, () => keyval.command('import', `redis://127.0.0.1:${source.port}/0`, '--redis-database', '4'));
};

const countUsage: Job<Keyval> = async (keyval) => {
  await importKeys(keyval);
  return perKey(keyval, () => keyval.command('usage', PREFIX));
};

const restore: Job<Keyval> = async (keyval) => {
  const file = join(keyval.folder, freshName());
  await importKeys(keyval);
  await keyval.command('backup', '--prefix', PREFIX, file);
  // A restore skips the keys that exist.
  return perKey(keyval, () => keyval.command('restore', '--under', `${freshName()}/`, file));
};

function openNode({ checkout, folder, port }: Keyval, hasStore: boolean): Promise<KeyvalCluster> {
  const store = hasStore ? DEFAULT_STORE : ({ store: 'none' } as const);
  return KeyvalCluster.open({ ...store, nodes: 1, folder, port, entry: builtEntry(checkout) });
}

const startNode: Job<Keyval> = (keyval) => async () => {
  await using node = await openNode(keyval, keyval.hasStore);
  return { count: 1, serverMs: processCpuMs(node.pids) };
};

const restartNode: Job<Keyval> = async (keyval) => {
  const node = keyval.stack.use(await openNode(keyval, true));
  await node.fill(keyval.data);
  await node.stop();
  return async () => {
    await node.start();
    const serverMs = processCpuMs(node.pids);
    await node.stop();
    return { count: keyval.data.size, serverMs };
  };
};

function startRedis(args: readonly string[], count: number): Run {
  return async () => {
    await using server = await RedisServer.start(args);
    await server.client.ping();
    return { count, serverMs: threadsCpuMs([server.pid]) };
  };
}

/** Runs a module without a compile cache, which applications do not enable by default. */
function runModule({ folder }: System, source: string): Run {
  const file = join(mkdtempSync(join(folder, 'program-')), 'main.mjs');
  writeFileSync(file, source);
  return repeat(1, () => runProgram(process.execPath, [file], { ...process.env, NODE_DISABLE_COMPILE_CACHE: '1' }));
}

const keyvalProgram: Job<Keyval> = (keyval) =>
  runModule(
    keyval,
    `import { connect } from ${JSON.stringify(join(keyval.checkout, '.dist/index.js'))};
    const kv = await connect(${JSON.stringify(keyval.endpoints)});
    await kv.put('a', 'b');
    await kv.close();`,
  );

const redisProgram: Job = (system) =>
  runModule(
    system,
    `import { Redis } from ${JSON.stringify(import.meta.resolve('ioredis'))};
    const redis = new Redis(${JSON.stringify(addressOf(system.endpoints))});
    await redis.set('a', 'b');
    await redis.quit();`,
  );

const EMPTY_PROGRAM = withoutServers('empty program', (system) => runModule(system, ''));

const idle: Job =
  ({ pids }) =>
  async (durationMs) => {
    const [readCpuMs, startMs] = [startCpuClock(pids), performance.now()];
    await delay(IDLE_FACTOR * durationMs);
    return { count: (pids.length * (performance.now() - startMs)) / 1000, serverMs: readCpuMs() };
  };

export const idleRow: Row = row('idle node, per second', idle, onEtcd(idle));

export const programRows: readonly Row[] = [
  row('start of the CLI: put', ({ command }) => repeat(1, () => command('put', 'a', 'b')), EMPTY_PROGRAM),
  row('start of the CLI: lock', ({ command }) => repeat(1, () => command('lock', 'a', '--', 'true')), EMPTY_PROGRAM),
  row('start of a program: import, connect, put', keyvalProgram, onRedis(redisProgram)),
  row(
    'start of a node',
    startNode,
    onRedis(() => startRedis([], 1)),
  ),
  row(
    'restart of one node, per key',
    restartNode,
    onRedis(async ({ folder, data }) => startRedis(await saveDump(folder, data), data.size)),
  ),
  row('import, per key', (keyval) => perKey(keyval, () => importKeys(keyval)), onRedis(redisImport)),
  row('import from Redis, per key', importFromRedis, onRedis(redisImport)),
  redisRow('redis-cli --pipe, per key', redisImport),
  row('export, per key', save('export'), onRedis(redisSave)),
  row('backup, per key', save('backup'), onRedis(redisSave)),
  row('usage, per key', countUsage, onRedis(redisSave)),
  row('restore, per key', restore, onRedis(redisImport)),
];
