/** An error's stack includes the function that awaits the call, and with `traceCalls` the one that made it. */
import { mock } from 'node:test';
import { types } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { connect } from '../../src/client/index.ts';
import type { Client } from '../../src/client.ts';
import { KeyvalError } from '../../src/errors.ts';
import { FileNode } from '../helpers/node.ts';

const server = new FileNode();
const here = import.meta.url.replace('file://', '');

async function client(t: ExecutionContext, traceCalls: boolean): Promise<Client> {
  const kv = await connect((await server.node()).address, { traceCalls, connectTimeoutMs: 60_000, timeoutMs: 60_000 });
  t.teardown(() => kv.close());
  return kv;
}

/** Returns the functions of this file that appear in the error's stack, innermost first. */
async function callers(call: () => Promise<unknown>): Promise<string[]> {
  try {
    await call();
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
    const lines = (error.stack ?? '').split('\n').filter((line) => line.includes(here));
    return lines.map((line) => /at (?:async )?(?:\w+\.)?(\w+)/.exec(line)?.[1] ?? '');
  }
  throw new Error('expected the call to fail');
}

const calls: Readonly<Record<string, (kv: Client) => Promise<unknown>>> = {
  async request(kv) {
    await kv.put('a', '1', { ifRevision: 7n });
  },
  async several(kv) {
    await kv.put('text', 'no number');
    const [result] = await kv.batch([{ incr: 'text' }]);
    if (result?.ok === false) throw result.error;
  },
  async permit(kv) {
    await using _held = await kv.semaphore('gpu', 1).acquire();
    await kv.semaphore('gpu', 1).acquire({ waitMs: 0 });
  },
  async busy(kv) {
    await kv.lock('taken', { waitMs: 0 });
  },
  async released(kv) {
    const lock = await kv.lock('free');
    await lock.release();
    await lock.put('late');
  },
  async inSection(kv) {
    await kv.withLock('section', () => kv.incr('text'));
  },
  async loop(kv) {
    for await (const { key } of kv.scan({ signal: AbortSignal.abort() })) void key;
  },
  async operator(kv) {
    await kv.admin().transfer(0, '127.0.0.9:1');
  },
};

for (const [name, call] of Object.entries(calls)) {
  test(`with and without traceCalls, the stack trace of a failed client call includes the application function that made the call (${name})`, async (t) => {
    const holder = await client(t, false);
    await holder.put('text', 'no number');
    await using _ = await holder.lock('taken', { waitMs: 60_000 });
    for (const traceCalls of [true, false]) {
      await using kv = await client(t, traceCalls);
      t.true((await callers(() => call(kv))).includes(name));
    }
  });
}

test('the error stack of connect includes the calling function', async (t) => {
  const options = { connectTimeoutMs: 50 };
  const unreachable = async (): Promise<unknown> => await connect('127.0.0.1:1', options);
  t.true((await callers(unreachable)).includes('unreachable'));
});

test('with traceCalls, each failed call gets its own error object with the original code and fields', async (t) => {
  const kv = await client(t, true);
  await kv.put('a', '1');
  const error = (await t.throwsAsync(kv.put('a', '2', { ifAbsent: true }))) as KeyvalError;
  t.true(error instanceof KeyvalError);
  t.is(error.code, 'KV_CONFLICT');
  t.is(typeof error.revision, 'bigint');
  t.regex(error.stack ?? '', /^KeyvalError: .+\n +at /);
  const ends = [kv.lock('x'), kv.lock('x'), kv.lock('x')].map((lock) => lock.catch((reason: unknown) => reason));
  await kv.close();
  const errors = (await Promise.all(ends)).filter((end) => end instanceof KeyvalError);
  t.is(new Set(errors).size, errors.length);
});

test.serial('without traceCalls, a call that succeeds captures no stack trace', async (t) => {
  const kv = await client(t, false);
  const { captureStackTrace } = Error;
  let taken = 0;
  Error.captureStackTrace = (...args) => {
    taken += 1;
    captureStackTrace(...args);
  };
  t.teardown(() => {
    Error.captureStackTrace = captureStackTrace;
  });
  await kv.put('a', '1');
  await kv.withLock('b', () => kv.get('a'));
  t.is(taken, 0);
  t.false(types.isProxy(kv));
});

test('with traceCalls, the stack includes a caller that does not await the call', async (t) => {
  const kv = await client(t, true);
  const detached = (): Promise<unknown> => kv.put('detached', '1', { ifRevision: 7n });
  t.true((await callers(detached)).includes('detached'));
});

test('a spy on a method of a traced client can call the original', async (t) => {
  const kv = await client(t, true);
  const spy = mock.method(kv, 'get');
  t.is(await kv.get('spied'), null);
  t.is(spy.mock.callCount(), 1);
});

test('failed writes of one key are rejected in the order of their calls', async (t) => {
  const kv = await client(t, false);
  const order: number[] = [];
  await Promise.all([0, 1, 2].map((n) => kv.put('ordered', '1', { ifRevision: 7n }).catch(() => order.push(n))));
  t.deepEqual(order, [0, 1, 2]);
});

test.serial('a failed call respects Error.stackTraceLimit and leaves it unchanged', async (t) => {
  const kv = await client(t, false);
  const { stackTraceLimit } = Error;
  t.teardown(() => void Object.assign(Error, { stackTraceLimit }));
  for (const limit of [0, 5, Number.POSITIVE_INFINITY]) {
    Error.stackTraceLimit = limit;
    t.is((await callers(() => kv.put('limited', '1', { ifRevision: 7n }))).length > 0, limit > 0);
    t.is(Error.stackTraceLimit, limit);
  }
});

test('a callback of a traced client can return the promise of close', async (t) => {
  const kv = await client(t, true);
  await kv.lock('closing', () => kv.close());
  t.is(kv.close(), kv.close());
  await kv.close();
  await t.throwsAsync(kv.get('closing'), { code: 'KV_CLOSED' });
});
