/** L23: with `strictTurns`, callbacks that re-enter a lock never overlap. */
import type { Lock } from '../../../src/client/locks/lock.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

function setUp(c: StoredCluster, strictTurns: boolean) {
  const { client: kv } = c.sim.addClient({ strictTurns });
  const warnings: string[] = [];
  kv.on('warning', ({ message }) => warnings.push(message));
  const increment = (within: Lock, options = {}) =>
    kv.lock('count', { within, ...options }, (lock) => c.sleep(4000).then(() => lock.put(`${Number(lock.value) + 1}`)));
  return { kv, warnings, increment };
}

scenario('with strictTurns, long increments under one lock all count', {}, async (t, c) => {
  const { kv, warnings, increment } = setUp(c, true);
  await kv.lock('count', (lock) => Promise.all([increment(lock), increment(lock), increment(lock)]));
  t.is(await kv.get('count'), '3');
  t.deepEqual(warnings, []);
});

scenario('without strictTurns, the warning about an overlap recommends that option', {}, async (t, c) => {
  const { kv, warnings, increment } = setUp(c, false);
  await kv.lock('count', (lock) => Promise.all([increment(lock), increment(lock)]));
  t.regex(warnings.join(), /strictTurns: true/);
});

scenario('a strict turn includes a nested callback that outlasts it', {}, async (t, c) => {
  const { kv, increment } = setUp(c, true);
  await kv.lock('count', async (within) => {
    const nested = await kv.lock('count', { within }, (lock) => [increment(lock)]);
    await Promise.all([...nested, increment(within)]);
  });
  t.is(await kv.get('count'), '2');
});

scenario('a call that has inherited the context of a strict turn waits for that turn', {}, async (t, c) => {
  const { kv, increment } = setUp(c, true);
  await using within = await kv.lock('count');
  const calls = await kv.lock('count', { within }, async (lock) => [
    increment(within),
    await c.sleep(100).then(() => lock.put('1')),
  ]);
  await Promise.all(calls);
  t.is(await kv.get('count'), '2');
});

for (const pairs of [['aa'], ['ab', 'ba']])
  scenario(`nested strict turns that wait in a cycle cause a warning (${pairs})`, {}, async (t, c) => {
    const { kv, warnings } = setUp(c, true);
    const within = await kv.lock(['a', 'b']);
    const enter = (key: string, callback: () => unknown) => kv.lock(key, { within }, callback).catch(() => undefined);
    for (const [one = '', other = ''] of pairs)
      void enter(one, () => c.sleep(100).then(() => enter(other, () => t.fail())));
    await c.sleep(4000);
    t.regex(warnings.join(), /for its turn under the lock on 'a', and may be deadlocked/);
  });

scenario('callbacks take strict turns although each names its own re-entered handle', {}, async (t, c) => {
  const { kv, increment } = setUp(c, true);
  await using within = await kv.lock('count');
  await using one = await kv.lock('count', { within });
  await using other = await kv.lock('count', { within: one }, (turn) => kv.lock('count', { within: turn }));
  await Promise.all([increment(one), increment(other), increment(within)]);
  t.is(await kv.get('count'), '3');
});

scenario('an aborted wait for a strict turn does not admit the next callback early', {}, async (t, c) => {
  const { kv, increment } = setUp(c, true);
  const aborter = new AbortController();
  await kv.lock('count', (lock) =>
    Promise.all([
      increment(lock),
      t.throwsAsync(increment(lock, { signal: aborter.signal }), { code: 'KV_ABORTED' }),
      increment(lock),
      c.sleep(500).then(() => aborter.abort()),
    ]),
  );
  t.is(await kv.get('count'), '2');
});

scenario('a wait for a strict turn fails when the lock is lost', {}, async (t, c) => {
  const { kv, increment } = setUp(c, true);
  const within = await kv.lock('count');
  void kv.lock('count', { within }, () => new Promise(() => undefined));
  const waiting = t.throwsAsync(increment(within), { code: 'KV_LOCK_LOST' });
  await c.sleep(100);
  await c.client.admin().breakLock('count');
  await waiting;
});

scenario('KV_DEADLOCK names kv.flow as the remedy for unrelated calls, and lists the cycle', {}, async (t, c) => {
  const { kv } = setUp(c, false);
  const cross = (one: string, other: string) => kv.lock(one, () => c.sleep(200).then(() => kv.lock(other, () => null)));
  const errors = await Promise.all([cross('a', 'b'), cross('b', 'a')].map((call) => call.catch((error) => error)));
  const error = errors.find(Boolean);
  t.regex(error.message, /unrelated request, wrap it in kv\.flow\(\)$/);
  t.deepEqual([error.code, error.cycle.length], ['KV_DEADLOCK', 2]);
});

scenario('a lock that was passed through 20,000 handles still provides its signal and turns', {}, async (t, c) => {
  const { kv, increment } = setUp(c, true);
  let within = await kv.lock('count');
  for (let count = 0; count < 20_000; count += 1) {
    await using previous = within;
    within = await kv.lock('count', { within: previous, fetch: false });
  }
  t.false(within.signal.aborted);
  await Promise.all([increment(within), increment(within)]);
  t.is(await kv.get('count'), '2');
});
