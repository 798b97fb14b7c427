/**
 * Runs every lock example of the manual as printed, with the lock free, busy and lost. Each test has its own node, with the
 * lease limit of `npm start`. To lose a lock, a relay delays one of the example's writes while a rival takes the lock over,
 * so no check in the client can prevent that write: only its fence can.
 */
import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { type Client, type Lock, startNode } from '../../src/index.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { defaultMaxLeaseSeconds } from '../../tools/start/options.ts';
import { install, publishedFiles } from '../helpers/installed-package.ts';
import { needs } from '../helpers/needs.ts';
import { ExampleRun } from './support/example-run.ts';
import { LEADER, LOCK_EXAMPLES, type LockExample, type PrintedExample, printed } from './support/lock-examples.ts';
import { Relay } from './support/relay.ts';

const WRITE_REQUEST = /PUTK|DELK|CASK|INCR|TTLK/;
const GRANT_REPLY = /LKDK/;
const POLL_MS = 20;

let installation = '';

test.before('install the package', async () => {
  installation = install(await publishedFiles());
});

test.after.always('remove the package', () => rmSync(installation, { recursive: true }));

interface Scene {
  /** A client that bypasses the relay. */
  readonly rival: Client;
  readonly relay: Relay;
  start(example: PrintedExample): ExampleRun;
}

async function setUp(t: ExecutionContext): Promise<Scene> {
  const relay = new Relay();
  t.teardown(() => relay.close());
  const address = await relay.listen();
  const listen = `127.0.0.1:${await reservePort()}`;
  const maxLeaseMs = defaultMaxLeaseSeconds * 1000;
  relay.targetPort = Number(listen.split(':')[1]);
  const options = { listen, advertise: address, maxLeaseMs, partitions: 4 };
  const node = await startNode({ ...options, data: 'none', logLevel: 'silent' });
  t.teardown(() => node.close());
  await node.ready();
  const rival = await node.client({ renewal: 'main' });
  t.teardown(() => rival.close());
  const start = (example: PrintedExample): ExampleRun => {
    const run = new ExampleRun(example, installation, address);
    t.teardown(() => run.kill('SIGKILL'));
    return run;
  };
  return { rival, relay, start };
}

/** Polls until `condition` holds. Throws if the example ends first. */
async function whileRunning(run: ExampleRun, condition: () => Promise<boolean> | boolean): Promise<void> {
  while (!(await condition())) {
    if (run.hasEnded) throw new Error(`the example ended early with ${await run.ended}:\n${run.output}`);
    await sleep(POLL_MS);
  }
}

function untilQueued(run: ExampleRun, rival: Client, key: string): Promise<void> {
  return whileRunning(run, async () => ((await rival.admin().lock(key)).lock?.waiterCount ?? 0) > 0);
}

async function contents(client: Client): Promise<Record<string, { value: string | null; revision: bigint }>> {
  const entries: Record<string, { value: string | null; revision: bigint }> = {};
  for await (const { key, value, revision } of client.text.scan()) entries[key] = { value, revision };
  return entries;
}

/** Breaks the example's locks and takes them. Removes all TTLs, so that only a write can change the keys afterwards. */
async function takeOver(rival: Client, keys: readonly string[]): Promise<Lock[]> {
  const locks: Lock[] = [];
  for (const key of keys) {
    let lock = await rival.tryLock(key);
    for (; lock === null; lock = await rival.tryLock(key)) {
      await rival
        .admin()
        .breakLock(key)
        .catch((error) => {
          if (error.code !== 'KV_NOT_FOUND') throw error; // The release was already in flight.
        });
    }
    locks.push(lock);
  }
  for (const key of Object.keys(await contents(rival))) await rival.expire(key, Number.POSITIVE_INFINITY);
  return locks;
}

async function assertCompletes(
  t: ExecutionContext,
  example: LockExample,
  run: ExampleRun,
  rival: Client,
): Promise<void> {
  const { stopAfter } = example;
  if (stopAfter !== undefined) {
    await whileRunning(run, () => stopAfter.test(run.output));
    run.kill('SIGTERM');
  }
  if (example.keepsLock) await whileRunning(run, async () => Object.keys(await contents(rival)).length > 0);
  else t.is(await run.ended, 0, run.output);
  const entries = Object.entries(await contents(rival));
  const stored = Object.fromEntries(entries.map(([key, entry]) => [key.replace(/\d+(?=\/\.keep$)/, 'PERIOD'), entry]));
  t.deepEqual(Object.keys(stored).sort(), Object.keys(example.result).sort());
  for (const [key, pattern] of Object.entries(example.result)) t.regex(stored[key]?.value ?? '', pattern);
  // The wait is shorter than any example's lease, so the lock must have been released.
  const next = rival.lock(example.locks[0], { waitMs: example.keepsLock ? 500 : 3000 });
  if (example.keepsLock) await t.throwsAsync(next, { code: 'KV_LOCK_BUSY' });
  else await t.notThrowsAsync(next);
}

for (const example of LOCK_EXAMPLES) {
  const source = printed(example);
  const { serial } = source.code.includes('curl') ? needs('curl') : needs();
  const title = `the example with "${example.marker}" in ${example.page}`;
  const writeRequest = example.writeRequest ?? WRITE_REQUEST;

  serial(`${title} completes when the lock is free`, async (t) => {
    const { rival, relay, start } = await setUp(t);
    await assertCompletes(t, example, start(source), rival);
    t.is(relay.count(writeRequest), example.writes);
  });

  serial(`${title} writes nothing while the lock is busy`, async (t) => {
    const { rival, relay, start } = await setUp(t);
    const lock = await rival.lock(example.locks[0]);
    const run = start(source);
    if (example.busyExitCode === undefined) await untilQueued(run, rival, example.locks[0]);
    else {
      t.is(await run.ended, example.busyExitCode, run.output);
      t.not(run.output, '', 'it reports the failure');
    }
    t.is(relay.count(writeRequest), 0);
    t.deepEqual(await contents(rival), {});
    await lock.release({ confirm: true });
    if (example.busyExitCode === undefined) await assertCompletes(t, example, run, rival);
  });

  // An example without writes loses its lock while the grant is in flight.
  for (let nth = 1; nth <= Math.max(1, example.writes); nth += 1) {
    const moment = example.writes === 0 ? 'right after the grant' : `before write ${nth}`;
    serial(`${title} changes nothing when the lock is lost ${moment}`, async (t) => {
      const { rival, relay, start } = await setUp(t);
      let locks: Lock[] = [];
      let before: unknown = null;
      const lost = relay.before(example.writes === 0 ? GRANT_REPLY : writeRequest, nth, async () => {
        locks = await takeOver(rival, example.locks);
        before = await contents(rival);
      });
      const run = start(source);
      await Promise.race([lost, run.ended.then(() => whileRunning(run, () => relay.count(writeRequest) >= nth))]);
      await lost;
      if (example.campaignsAgain) await untilQueued(run, rival, example.locks[0]);
      else if (example.writes > 0) t.not(await run.ended, 0, run.output);
      else await run.ended;
      t.deepEqual(await contents(rival), before);
      for (const lock of locks)
        await t.notThrowsAsync(lock.release({ confirm: true }), 'the rival still holds the lock');
      if (example.campaignsAgain) await assertCompletes(t, example, run, rival);
    });
  }
}

function leaderWithShortRounds(): PrintedExample {
  const source = printed(LEADER);
  return { ...source, code: source.code.replace('sleep(600_000,', 'sleep(200,') };
}

for (const signal of ['SIGTERM', 'SIGINT'] as const) {
  test.serial(`the leader election example releases its lock on ${signal}`, async (t) => {
    const { rival, start } = await setUp(t);
    const run = start(leaderWithShortRounds());
    await whileRunning(run, () => run.output.includes('round 4'));
    const next = rival.lock(LEADER.locks[0]);
    run.kill(signal);
    t.is(await run.ended, 0, run.output);
    await next;
    t.deepEqual((await rival.admin().lock(LEADER.locks[0])).losses, [], 'the lock was released and did not expire');
  });
}

test.serial('the leader election example leaves the lock queue on SIGTERM while it is a candidate', async (t) => {
  const { rival, start } = await setUp(t);
  await rival.lock(LEADER.locks[0]);
  const run = start(leaderWithShortRounds());
  await untilQueued(run, rival, LEADER.locks[0]);
  run.kill('SIGTERM');
  t.is(await run.ended, 0);
  t.is(run.output, '');
  t.is((await rival.admin().lock(LEADER.locks[0])).lock?.waiterCount, 0);
});

test.serial('the leader election example becomes leader again after its lock is forcibly released', async (t) => {
  const { rival, start } = await setUp(t);
  const run = start(printed(LEADER));
  await whileRunning(run, () => run.output.includes('round 0'));
  await rival.admin().breakLock(LEADER.locks[0]);
  await whileRunning(run, () => run.output.split('round 0').length === 3);
  t.is(run.output, 'leading, round 0\nleading, round 0\n');
});
