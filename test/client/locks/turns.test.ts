/** L23: callbacks that re-enter a lock never overlap, and a cycle of their waits is reported. */
import type { Client } from '../../../src/client/client.ts';
import type { Lock } from '../../../src/client/locks/lock.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

function setUp(c: StoredCluster, options = {}) {
  const { client: kv } = c.sim.addClient(options);
  const warnings: string[] = [];
  kv.on('warning', ({ message }) => warnings.push(message));
  const increment = (within: Lock, options = {}) =>
    kv.lock('count', { within, ...options }, (lock) => c.sleep(4000).then(() => lock.put(`${Number(lock.value) + 1}`)));
  return { kv, warnings, increment };
}

scenario('long increments under one lock all count', {}, async (t, c) => {
  const { kv, warnings, increment } = setUp(c);
  await kv.lock('count', (lock) => Promise.all([increment(lock), increment(lock), increment(lock)]));
  t.is(await kv.get('count'), '3');
  t.deepEqual(warnings, []);
});

scenario('a turn includes a nested callback that outlasts it', {}, async (t, c) => {
  const { kv, increment } = setUp(c);
  await kv.lock('count', async (within) => {
    const nested = await kv.lock('count', { within }, (lock) => [increment(lock)]);
    await Promise.all([...nested, increment(within)]);
  });
  t.is(await kv.get('count'), '2');
});

scenario('a call that has inherited the context of a turn waits for that turn', {}, async (t, c) => {
  const { kv, increment } = setUp(c);
  await using within = await kv.lock('count');
  const calls = await kv.lock('count', { within }, async (lock) => [
    increment(within),
    await c.sleep(100).then(() => lock.put('1')),
  ]);
  await Promise.all(calls);
  t.is(await kv.get('count'), '2');
});

/** Starts a callback in the turn of each pair's first key, which then re-enters the second. Returns their outcomes. */
async function crossTurns(c: StoredCluster, kv: Client, pairs: string[]) {
  const within = await kv.lock(['a', 'b', 'c']);
  return pairs.map(([one = '', other = '']) =>
    kv
      .lock(one, { within }, () => c.sleep(100).then(() => kv.lock(other, { within }, () => 'ok')))
      .catch((error) => `${error.code} ${error.message}`),
  );
}

for (const pairs of [['aa'], ['ab', 'ba'], ['ab', 'bc', 'ca']]) {
  scenario(`one of the turns that wait in a cycle fails with KV_DEADLOCK (${pairs})`, {}, async (t, c) => {
    const { kv, warnings } = setUp(c);
    const failures = (await Promise.all(await crossTurns(c, kv, pairs))).filter((outcome) => outcome !== 'ok');
    t.is(failures.length, 1);
    t.regex(`${failures}`, /^KV_DEADLOCK .*pass the innermost callback's lock as within/);
    t.deepEqual(warnings, []);
  });

  scenario(`with strictTurns, turns that wait in a cycle only cause a warning (${pairs})`, {}, async (t, c) => {
    const { kv, warnings } = setUp(c, { strictTurns: true });
    const outcomes = await crossTurns(c, kv, pairs);
    t.is(await Promise.race([...outcomes, c.sleep(10_000).then(() => 'waiting')]), 'waiting');
    t.regex(warnings.join(), /for its turn under the lock on '.', and seems to wait for its own caller/);
  });
}

scenario('a cycle through a call that re-enters several keys fails one call with KV_DEADLOCK', {}, async (t, c) => {
  const { kv } = setUp(c);
  const within = await kv.lock(['a', 'b']);
  const enter = (keys: string[], callback: () => unknown) => kv.lock(keys, { within }, callback);
  const codes: string[] = [];
  // The group takes its turns in a fixed order, which closes a cycle with only one of these callbacks.
  for (const [one, other] of ['ab', 'ba']) {
    const calls = [
      enter([one as string], () => c.sleep(200).then(() => enter([other as string], () => undefined))),
      c.sleep(100).then(() => enter(['a', 'b'], () => undefined)),
    ];
    await Promise.all(calls.map((call) => call.catch(({ code }) => codes.push(code))));
  }
  t.deepEqual(codes, ['KV_DEADLOCK']);
});

scenario('a long wait for a turn that does not depend on the caller neither fails nor warns', {}, async (t, c) => {
  const { kv, warnings, increment } = setUp(c);
  await kv.lock(['count', 'other'], (group) => {
    const within = group.locks[0] as Lock;
    return Promise.all([
      // The first turn ends early, and leaves behind a call that then waits for the others.
      kv.lock('count', { within }, () => [increment(within)]).then(([leftover]) => leftover),
      kv.lock('count', { within }, (inner) => Promise.all([increment(inner), increment(inner)])),
      kv.lock('other', { within: group }, () => increment(within)),
    ]);
  });
  t.is(await kv.get('count'), '4');
  t.deepEqual(warnings, []);
});

scenario('a call in kv.flow() waits for a long turn whose context it has inherited', {}, async (t, c) => {
  const { kv, increment } = setUp(c);
  await using within = await kv.lock('count');
  const calls = await kv.lock('count', { within }, async (lock) => [
    kv.flow(() => increment(within)),
    await c.sleep(5000).then(() => lock.put('1')),
  ]);
  await Promise.all(calls);
  t.is(await kv.get('count'), '2');
});

scenario('a wait for its own caller that the async context does not show causes a warning', {}, async (t, c) => {
  const { kv, warnings, increment } = setUp(c);
  const within = await kv.lock('count');
  kv.lock('count', { within }, () => kv.flow(() => increment(within))).catch(() => undefined);
  await c.sleep(31_000);
  t.regex(warnings.join(), /waited 30000 ms for its turn under the lock on 'count'; if an earlier callback awaits/);
});

scenario('callbacks take turns although each names its own re-entered handle', {}, async (t, c) => {
  const { kv, increment } = setUp(c);
  await using within = await kv.lock('count');
  await using one = await kv.lock('count', { within });
  await using other = await kv.lock('count', { within: one }, (turn) => kv.lock('count', { within: turn }));
  await Promise.all([increment(one), increment(other), increment(within)]);
  t.is(await kv.get('count'), '3');
});

scenario('an aborted wait for a turn does not admit the next callback early', {}, async (t, c) => {
  const { kv, increment } = setUp(c);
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

scenario('a wait for a turn fails when the lock is lost', {}, async (t, c) => {
  const { kv, increment } = setUp(c);
  const within = await kv.lock('count');
  void kv.lock('count', { within }, () => new Promise(() => undefined));
  const waiting = t.throwsAsync(increment(within), { code: 'KV_LOCK_LOST' });
  await c.sleep(100);
  await c.client.admin().breakLock('count');
  await waiting;
});

scenario('KV_DEADLOCK names kv.flow as the remedy for unrelated calls, and lists the cycle', {}, async (t, c) => {
  const { kv } = setUp(c);
  const cross = (one: string, other: string) => kv.lock(one, () => c.sleep(200).then(() => kv.lock(other, () => null)));
  const errors = await Promise.all([cross('a', 'b'), cross('b', 'a')].map((call) => call.catch((error) => error)));
  const error = errors.find(Boolean);
  t.regex(error.message, /unrelated request, wrap it in kv\.flow\(\)$/);
  t.deepEqual([error.code, error.cycle.length], ['KV_DEADLOCK', 2]);
});

scenario('a lock that was passed through 20,000 handles still provides its signal and turns', {}, async (t, c) => {
  const { kv, increment } = setUp(c);
  let within = await kv.lock('count');
  for (let count = 0; count < 20_000; count += 1) {
    await using previous = within;
    within = await kv.lock('count', { within: previous, fetch: false });
  }
  t.false(within.signal.aborted);
  await Promise.all([increment(within), increment(within)]);
  t.is(await kv.get('count'), '2');
});
