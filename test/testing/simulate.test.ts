import test from 'ava';
import { type SimulatedCluster, simulate } from '../../src/testing/index.ts';

/** Two clients increment a counter with a get and a put, optionally under a lock. Throws if an update is lost. */
async function countUnderLock(cluster: SimulatedCluster, isLocked: boolean): Promise<void> {
  const work = async (): Promise<void> => {
    const client = await cluster.client({ timeoutMs: 20_000 });
    for (let step = 0; step < 10; step += 1) {
      const raise = async (): Promise<void> => {
        const before = Number((await client.get('sum')) ?? '0');
        await cluster.sleep(cluster.random() * 20);
        await client.put('sum', String(before + 1));
      };
      await (isLocked ? client.lock('counter', raise) : raise());
    }
  };
  await Promise.all([work(), work()]);
  const reader = await cluster.client();
  const sum = await reader.get('sum');
  if (sum !== '20') throw new Error(`the sum should be 20, not ${sum}`);
}

test('simulate() runs user code against a cluster with injected faults', async (t) => {
  const run = (cluster: SimulatedCluster): Promise<void> => countUnderLock(cluster, true);
  const result = await simulate({ seed: 1, nodes: 3, seconds: 5, faults: ['pauseNode', 'clog'], run });
  t.is(result.breach, null);
  t.true(result.ok);
  t.true(result.counters.faultCount > 0);
});

test('simulate() reports a race in user code, and reproduces it with the same seed', async (t) => {
  const run = (cluster: SimulatedCluster): Promise<void> => countUnderLock(cluster, false);
  const first = await simulate({ seed: 1, seconds: 5, faults: [], run });
  t.false(first.ok);
  t.is(first.breach?.rule, 'run threw');
  t.regex(String(first.error), /the sum should be 20, not/);
  const second = await simulate({ seed: 1, seconds: 5, faults: [], run });
  t.is(second.hash, first.hash);
  t.is(String(second.error), String(first.error));
});

test('simulate() reports user code that does not finish within the time limit', async (t) => {
  const run = async (cluster: SimulatedCluster): Promise<void> => cluster.sleep(60_000);
  const { breach } = await simulate({ seed: 1, nodes: 1, seconds: 1, withinSeconds: 2, faults: [], run });
  t.is(breach?.rule, 'run did not end');
});

test('simulate() rejects an invalid number of nodes', async (t) => {
  const run = (): Promise<void> => Promise.resolve();
  await t.throwsAsync(simulate({ seed: 1, nodes: 0, run }), { message: /nodes must be a positive integer, got 0/ });
});

test('simulate() checks during a run that the replicas have identical state', async (t) => {
  const run = (cluster: SimulatedCluster): Promise<void> => cluster.sleep(3000);
  const { breach, counters } = await simulate({ seed: 1, nodes: 3, replicas: 3, faults: [], run });
  t.is(breach, null);
  t.true(counters.toJSON().happened.digestsCompared > 0);
});

test('a simulate() run that uses transactions, watches, mirror() and ephemeral keys is deterministic', async (t) => {
  const run = async (cluster: SimulatedCluster): Promise<void> => {
    const kv = await cluster.client({ timeoutMs: 30_000 });
    await using mirror = await kv.mirror('app/');
    await using _service = await kv.register('app/service', 'up');
    await kv.atomic([{ put: 'app/{bank}/a', value: '10' }]);
    for (let step = 0; step < 5; step += 1) {
      await kv.transaction(async (tx) => {
        const [from, to] = await tx.getMany(['app/{bank}/a', 'app/{bank}/b']);
        tx.put('app/{bank}/a', String(Number(from) - 1));
        tx.put('app/{bank}/b', String(Number(to) + 1));
      });
      await cluster.sleep(500);
    }
    await mirror.sync();
    t.deepEqual(Object.fromEntries(mirror), { 'app/service': 'up', 'app/{bank}/a': '5', 'app/{bank}/b': '5' });
    for await (const update of kv.watch({ key: 'app/service' })) {
      if (update.type !== 'changes') continue;
      t.is(update.events[0]?.value, 'up');
      break;
    }
  };
  const options = { seed: 1, nodes: 3, seconds: 3, faults: ['reset'], run } as const;
  const first = await simulate(options);
  t.is(first.breach, null);
  t.true(first.counters.faultCount > 0);
  t.is((await simulate(options)).hash, first.hash);
});
