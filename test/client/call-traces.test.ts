/** An error's stack includes the function that awaits the call, and with `traceCalls` the one that made it. */
import { once } from 'node:events';
import { mock } from 'node:test';
import test, { type ExecutionContext } from 'ava';
import { connect } from '../../src/client/index.ts';
import type { Client } from '../../src/client.ts';
import { KeyvalError, withCaller } from '../../src/errors.ts';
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

async function throwWhenAborted({ signal }: { readonly signal: AbortSignal }): Promise<void> {
  if (!signal.aborted) await once(signal, 'abort');
  signal.throwIfAborted();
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
    await kv.lock('section', () => kv.incr('text'));
  },
  async inNamespace(kv) {
    await kv.namespace('te').atomic([{ incr: 'xt' }]);
  },
  async overdueLock(kv) {
    await kv.lock('overdue', { maxHoldMs: 20 }, throwWhenAborted);
  },
  async overdueGroup(kv) {
    await kv.lock(['overdue1', 'overdue2'], { maxHoldMs: 20 }, throwWhenAborted);
  },
  async overduePermit(kv) {
    await kv.semaphore('overdue-permit', 1).withPermit({ maxHoldMs: 20 }, throwWhenAborted);
  },
  async overdueJob(kv) {
    await kv.oncePer('overdue-job', { periodMs: 1000, maxHoldMs: 20 }, throwWhenAborted);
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
  await kv.lock('b', () => kv.get('a'));
  t.is(taken, 0);
  t.false(Object.hasOwn(kv, 'get'));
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

test('a traced client and its handles retain their identity and work with the members of their prototypes', async (t) => {
  const kv = await client(t, true);
  t.is(await Object.getPrototypeOf(kv).get.call(kv, 'identity'), null);
  const listener = mock.fn();
  t.is(kv.once('connected', listener), kv);
  kv.emit('connected');
  t.is(listener.mock.calls[0]?.this, kv);
  await using group = await kv.lock(['identity']);
  t.is(group.locks, group.locks);
  t.true(Reflect.get(Object.getPrototypeOf(group.locks[0]), 'held', group.locks[0]));
  t.is(Object.assign(kv, { listener }).listener, listener);
});

test('the AbortError of a stolen Web Lock names the caller and is the reason of its signal', async (t) => {
  const kv = await client(t, false);
  let signal: AbortSignal | undefined;
  let theft: Promise<unknown> | undefined;
  async function victim(): Promise<void> {
    await kv.locks.request('stolen', (lock) => {
      signal = lock?.signal;
      theft = kv.locks.request('stolen', { steal: true }, () => {});
      return theft;
    });
  }
  const error = await victim().catch((reason) => reason);
  await theft;
  t.is(error, signal?.reason);
  t.regex(error.stack, /^AbortError: .*async victim/s);
});

test('the copy of a shared error has its class, cause and fields', (t) => {
  class OwnError extends KeyvalError {
    readonly detail = 1;
  }
  const copy = withCaller(new OwnError('KV_CLOSED', 'closed', { cause: 'why' }));
  t.true(copy instanceof OwnError);
  t.like(copy, { detail: 1, cause: 'why', message: 'closed' });
});

test('failed and successful calls for one key settle in the order of their calls', async (t) => {
  const kv = await client(t, false);
  const order: number[] = [];
  await kv.put('ordered', 'text');
  const round = (): Promise<unknown>[] => [kv.incr('ordered'), kv.put('ordered', 'text'), kv.get('ordered')];
  const calls = [...round(), ...round(), kv.incr('ordered'), kv.getMany(['ordered'])];
  const record = (index: number) => () => order.push(index);
  await Promise.all(calls.map((call, index) => call.then(record(index), record(index))));
  t.deepEqual(order, [...calls.keys()]);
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

test("a lock call rejects with the very reason that its callback throws from the lock's signal", async (t) => {
  const kv = await client(t, false);
  let signal: AbortSignal | undefined;
  const call = kv.lock('reason', { maxHoldMs: 20 }, (lock) => {
    signal = lock.signal;
    return throwWhenAborted(lock);
  });
  t.is(await t.throwsAsync(call), signal?.reason);
});
