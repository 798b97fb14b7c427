/**
 * Runs examples/redis-lock.py as a program and as a module, with its lock free, busy and lost, and with failing nodes. A
 * relay delays one of its messages, so that the test can act at that point.
 */
import type { ExecutionContext } from 'ava';
import { type Client, type Lock, startNode } from '../../src/index.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { defaultMaxLeaseSeconds } from '../../tools/start/options.ts';
import { until } from '../../tools/until.ts';
import { PATIENT } from '../helpers/connect.ts';
import { needs } from '../helpers/needs.ts';
import { startedNode } from '../helpers/node.ts';
import { servingCluster } from '../helpers/process-cluster.ts';
import { PythonRun } from './support/python-run.ts';
import { Relay } from './support/relay.ts';

const PORT = 26_470;
const LOCK = 'redis/{db1}/report';
const COUNT = `${LOCK}:count`;
const PAGES = [1, 2, 3].map((page) => `${LOCK}:page:${page}`);
const LEASE_MS = 5000;
const INCREMENT = 'print(lock.write(lambda block: block.incr("report:count")))';
const WORK_UNTIL_LOST = 'while True: lock.check(); time.sleep(0.01)';
const test = needs('redis-py');

interface Scene {
  readonly rival: Client;
  readonly relay: Relay;
  /** The URLs of the relay, and of the node itself. */
  readonly url: string;
  readonly directUrl: string;
  /** Runs the example as a program, and returns its exit code, its error output and the keys that exist afterwards. */
  run(): Promise<{ code: unknown; stderr: string; keys: string[] }>;
}

async function setUp(t: ExecutionContext): Promise<Scene> {
  const relay = new Relay();
  t.teardown(() => relay.close());
  const url = `redis://${await relay.listen()}/1`;
  relay.targetPort = await reservePort();
  const [listen, maxLeaseMs] = [`127.0.0.1:${relay.targetPort}`, defaultMaxLeaseSeconds * 1000];
  const node = await startNode({ listen, data: 'none', maxLeaseMs, partitions: 4, logLevel: 'silent' });
  t.teardown(() => node.close());
  await node.ready();
  const rival = await node.client({ renewal: 'main' });
  t.teardown(() => rival.close());
  const run: Scene['run'] = async () => {
    const { code, stderr } = await new PythonRun(t, url).ended;
    return { code, stderr, keys: (await Array.fromAsync(rival.scan(), ({ key }) => key)).sort() };
  };
  return { rival, relay, url, directUrl: `redis://${listen}/1`, run };
}

/** Starts a program that runs `statement` under the lock after its input has ended. Resolves when it holds the lock. */
async function hold(t: ExecutionContext, urls: string, statement: string): Promise<PythonRun> {
  const program = `
import os, sys, time
from keyval_redis import Cluster
with Cluster(os.environ["REDIS_URL"]).lock("report", lease=${LEASE_MS / 1000}) as lock:
    print("held")
    sys.stdin.read()
    ${statement}`;
  const holder = new PythonRun(t, urls, program);
  await holder.untilPrinted(/held/);
  return holder;
}

async function takeOver(rival: Client): Promise<Lock> {
  await rival.admin().breakLock(LOCK);
  return await rival.lock(LOCK);
}

/** Fails the test unless the lock stays held for longer than its lease. */
async function assertRenewed(t: ExecutionContext, rival: Client): Promise<void> {
  await t.throwsAsync(rival.lock(LOCK, { waitMs: 1.5 * LEASE_MS }), { code: 'KV_LOCK_BUSY' });
}

test('the Python lock example writes every page and releases its lock when the lock is free', async (t) => {
  const { rival, run } = await setUp(t);
  t.deepEqual(await run(), { code: 0, stderr: '', keys: PAGES });
  t.not(await rival.tryLock(LOCK), null);
});

test('the Python lock example fails without writing when the lock stays busy', async (t) => {
  const { rival, run } = await setUp(t);
  await rival.lock(LOCK);
  t.deepEqual(await run(), { code: 1, stderr: 'the lock report is busy\n', keys: [] });
});

test('the Python lock example fails when no node is reachable', async (t) => {
  const { relay, run } = await setUp(t);
  relay.close();
  const { code, stderr } = await run();
  t.is(code, 1);
  t.regex(stderr, /^stopped: .*Connection refused.*\n$/);
});

test('the Python lock example stops writing when its lock is lost just before a write', async (t) => {
  const { rival, relay, run } = await setUp(t);
  let lock: Lock | undefined;
  const lost = relay.before(/KV\.FENCE/, 2, async () => {
    lock = await takeOver(rival);
  });
  const { code, stderr, keys } = await run();
  t.regex(stderr, /^stopped: lost the lock report: FENCED/);
  t.deepEqual({ code, keys }, { code: 1, keys: [`${LOCK}:page:1`] });
  await lost;
  await t.notThrowsAsync((lock as Lock).release({ confirm: true }), 'the rival still holds the lock');
});

test('a Python lock whose loss a renewal has found raises LockLost at the end of its block', async (t) => {
  const { rival, relay, url } = await setUp(t);
  const holder = await hold(t, url, 'while lock.seconds_left() > 0: time.sleep(0.01)');
  const lock = await takeOver(rival);
  const { code, stderr } = await holder.finish();
  t.is(code, 1);
  t.regex(stderr, /LockLost: lost the lock report\n$/);
  t.is(relay.count(/^:0\r\n/m), 2, 'one renewal and the release are rejected');
  await t.notThrowsAsync(lock.release({ confirm: true }), 'the rival still holds the lock');
});

test('a Python lock raises LockLost at its deadline when no node is reachable', async (t) => {
  const { relay, url } = await setUp(t);
  const holder = await hold(t, url, WORK_UNTIL_LOST);
  relay.close();
  const { code, stderr } = await holder.finish();
  t.is(code, 1);
  t.regex(stderr, /^the lock report may stay held until its lease ends.*LockLost: lost the lock report\n$/s);
});

test('a Python lock is released when its block raises an exception', async (t) => {
  const { rival, url } = await setUp(t);
  const { stderr } = await (await hold(t, url, 'raise KeyError("own")')).finish();
  t.regex(stderr, /KeyError: 'own'\n$/);
  t.not(await rival.tryLock(LOCK), null);
});

test('a Python lock is usable when it is granted more than a lease after the request', async (t) => {
  const { rival, relay, url } = await setUp(t);
  void relay.before(/KV\.LOCK/, 1, () => new Promise((resolve) => setTimeout(resolve, LEASE_MS + 100)));
  t.like(await (await hold(t, url, INCREMENT)).finish(), { code: 0, stderr: '' });
  t.is(await rival.get(COUNT), '1');
});

test('a Python lock is renewed through another node when its own node freezes', async (t) => {
  const { rival, relay, url, directUrl } = await setUp(t);
  void relay.before(/KV\.RENEW/, 1, () => new Promise(() => undefined));
  const holder = await hold(t, `${url},${directUrl}`, INCREMENT);
  await assertRenewed(t, rival);
  t.deepEqual(await holder.finish(), { code: 0, stdout: 'held\n[1]\n', stderr: '' });
  t.true(relay.count(/KV\.RENEW/) > 0, 'the frozen node received a renewal');
});

test('a fenced Python write fails and is not repeated on another node when its reply is lost', async (t) => {
  const { rival, relay, url, directUrl } = await setUp(t);
  const holder = await hold(t, `${url},${directUrl}`, INCREMENT);
  void relay.before(/\+OK\r\n:1\r\n/, 1, async () => relay.close());
  const { code, stderr } = await holder.finish();
  t.regex(stderr, /^redis\.exceptions\.ConnectionError/m);
  t.deepEqual({ code, count: await rival.get(COUNT) }, { code: 1, count: '1' });
  t.not(await rival.tryLock(LOCK), null);
});

test('a Python write skips a node that is down and a node that replies with CLUSTERDOWN', async (t) => {
  const { rival, directUrl } = await setUp(t);
  const port = await reservePort();
  const peers = [0, 1, 2].map((offset) => `127.0.0.1:${port + offset}`);
  await startedNode(t, { peers, port, listen: `127.0.0.1:${port}` });
  const program = `
import os
from keyval_redis import Cluster
Cluster(os.environ["REDIS_URL"]).execute("INCR", "report:count")`;
  const urls = `redis://${peers[1]}/1,redis://${peers[0]}/1,${directUrl}`;
  t.like(await new PythonRun(t, urls, program).ended, { code: 0, stderr: '' });
  t.is(await rival.get(COUNT), '1');
});

needs('redis-py', 'loopback-addresses')(
  'a Python lock survives the kill of its node, and the example then skips that node',
  async (t) => {
    const cluster = await servingCluster(t, PORT, { args: ['--partitions', '1'] });
    await using rival = await cluster.connect(PATIENT);
    const partition = async () => (await rival.admin().partitions())[0];
    await until(async () => (await partition())?.inSync.length === 3);
    const primary = (await partition())?.primary;
    const nodes = cluster.nodes.toSorted(
      (one, other) => Number(other.address === primary) - Number(one.address === primary),
    );
    const urls = nodes.map(({ address }) => `redis://${address}/1`).join();
    const holder = await hold(t, urls, INCREMENT);
    await nodes[0]?.kill();
    await assertRenewed(t, rival);
    t.deepEqual(await holder.finish(), { code: 0, stdout: 'held\n[1]\n', stderr: '' });
    const stdout = 'wrote page 1\nwrote page 2\nwrote page 3\n';
    t.deepEqual(await new PythonRun(t, urls).ended, { code: 0, stdout, stderr: '' });
    t.is(await rival.get(`${LOCK}:page:3`), 'text of page 3');
  },
);
