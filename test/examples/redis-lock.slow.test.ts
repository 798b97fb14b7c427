/**
 * Runs examples/redis-lock.py with its lock free, busy and lost. To lose the lock, a relay delays one of the example's
 * commands while a rival takes the lock over.
 */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import type { ExecutionContext } from 'ava';
import { type Client, type Lock, startNode } from '../../src/index.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { defaultMaxLeaseSeconds } from '../../tools/start/options.ts';
import { pythonWith } from '../../tools/test/requirements.ts';
import { needs } from '../helpers/needs.ts';
import { Relay } from './support/relay.ts';

const EXAMPLE = fileURLToPath(new URL('../../examples/redis-lock.py', import.meta.url));
const LOCK = 'redis/{db1}/report';
const test = needs('redis-py');
const python = pythonWith('redis') as string;

interface Scene {
  readonly rival: Client;
  readonly relay: Relay;
  /** Runs the example, and returns its exit code, its error output and the keys that exist afterwards. */
  run(): Promise<{ code: unknown; stderr: string; keys: string[] }>;
}

async function setUp(t: ExecutionContext): Promise<Scene> {
  const relay = new Relay();
  t.teardown(() => relay.close());
  const env = { ...process.env, REDIS_URL: `redis://${await relay.listen()}/1` };
  relay.targetPort = await reservePort();
  const [listen, maxLeaseMs] = [`127.0.0.1:${relay.targetPort}`, defaultMaxLeaseSeconds * 1000];
  const node = await startNode({ listen, maxLeaseMs, partitions: 4, logLevel: 'silent' });
  t.teardown(() => node.close());
  await node.ready();
  const rival = await node.client({ renewal: 'main' });
  t.teardown(() => rival.close());
  const run: Scene['run'] = async () => {
    const end = await new Promise<{ code: unknown; stderr: string }>((resolve) =>
      execFile(python, [EXAMPLE], { env }, (error, _, stderr) => resolve({ code: error ? error.code : 0, stderr })),
    );
    return { ...end, keys: (await Array.fromAsync(rival.scan(), ({ key }) => key)).sort() };
  };
  return { rival, relay, run };
}

test('the Python lock example writes every page and releases its lock when the lock is free', async (t) => {
  const { rival, run } = await setUp(t);
  t.deepEqual(await run(), { code: 0, stderr: '', keys: [1, 2, 3].map((page) => `${LOCK}:page:${page}`) });
  t.not(await rival.tryLock(LOCK), null);
});

test('the Python lock example fails without writing when the lock stays busy', async (t) => {
  const { rival, run } = await setUp(t);
  await rival.lock(LOCK);
  t.deepEqual(await run(), { code: 1, stderr: 'the lock report is busy\n', keys: [] });
});

for (const [moment, command, message] of [
  ['before a renewal', /KV\.RENEW/, /^lost the lock report before page 2\n$/],
  ['between a renewal and a write', /KV\.FENCE/, /^stopped: .*FENCED/],
] as const) {
  test(`the Python lock example stops writing when its lock is lost ${moment}`, async (t) => {
    const { rival, relay, run } = await setUp(t);
    const takeOver = (): Promise<Lock> =>
      rival
        .admin()
        .breakLock(LOCK)
        .then(() => rival.lock(LOCK));
    let lock: Lock | undefined;
    const lost = relay.before(command, 2, async () => {
      lock = await takeOver();
    });
    const { code, stderr, keys } = await run();
    t.regex(stderr, message);
    t.deepEqual({ code, keys }, { code: 1, keys: [`${LOCK}:page:1`] });
    await lost;
    await t.notThrowsAsync((lock as Lock).release({ confirm: true }), 'the rival still holds the lock');
  });
}
