/** Timers of any duration. Node.js itself fires a timer of more than 24.8 days immediately. */
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { connect, startNode } from '../../../src/index.ts';
import { systemTimers } from '../../../src/io/process/clock.ts';

const DAY_MS = 86_400_000;

test('a timer of a month or of infinite duration does not fire immediately, and can be cancelled', async (t) => {
  const ran: number[] = [];
  const timers = [25 * DAY_MS, 30 * DAY_MS, Number.POSITIVE_INFINITY].map((ms) =>
    systemTimers.after(ms, () => ran.push(ms)),
  );
  await sleep(50);
  t.deepEqual(ran, []);
  for (const timer of timers) timer.cancel();
});

test('client calls accept a timeout of a month or of Infinity', async (t) => {
  const node = await startNode({ port: 0, logLevel: 'silent' });
  t.teardown(() => node.close());
  for (const ms of [Number.POSITIVE_INFINITY, 30 * DAY_MS]) {
    const kv = await connect(node.address, { connectTimeoutMs: ms, timeoutMs: ms });
    await kv.put('key', 'one', { timeoutMs: ms });
    const lock = await kv.lock('key', { waitMs: ms, timeoutMs: ms });
    await lock.release({ value: 'two' });
    const shared = await kv.lock('key', { waitMs: ms });
    await shared.convert('read', { waitMs: ms });
    await shared.release();
    t.is(await kv.get('key', { timeoutMs: ms }), 'two');
    for await (const { verdict } of kv.check({ timeoutMs: ms })) t.is(verdict, 'same');
    await kv.close();
  }
});
