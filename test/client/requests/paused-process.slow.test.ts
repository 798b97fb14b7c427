/** Calls around a pause of the client, in the simulator. Counters show that each write takes effect exactly once. */
import test from 'ava';
import { INLINE_VALUE_BYTES_MAX } from '../../../src/protocol/limits.ts';
import { PausedClient } from '../support/paused-client.ts';

/** Longer than the default lease of 10 s, also after a failover. */
const EXPIRING_MS = 20_000;
let seed = 0;

for (const kind of ['frozen', 'asleep'] as const) {
  for (const faults of [[], ['drop'], ['failover'], ['drop', 'failover']]) {
    for (const pauseMs of [9000, EXPIRING_MS]) {
      const title = `client ${kind} for ${pauseMs} ms (other faults: ${faults.join(', ') || 'none'})`;
      for (const issued of ['before', 'around', 'after'] as const) {
        const ownSeed = ++seed;
        test.serial(
          `${title}: increments issued ${issued} a process pause are applied once and in order`,
          async (t) => {
            const scene = await PausedClient.start(t, ownSeed);
            const { kv, other } = scene;
            await scene.settle(kv.incr('n'));
            if (faults.includes('failover')) await scene.failPrimaryOf('n');
            if (faults.includes('drop')) scene.dropConnections();
            const calls = { before: 2, around: 1, after: 0 }[issued];
            const increments = Array.from({ length: calls }, () => kv.incr('n'));
            await scene.pause(kind, pauseMs);
            while (increments.length < 2) increments.push(kv.incr('n'));
            t.deepEqual(await scene.settle(Promise.all(increments)), [2n, 3n]);
            await scene.pass(3000);
            t.is(await scene.settle(other.incr('n', 0)), 3n);
          },
        );
      }
    }
  }

  test.serial(
    `a client works again after being ${kind} for longer than its lease and losing its connections`,
    async (t) => {
      const scene = await PausedClient.start(t, 100);
      const { kv, other } = scene;
      const revision = await scene.settle(kv.put('{a}swap', 'old'));
      const lost = await scene.settle(kv.lock('{a}lost'));
      scene.dropConnections();
      await scene.pause(kind, EXPIRING_MS);
      const large = 'x'.repeat(INLINE_VALUE_BYTES_MAX + 1);
      const [read, swap, , batch, lock] = await scene.settle(
        Promise.all([
          kv.get('{a}absent'),
          kv.cas('{a}swap', revision, 'new'),
          kv.put('{a}large', large),
          kv.batch([{ incr: '{a}n' }, { incr: 'elsewhere' }]),
          kv.lock('{a}next'),
        ]),
      );
      const one = { ok: true, value: 1n };
      t.deepEqual([read, swap.ok, batch, lock.held], [null, true, [one, one], true]);
      t.deepEqual([lost.held, lost.signal.reason.code], [false, 'KV_LOCK_LOST']);
      t.true((await scene.settle(other.get('{a}large'))) === large);
      t.not(await scene.settle(other.tryLock('{a}lost')), null);
      t.is(await scene.settle(other.tryLock('{a}next')), null);
    },
  );

  test.serial(
    `a lock survives if the client is ${kind} for less than its lease and loses its connections`,
    async (t) => {
      const scene = await PausedClient.start(t, 101);
      const lock = await scene.settle(scene.kv.lock('k'));
      scene.dropConnections();
      await scene.pause(kind, 3000);
      await scene.settle(lock.release({ value: 'result' }));
      t.is((await scene.settle(scene.other.lock('k', { fetch: true, waitMs: 0 }))).value, 'result');
    },
  );
}

test.serial('calls succeed if their replies arrived while the process was paused beyond their timeout', async (t) => {
  const scene = await PausedClient.start(t, 102);
  const { kv } = scene;
  await scene.settle(kv.incr('{a}n'));
  const lock = await scene.settle(kv.lock('{a}k'));
  const calls = Promise.all([kv.incr('{a}n'), kv.get('{a}absent'), lock.release({ confirm: true })]);
  await scene.flush();
  await scene.pause('frozen', EXPIRING_MS);
  t.deepEqual(await scene.settle(calls), [2n, null, undefined]);
  t.is(await scene.settle(kv.incr('{a}n')), 3n);
});

test.serial('getAndDelete completes if the process pauses between its read and its delete', async (t) => {
  const scene = await PausedClient.start(t, 107);
  await scene.settle(scene.kv.put('k', 'v'));
  const taken = scene.kv.getAndDelete('k');
  await scene.flush();
  await scene.pause('frozen', EXPIRING_MS);
  t.is(await scene.settle(taken), 'v');
  t.is(await scene.settle(scene.other.get('k')), null);
});

test.serial('a waiting lock request continues in a new session after a process pause', async (t) => {
  const scene = await PausedClient.start(t, 103);
  const held = await scene.settle(scene.other.lock('k'));
  const waiting = scene.kv.lock('k');
  await scene.pass(1000);
  scene.dropConnections();
  await scene.pause('frozen', EXPIRING_MS);
  await scene.settle(held.release({ confirm: true }));
  t.true((await scene.settle(waiting)).held);
});

test.serial('after a process pause, a write issued just before close() still takes effect', async (t) => {
  const scene = await PausedClient.start(t, 104);
  await scene.settle(scene.kv.incr('n'));
  await scene.pause('frozen', 3000);
  await scene.settle(Promise.allSettled([scene.kv.incr('n'), scene.kv.close()]));
  t.is(await scene.settle(scene.other.incr('n', 0)), 2n);
});

test.serial('a write succeeds in a process that pauses during every round trip', async (t) => {
  const scene = await PausedClient.start(t, 105);
  await scene.settle(scene.kv.incr('n'));
  const write = scene.kv.incr('n');
  for (let round = 0; round < 12; round += 1) {
    await scene.pause('frozen', 2500);
    await scene.flush();
  }
  t.is(await scene.settle(scene.other.incr('n', 0)), 2n);
  t.is(await scene.settle(write), 2n);
});

test.serial(
  'a write after a long process pause is reported as definitely not applied if no node replies',
  async (t) => {
    const scene = await PausedClient.start(t, 106);
    await scene.settle(scene.kv.incr('n'));
    scene.freezeNodes();
    await scene.pause('frozen', EXPIRING_MS);
    t.like(await t.throwsAsync(scene.settle(scene.kv.incr('n'))), { outcome: 'not-done' });
  },
);
