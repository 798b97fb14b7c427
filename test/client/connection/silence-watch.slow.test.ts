/** Clients in frozen functions and behind a NAT that drops connections. All times are simulated. */
import test from 'ava';
import { PausedClient } from '../support/paused-client.ts';

for (const [load, callers] of [
  ['an idle', 1],
  ['a busy', 300],
] as const) {
  test(`no call of ${load} client fails when its connections are dropped five times in a minute`, async (t) => {
    const scene = await PausedClient.start(t, 1);
    for (let drop = 0; drop < 5; drop += 1) {
      await scene.settle(scene.kv.get('count'));
      scene.dropConnections();
      const options = { timeoutMs: 2500, failFast: drop > 2 };
      await scene.settle(Promise.all(Array.from({ length: callers }, () => scene.kv.incr('count', 1, options))));
      await scene.pass(1500);
    }
    t.is(await scene.settle(scene.other.get('count')), `${5 * callers}`);
  });
}

test('a dropped connection is replaced even if the call that found it has timed out', async (t) => {
  const scene = await PausedClient.start(t, 2);
  scene.dropConnections();
  await t.throwsAsync(scene.settle(scene.kv.get('key', { timeoutMs: 200 })), { code: 'KV_DEADLINE' });
  await scene.pass(2000);
  t.is(await scene.settle(scene.kv.get('key', { timeoutMs: 200 })), null);
});

test('calls with failFast succeed in a function that loses its connections in every freeze', async (t) => {
  const scene = await PausedClient.start(t, 3);
  for (let count = 1n; count <= 5n; count += 1n) {
    t.is(await scene.settle(scene.kv.incr('count', 1, { failFast: true })), count);
    scene.dropConnections();
    await scene.pause('frozen', 6000);
  }
});

test('a mirror in a function that runs only briefly follows changes, and becomes stale when the nodes freeze', async (t) => {
  const scene = await PausedClient.start(t, 4);
  const mirror = await scene.settle(scene.kv.mirror('flags/'));
  for (let version = 1; version <= 5; version += 1) {
    await scene.pause('frozen', 3200);
    await scene.settle(scene.kv.put('flags/version', `${version}`));
    await scene.pass(30);
    t.deepEqual([mirror.get('flags/version'), mirror.stale], [`${version}`, false]);
  }
  scene.freezeNodes();
  for (let call = 0; call < 7; call += 1) {
    await scene.pause('frozen', 3200);
    await scene.pass(30);
  }
  t.true(mirror.stale);
});
