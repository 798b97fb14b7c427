/** The worker pool: task results, the transfer of memory, and tasks whose thread dies. */
import test, { type ExecutionContext } from 'ava';
import { parseRows } from '../../../src/bulk/ndjson-rows.ts';
import { runTask, type TaskKind, WORKER_BYTES_MIN } from '../../../src/bulk/tasks.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { ThreadPool, type WorkerPoolOptions } from '../../../src/io/threads/worker-pool.ts';
import { Ending } from '../../helpers/failing-worker.ts';

const failing = new URL('../../helpers/failing-worker.ts', import.meta.url).href;
const broken = new URL('../../helpers/broken-worker.ts', import.meta.url).href;

interface TestedPool {
  readonly pool: ThreadPool;
  readonly failures: string[];
}

function pooled(t: ExecutionContext, options: Partial<WorkerPoolOptions> = {}): TestedPool {
  const failures: string[] = [];
  const pool = new ThreadPool({ threadsMax: 1, onFailure: (message) => failures.push(message), ...options });
  t.teardown(() => pool.close());
  return { pool, failures };
}

/** Returns an input that is large enough to be offloaded. Its first byte tells the failing worker how to end. */
function input(kind: TaskKind, first = 0): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(WORKER_BYTES_MIN[kind]);
  bytes[0] = first;
  return bytes;
}

const text = new TextEncoder().encode(`{"key":"k","value":"${'v'.repeat(100)}","ttlMs":5}\nwrong\n`.repeat(5000));

test('a task returns the same result on a worker thread as on the calling thread', async (t) => {
  const { pool } = pooled(t);
  const expected = parseRows(text);
  t.deepEqual(await pool.run('parseRows', text.slice()), expected);
  t.deepEqual(await pool.run('encodeRows', expected.rows.slice()), runTask('encodeRows', expected.rows));
  t.deepEqual(await pool.run('sha256', text.slice()), runTask('sha256', text));
  t.deepEqual(await pool.run('rowsDigest', expected.rows.slice()), runTask('rowsDigest', expected.rows));
  t.like(pool.stats, { threads: 1, threadsMax: 1, tasks: 4, failed: 0, inline: 0, queued: 0, refused: 0 });
  t.true(pool.stats.runMs.max > 0 && pool.stats.queueMs.max > 0);
});

test('the input of a task is transferred to the worker thread from 1 MiB, and copied below that', async (t) => {
  const { pool } = pooled(t);
  const inputs = [new Uint8Array(2 ** 20 - 1), new Uint8Array(2 ** 20)];
  for (const given of inputs) await pool.run('sha256', given);
  t.deepEqual(
    inputs.map(({ length }) => length),
    [2 ** 20 - 1, 0],
  );
  t.is(pool.stats.tasks, 2);
});

test('small tasks, and all tasks of a pool without threads, run on the calling thread', async (t) => {
  const small = pooled(t).pool;
  const none = pooled(t, { threadsMax: 0 }).pool;
  t.is((await small.run('sha256', new Uint8Array(10))).length, 32);
  t.is((await none.run('sha256', input('sha256'))).length, 32);
  t.false(none.shouldOffload('sha256', 1_000_000));
  for (const { stats } of [small, none]) t.like(stats, { threads: 0, tasks: 0, inline: 1 });
});

const failure = { instanceOf: KeyvalError, code: 'KV_INTERNAL' } as const;

for (const [ending, what] of [
  [Ending.exit, 'exits'],
  [Ending.memory, 'is out of memory'],
  [Ending.error, 'throws'],
] as const) {
  test(`if a worker thread ${what}, its task fails and the queued tasks still complete`, async (t) => {
    const { pool, failures } = pooled(t, { filename: failing });
    const first = pool.run('sha256', input('sha256'));
    const bad = t.throwsAsync(pool.run('sha256', input('sha256', ending)), failure);
    const behind = [pool.run('sha256', input('sha256')), pool.run('sha256', input('sha256'))];
    t.is((await first).length, 32);
    t.is((await bad)?.outcome, 'not-done');
    for (const digest of await Promise.all(behind)) t.is(digest.length, 32);
    t.is(failures.length, 1);
    t.like(pool.stats, { tasks: 4, failed: 1, queued: 0 });
  });
}

test('if worker threads cannot start, all tasks fail instead of hanging', async (t) => {
  const { pool, failures } = pooled(t, { filename: broken, threadsMax: 2 });
  const tasks = [1, 2, 3].map(() => t.throwsAsync(pool.run('sha256', input('sha256')), failure));
  await Promise.all(tasks);
  t.true(failures.length > 0);
});

test('the pool rejects tasks with KV_OVERLOADED when its queue is full', async (t) => {
  const { pool } = pooled(t, { filename: failing });
  const all = Array.from({ length: 70 }, () => pool.run('sha256', input('sha256')));
  const ended = await Promise.allSettled(all);
  const refused = ended.filter((one) => one.status === 'rejected');
  t.is(refused.length, 5); // Of the 70 tasks, one runs and 64 are queued.
  for (const { reason } of refused) t.is((reason as KeyvalError).code, 'KV_OVERLOADED');
  t.like(pool.stats, { tasks: 65, refused: 5 });
});

test('closing the pool rejects running, queued and later tasks with KV_STOPPING', async (t) => {
  const { pool } = pooled(t, { filename: failing });
  await pool.run('sha256', input('sha256'));
  const stuck = [Ending.wait, Ending.answer].map((first) =>
    t.throwsAsync(pool.run('sha256', input('sha256', first)), { instanceOf: KeyvalError, code: 'KV_STOPPING' }),
  );
  await pool.close();
  await Promise.all(stuck);
  await t.throwsAsync(pool.run('sha256', input('sha256')), { code: 'KV_STOPPING' });
  t.is(pool.stats.threads, 0);
});

test('when memory is low, the pool runs a short task on the calling thread instead of starting a worker', async (t) => {
  const { pool } = pooled(t, { isShortOfMemory: () => true });
  await pool.run('sha256', input('sha256'));
  t.like(pool.stats, { inline: 1, threads: 0 });
  t.true(pool.shouldOffload('sha256', 2 * 2 ** 20));
});
