/** A SQLite store postpones the merges of its change log while its node loads partitions (S38). */
import test, { type ExecutionContext } from 'ava';
import { MERGE_BY_SIZE } from '../../../src/base/merge-delay.ts';
import { defaultLimits } from '../../../src/io/store/messages.ts';
import { SteppedStore } from './support/model/stepped-store.ts';
import { sqliteSiteOf } from './support/sqlite-site.ts';
import { batchOf, holds, manyRows, type Row, step, USER } from './support/stores.ts';

/** A key range has 16 KiB, and each batch logs about 26 KB. */
const LIMITS = { ...defaultLimits, burstRows: Number.NEGATIVE_INFINITY, logBytes: 2 ** 18 };
const KEYS = 200;

/** Returns a function that starts a loading node's store on the files that the previous one left when it was killed. */
function starterOf(t: ExecutionContext, deferMs: number) {
  const site = sqliteSiteOf(t);
  let stepped: SteppedStore | null = null;
  let from = 0;
  const rows = () => manyRows(KEYS, 100).map(([key, value]): Row => [key, value, from]);
  t.teardown(() => stepped?.[Symbol.asyncDispose]());
  return async () => {
    stepped?.kill();
    await stepped?.[Symbol.asyncDispose]();
    const count = (event: string): void => {
      node.hasMerged ||= event === 'mergeLog APPLY';
    };
    const store = new SteppedStore(stepped ? `${stepped.path}.killed` : site.path, LIMITS, () => 0, count);
    stepped = store;
    const node = {
      isLoading: true,
      hasMerged: false,
      async wait(seconds: number) {
        for (let waited = 0; waited < seconds; waited += 1) await store.wait(1000, Infinity);
      },
      async write(batches: number) {
        for (let written = 0; written < batches; written += 1) {
          await store.complete(store.port.write({ ...batchOf(step(from++, rows(), { keys: KEYS })), deferMs }));
          // Dropping another partition moves the journal's records to the log.
          await store.complete(store.port.drop(1, null));
        }
      },
      check: () => store.complete(holds(t, store.port, rows())),
      close: () => store.complete(store.port.close()),
    };
    store.port.pauseMergesWhile(() => node.isLoading);
    await store.complete(store.port.open(USER));
    return node;
  };
}

test.serial(
  'S38: by size, a due merge of several ranges waits for the load, and resumes without a write',
  async (t) => {
    const start = starterOf(t, MERGE_BY_SIZE);
    await (await start()).write(4);
    const node = await start();
    await node.check();
    await node.write(1);
    await node.wait(60);
    t.false(node.hasMerged);
    node.isLoading = false;
    await node.wait(3);
    t.true(node.hasMerged);
    await node.check();
  },
);

test.serial('S38: a node that keeps crashing during its load merges once the log nears its limit', async (t) => {
  const start = starterOf(t, MERGE_BY_SIZE);
  const merged = [];
  for (let starts = 0; starts < 4; starts += 1) {
    const node = await start();
    await node.write(3);
    await node.wait(3);
    await node.check();
    merged.push(node.hasMerged);
  }
  t.deepEqual(merged, [false, false, true, true]);
});

test.serial('S38: with a delay, a load postpones the merges for at most half of it', async (t) => {
  const start = starterOf(t, 30_000);
  await (await start()).write(2);
  const node = await start();
  await node.write(1);
  await node.wait(14);
  t.false(node.hasMerged);
  await node.wait(2);
  t.true(node.hasMerged);
  await node.check();
});

test.serial('S38: with a delay, a store that closes during a load merges its log', async (t) => {
  const node = await starterOf(t, 30_000)();
  await node.write(2);
  await node.close();
  t.true(node.hasMerged);
});
