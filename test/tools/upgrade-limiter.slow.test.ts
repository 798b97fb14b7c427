/** C27: the last release's client and node share a rate limiter with the present client. */
import { library, released } from '../../tools/upgrade/versions.ts';
import { connect } from '../helpers/connect.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';

const DAY_MS = 86_400_000;

needs('git-history')(
  'the released client sees refunds and debts, and its block and reset hold against them',
  async (t) => {
    t.timeout(180_000);
    await using version = await released();
    const { address } = await readyNode(t);
    await using oldClient = await (await library(version)).connect(address, { timeoutMs: 60_000 });
    await using newClient = await connect(address);
    for (const algorithm of ['fixed-window', 'token-bucket'] as const) {
      const options = { algorithm, limit: 10, windowMs: DAY_MS };
      const [old, limiter] = [oldClient.rateLimiter('app/api', options), newClient.rateLimiter('app/api', options)];
      const reserve = async (id: string, cost: number) => (await limiter.reserve(id, { cost })).receipt as string;
      await old.consume('a');
      const [first, second] = [await reserve('a', 5), await reserve('a', 1)];
      t.like(await old.consume('a', { cost: 3 }), { allowed: true, remaining: 0 });
      await limiter.settle(first, 1);
      t.like(await old.peek('a'), { allowed: true, remaining: 4 });
      await limiter.settle(second, 30);
      for (const result of [await old.peek('a'), await old.consume('a')])
        t.like(result, { allowed: false, remaining: 0 });

      const blocked = await reserve('b', 10);
      await old.block('b', DAY_MS);
      await limiter.settle(blocked, 0);
      t.like(await old.consume('b'), { allowed: false });

      const forgotten = await reserve('c', 10);
      await new Promise((resolve) => setTimeout(resolve, 5)); // The next window must end in another millisecond.
      await old.reset('c');
      await old.consume('c', { cost: 6 });
      t.deepEqual(await limiter.settle(forgotten, 0), { settled: true, remaining: 4 });
      await reserve('d', 2);
    }
    const values = await Array.fromAsync(oldClient.namespace('app/', { codec: 'json' }).range(), ({ value }) => value);
    t.deepEqual(values, [35, Number.MAX_SAFE_INTEGER, 6, 2], 'a JSON listing has only the counters');
  },
);

needs('git-history')("a released node reports reset times, and a reset ends a released client's refunds", async (t) => {
  t.timeout(180_000);
  await using version = await released();
  const old = await library(version);
  await using node = await old.startNode({ listen: '127.0.0.1:0', data: 'none', logLevel: 'silent' });
  await node.ready();
  await using oldClient = await old.connect(node.address, { timeoutMs: 60_000 });
  await using newClient = await connect(node.address);
  for (const algorithm of ['fixed-window', 'token-bucket'] as const) {
    const options = { algorithm, limit: 10, windowMs: DAY_MS };
    const [worker, admin] = [oldClient.rateLimiter('api', options), newClient.rateLimiter('api', options)];
    const { receipt } = await worker.reserve('a', { cost: 8 });
    await admin.reset('a');
    const { resetAfterMs } = await admin.consume('a', { cost: 10, withResetTime: true });
    t.is(Math.round((100 * resetAfterMs) / DAY_MS), 100);
    t.deepEqual(await worker.settle(receipt as string, 0), { settled: true, remaining: 0 });
  }
});
