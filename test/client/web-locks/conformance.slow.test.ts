/** C29: each test runs against Node's own `navigator.locks` and against `kv.locks`, and expects the same behaviour. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { getEventListeners } from 'node:events';
import test, { type ExecutionContext } from 'ava';
import type { WebLockOptions } from '../../../src/index.ts';
import { FileNode } from '../../helpers/node.ts';
import { ABORT_ERROR, held, hold, isAvailable, type Manager, modesOf, numbers } from './support.ts';

const connecting = new FileNode().client();
const builtIn = navigator.locks as unknown as Manager;
const SHARED = { mode: 'shared' } as const;
const STEAL = { steal: true } as const;
const FREE = { held: [], pending: [] };
const TYPE_ERROR = { instanceOf: TypeError };
const NOT_SUPPORTED = { ...ABORT_ERROR, name: 'NotSupportedError' };
const nothing = (): void => undefined;

/** The title is also the lock name, so that tests cannot block each other. */
function both(title: string, body: (t: ExecutionContext, locks: Manager, name: string) => Promise<void>): void {
  test.serial(`navigator.locks: ${title}`, (t) => body(t, builtIn, title));
  test.serial(`kv.locks: ${title}`, async (t) => body(t, (await connecting).locks, title));
}

/** Calls `request` with arguments that its types do not allow. */
function untyped(locks: Manager, ...given: unknown[]): Promise<unknown> {
  return Reflect.apply(locks.request, locks, given);
}

function reasonOf(promise: Promise<unknown>): Promise<unknown> {
  return promise.then(
    () => 'fulfilled',
    (reason) => reason,
  );
}

// ---- arguments

both('a missing or invalid callback rejects with a TypeError', async (t, locks, name) => {
  for (const given of [[], [name], [name, {}], [name, null], [name, 'f'], [name, {}, {}], [name, nothing, {}]])
    await t.throwsAsync(untyped(locks, ...given), TYPE_ERROR);
});

both('options that are not an object reject with a TypeError', async (t, locks, name) => {
  for (const options of ['shared', 1, true]) await t.throwsAsync(untyped(locks, name, options, t.fail), TYPE_ERROR);
});

both(
  'request() uses the default options if it is passed null, undefined or only unknown options',
  async (t, locks, name) => {
    for (const options of [null, undefined, [], { other: 1 }, { mode: undefined, signal: undefined }])
      t.is(await untyped(locks, name, options, ({ mode }: { mode: string }) => mode), 'exclusive');
  },
);

both('an unknown mode rejects with a TypeError', async (t, locks, name) => {
  for (const mode of ['', 'SHARED', 'read', null, 1])
    await t.throwsAsync(untyped(locks, name, { mode }, t.fail), TYPE_ERROR);
});

both(
  "request() converts the `mode` option to a string, and also reads it from the options' prototype",
  async (t, locks, name) => {
    for (const options of [{ mode: ['shared'] }, Object.create(SHARED)])
      t.is(await untyped(locks, name, options, ({ mode }: { mode: string }) => mode), 'shared');
  },
);

both('boolean options accept any truthy or falsy value', async (t, locks, name) => {
  const holder = await held(locks, name);
  t.is(await untyped(locks, name, { ifAvailable: 'no', steal: 0 }, (lock: unknown) => lock), null);
  await untyped(locks, name, { ifAvailable: '', steal: {} }, nothing);
  await t.throwsAsync(holder.release(), ABORT_ERROR);
});

both('request() reads each option once, synchronously', async (t, locks, name) => {
  const read: unknown[] = [];
  const request = locks.request(name, new Proxy({}, { get: (_, option) => void read.push(option) }), nothing);
  t.deepEqual(read.splice(0), ['ifAvailable', 'mode', 'signal', 'steal']);
  await request;
  t.deepEqual(read, []);
});

both('a signal that is not an AbortSignal rejects with a TypeError', async (t, locks, name) => {
  for (const signal of [null, 1, 'signal', {}, new AbortController()])
    await t.throwsAsync(untyped(locks, name, { signal }, t.fail), TYPE_ERROR);
});

both('request() converts the lock name to a string', async (t, locks) => {
  for (const name of [7, 7n, null, undefined, ['a', 'b'], { toString: () => 'text', valueOf: () => 1 }])
    t.is(await untyped(locks, name, (lock: { name: string }) => lock.name), String(name));
  await t.throwsAsync(untyped(locks, Symbol('name'), t.fail), TYPE_ERROR);
});

both('request() rejects with the exception thrown while converting an argument', async (t, locks, name) => {
  const error = new Error('conversion');
  const throwing = {
    toString: () => {
      throw error;
    },
  };
  await t.throwsAsync(untyped(locks, throwing, t.fail), { is: error });
  await t.throwsAsync(untyped(locks, name, { mode: throwing }, t.fail), { is: error });
});

both('request() rejects a lock name that starts with a hyphen, but allows hyphens elsewhere', async (t, locks) => {
  for (const name of ['-', '-a', -1]) await t.throwsAsync(untyped(locks, name, t.fail), NOT_SUPPORTED);
  t.true(await isAvailable(locks, 'a-'));
});

both(
  'request() rejects with a NotSupportedError if options conflict, such as `steal` with `ifAvailable`',
  async (t, locks, name) => {
    const { signal } = new AbortController();
    const conflicts: WebLockOptions[] = [
      { steal: true, ifAvailable: true },
      { steal: true, mode: 'shared' },
      { steal: true, signal },
      { ifAvailable: true, signal },
    ];
    for (const options of conflicts)
      await t.throwsAsync(
        locks.request(name, options, () => t.fail()),
        NOT_SUPPORTED,
      );
  },
);

both('a TypeError takes precedence over a NotSupportedError', async (t, locks) => {
  await t.throwsAsync(untyped(locks, '-a', { mode: 'other' }, t.fail), TYPE_ERROR);
});

// ---- names

both(
  'unusual lock names, such as empty or Unicode ones, are distinct locks and are reported unchanged',
  async (t, locks) => {
    const names = [
      '',
      ' ',
      'a',
      'A',
      'a/',
      'a%2F',
      '%',
      '%25',
      '{',
      '}',
      '{}',
      '{a}',
      '\0',
      'a\0b',
      '\n',
      '"\\',
      '\ufeff',
      '\u00e9',
      'e\u0301',
      '😀',
      '\ufffd',
      '%uD800',
      '__proto__',
      'x'.repeat(5000),
    ];
    const holders = names.map((name) => hold(locks, name, { ifAvailable: true }));
    t.deepEqual(await Promise.all(holders.map(async ({ granted }) => (await granted).name)), names);
    t.deepEqual((await locks.query()).held.map(({ name }) => name).sort(), names.toSorted());
    await Promise.all(holders.map(({ release }) => release()));
  },
);

both('names that differ in a lone surrogate are separate locks', async (t, locks) => {
  const names = ['\ud800', '\ud801', '\udc00', '\udc00\ud800', '\ud800\udc00', '\ufffd'];
  const holders = names.map((name) => hold(locks, name, { ifAvailable: true }));
  t.deepEqual(await Promise.all(holders.map(async ({ granted }) => (await granted).name)), names);
  t.deepEqual((await locks.query()).held.map(({ name }) => name).sort(), names.toSorted());
  await Promise.all(holders.map(({ release }) => release()));
});

// ---- the callback

both('the callback receives one read-only lock object', async (t, locks, name) => {
  await locks.request(name, (...given) => {
    const [lock] = given;
    t.deepEqual([given.length, lock?.name, lock?.mode, `${lock}`], [1, name, 'exclusive', '[object Lock]']);
    t.false(Reflect.set(lock as object, 'name', 'other'));
    t.false(Reflect.set(lock as object, 'mode', 'shared'));
  });
});

both('request() never calls its callback synchronously', async (t, locks, name) => {
  let calls = 0;
  const { signal } = new AbortController();
  const request = locks.request(name, { signal }, () => ++calls);
  t.is(calls, 0);
  t.is(await request, 1);
});

both('request() resolves with the result of the callback', async (t, locks, name) => {
  t.is(await locks.request(name, () => 1), 1);
  t.is(await locks.request(name, async () => 2), 2);
  t.is(await locks.request(name, nothing), undefined);
});

both('an exception in the callback rejects the request and releases the lock', async (t, locks, name) => {
  const error = new Error('callback');
  await t.throwsAsync(
    locks.request(name, async () => {
      throw error;
    }),
    { is: error },
  );
  t.is(await reasonOf(locks.request(name, () => Promise.reject(undefined))), undefined);
  t.true(await isAvailable(locks, name));
});

both('the lock is held until the promise of the callback settles', async (t, locks, name) => {
  const holder = await held(locks, name);
  t.false(await isAvailable(locks, name));
  await holder.release();
  t.true(await isAvailable(locks, name));
});

both("the callback of an immediately granted request runs in the caller's async context", async (t, locks, name) => {
  const storage = new AsyncLocalStorage<number>();
  const requests = numbers(3).map((n) => storage.run(n, () => locks.request(`${name}${n}`, () => storage.getStore())));
  t.deepEqual(await Promise.all(requests), numbers(3));
});

// ---- modes and order

both('exclusive requests run one at a time, in order', async (t, locks, name) => {
  const events: string[] = [];
  const run = async (n: number): Promise<void> => {
    events.push(`start ${n}`);
    await new Promise(setImmediate);
    events.push(`end ${n}`);
  };
  await Promise.all(numbers(30).map((n) => locks.request(name, () => run(n))));
  t.deepEqual(
    events,
    numbers(30).flatMap((n) => [`start ${n}`, `end ${n}`]),
  );
});

both('shared requests hold the lock together', async (t, locks, name) => {
  const readers = [await held(locks, name, SHARED), await held(locks, name, SHARED)];
  t.deepEqual(await modesOf(locks, name), { held: ['shared', 'shared'], pending: [] });
  await readers[0]?.release();
  t.false(await isAvailable(locks, name));
  await readers[1]?.release();
  t.true(await isAvailable(locks, name));
});

both('a shared request does not overtake a waiting exclusive request', async (t, locks, name) => {
  const reader = hold(locks, name, SHARED);
  const writer = hold(locks, name);
  const readers = [hold(locks, name, SHARED), hold(locks, name, SHARED)];
  t.deepEqual(await modesOf(locks, name), { held: ['shared'], pending: ['exclusive', 'shared', 'shared'] });
  await reader.release();
  await writer.granted;
  t.deepEqual(await modesOf(locks, name), { held: ['exclusive'], pending: ['shared', 'shared'] });
  await writer.release();
  await Promise.all(readers.map(({ granted }) => granted));
  await Promise.all(readers.map(({ release }) => release()));
});

both('shared requests that are granted together start in order', async (t, locks, name) => {
  const writer = await held(locks, name);
  const started: number[] = [];
  const readers = numbers(10).map((n) => locks.request(name, SHARED, () => started.push(n)));
  await Promise.all([writer.release(), ...readers]);
  t.deepEqual(started, numbers(10));
});

both('callbacks for different names start in the order of their requests', async (t, locks, name) => {
  const started: number[] = [];
  await Promise.all([...'aaabacba'].map((suffix, n) => locks.request(name + suffix, SHARED, () => started.push(n))));
  t.deepEqual(started, numbers(8));
});

both('a request that waits for one lock does not delay a request for another lock', async (t, locks, name) => {
  const holders = [hold(locks, name), hold(locks, name)];
  t.is(await locks.request(`${name} 2`, () => 'granted'), 'granted');
  await Promise.all(holders.map(({ release }) => release()));
});

both('requests are not reentrant', async (t, locks, name) => {
  const { inner } = await locks.request(name, async () => {
    const request = locks.request(name, () => 'inner');
    t.deepEqual(await modesOf(locks, name), { held: ['exclusive'], pending: ['exclusive'] });
    return { inner: request };
  });
  t.is(await inner, 'inner');
});

both(
  'an exclusive request made inside a shared lock of the same name waits until it is aborted',
  async (t, locks, name) => {
    const controller = new AbortController();
    await locks.request(name, SHARED, async () => {
      const upgrade = reasonOf(locks.request(name, { signal: controller.signal }, () => t.fail()));
      t.deepEqual(await modesOf(locks, name), { held: ['shared'], pending: ['exclusive'] });
      controller.abort('deadlock');
      t.is(await upgrade, 'deadlock');
    });
  },
);

both('a lock is available again as soon as the previous request has settled', async (t, locks, name) => {
  for (const _ of numbers(30)) t.true(await isAvailable(locks, name));
});

// ---- ifAvailable

both('with ifAvailable, the callback receives null instead of waiting for a busy lock', async (t, locks, name) => {
  const holder = hold(locks, name);
  t.deepEqual(await locks.request(name, { ifAvailable: true }, async (lock) => [lock]), [null]);
  t.deepEqual(await modesOf(locks, name), { held: ['exclusive'], pending: [] });
  await holder.release();
});

both('with ifAvailable and a busy lock, request() rejects if the callback throws', async (t, locks, name) => {
  const holder = await held(locks, name);
  const error = new Error('busy');
  await t.throwsAsync(
    locks.request(name, { ifAvailable: true }, () => {
      throw error;
    }),
    { is: error },
  );
  await t.throwsAsync(
    locks.request(name, { ifAvailable: true }, () => Promise.reject(error)),
    { is: error },
  );
  await holder.release();
});

both('ifAvailable treats a lock as busy if a holder or a waiter has a conflicting mode', async (t, locks, name) => {
  const reader = await held(locks, name, SHARED);
  t.deepEqual([await isAvailable(locks, name, SHARED), await isAvailable(locks, name)], [true, false]);
  const writer = hold(locks, name);
  t.false(await isAvailable(locks, name, SHARED));
  await Promise.all([reader.release(), writer.release()]);
});

both(
  'a request with ifAvailable does not get a held lock even if it is released right after the call',
  async (t, locks, name) => {
    const holder = await held(locks, name);
    const attempts = numbers(3).map(() => isAvailable(locks, name));
    await holder.release();
    t.deepEqual(await Promise.all(attempts), [false, false, false]);
  },
);

// ---- signal

both('request() rejects with the abort reason if its signal is already aborted', async (t, locks, name) => {
  await t.throwsAsync(
    locks.request(name, { signal: AbortSignal.abort() }, () => t.fail()),
    ABORT_ERROR,
  );
  t.is(await reasonOf(locks.request(name, { signal: AbortSignal.abort('reason') }, () => t.fail())), 'reason');
});

both('the callback is not called if the signal is aborted right after request()', async (t, locks, name) => {
  const controller = new AbortController();
  const request = locks.request(name, { signal: controller.signal }, () => t.fail());
  controller.abort();
  await t.throwsAsync(request, ABORT_ERROR);
  t.is(await locks.request(name, () => 'granted'), 'granted');
});

both('an aborted waiter rejects with the reason, and the next waiter gets the lock', async (t, locks, name) => {
  const holder = await held(locks, name);
  const controller = new AbortController();
  const aborted = locks.request(name, { signal: controller.signal }, () => t.fail());
  const next = locks.request(name, () => 'next');
  await locks.query();
  const reason = new Error('reason');
  controller.abort(reason);
  await t.throwsAsync(aborted, { is: reason });
  await holder.release();
  t.is(await next, 'next');
});

both('request() rejects with a TimeoutError when its timeout signal fires', async (t, locks, name) => {
  const holder = await held(locks, name);
  const request = locks.request(name, { signal: AbortSignal.timeout(1) }, () => t.fail());
  await t.throwsAsync(request, { ...ABORT_ERROR, name: 'TimeoutError' });
  await holder.release();
});

both('aborting the signal has no effect once the lock is granted', async (t, locks, name) => {
  const controller = new AbortController();
  const holder = await held(locks, name, { signal: controller.signal });
  controller.abort();
  t.false(await isAvailable(locks, name));
  await holder.release();
});

both('a finished request leaves no listener on its signal', async (t, locks, name) => {
  const { signal } = new AbortController();
  await locks.request(name, { signal }, nothing);
  await locks.query();
  t.deepEqual(getEventListeners(signal, 'abort'), []);
});

// ---- steal

both('a request with `steal: true` (forced takeover) acquires a free lock', async (t, locks, name) => {
  t.is(await locks.request(name, STEAL, (lock) => lock?.mode), 'exclusive');
});

both(
  "a forced takeover with `steal` rejects the holder's promise while its callback is still running",
  async (t, locks, name) => {
    const holder = await held(locks, name);
    const thief = await held(locks, name, STEAL);
    await t.throwsAsync(holder.result, ABORT_ERROR);
    await thief.release();
    await t.throwsAsync(holder.release(), ABORT_ERROR);
  },
);

both('a forced takeover with `steal` rejects the promises of all shared holders', async (t, locks, name) => {
  const readers = numbers(3).map(() => hold(locks, name, SHARED));
  const thief = await held(locks, name, STEAL);
  await Promise.all(readers.map(({ granted }) => granted));
  for (const { release } of readers) await t.throwsAsync(release(), ABORT_ERROR);
  await thief.release();
});

both(
  "after a forced takeover, the lock stays held when the previous holder's callback ends",
  async (t, locks, name) => {
    const holder = await held(locks, name);
    const thief = await held(locks, name, STEAL);
    await t.throwsAsync(holder.release(), ABORT_ERROR);
    await new Promise(setImmediate);
    t.false(await isAvailable(locks, name));
    await thief.release();
  },
);

both('a forced takeover with `steal` bypasses the waiters without changing their order', async (t, locks, name) => {
  const holder = await held(locks, name);
  const started: unknown[] = [];
  const waiters = numbers(3).map((n) => locks.request(name, () => started.push(n)));
  await Promise.all([...waiters, locks.request(name, STEAL, () => started.push('thief'))]);
  t.deepEqual(started, ['thief', 0, 1, 2]);
  await t.throwsAsync(holder.release(), ABORT_ERROR);
});

both('the last of several forced takeovers with `steal` gets the lock', async (t, locks, name) => {
  const [first, last] = [hold(locks, name, STEAL), hold(locks, name, STEAL)];
  await t.throwsAsync(first.result, ABORT_ERROR);
  await last.release();
  await t.throwsAsync(first.release(), ABORT_ERROR);
});

both('a callback can forcibly take over its own lock with `steal`', async (t, locks, name) => {
  const inner = Promise.withResolvers<string>();
  const outer = locks.request(name, async () => {
    await null;
    inner.resolve(await locks.request(name, STEAL, () => 'inner'));
  });
  await t.throwsAsync(outer, ABORT_ERROR);
  t.is(await inner.promise, 'inner');
});

// ---- query

both('query() returns empty lists if no lock is held', async (t, locks, name) => {
  await locks.request(name, nothing);
  t.deepEqual({ ...(await locks.query()) }, FREE);
});

both('query() reports the name, mode and client of each holder and waiter', async (t, locks, name) => {
  const holders = [hold(locks, name), hold(locks, name, SHARED)];
  const snapshot = await locks.query();
  const clientId = snapshot.held[0]?.clientId as string;
  t.regex(clientId, /./);
  t.deepEqual(JSON.parse(JSON.stringify(snapshot)), {
    held: [{ name, mode: 'exclusive', clientId }],
    pending: [{ name, mode: 'shared', clientId }],
  });
  await Promise.all(holders.map(({ release }) => release()));
});

both('query() does not report a lock request that was made after it was called', async (t, locks, name) => {
  const modes = modesOf(locks, name);
  const holder = hold(locks, name);
  t.deepEqual(await modes, FREE);
  await holder.release();
});

both('query() reports hundreds of holders and waiters of one lock', async (t, locks, name) => {
  const readers = numbers(120).map(() => hold(locks, name, SHARED));
  const modes = numbers(120).map((n) => (n % 3 === 0 ? 'exclusive' : 'shared'));
  const waiters = modes.map((mode) => hold(locks, name, { mode }));
  t.deepEqual(await modesOf(locks, name), { held: readers.map(() => 'shared'), pending: modes });
  await Promise.all([...readers, ...waiters].map(({ release }) => release()));
});

both('query() reports thousands of locks', async (t, locks) => {
  const names = numbers(2000).map(String);
  const holders = names.map((name) => hold(locks, name));
  t.is(
    (await locks.query()).held
      .map(({ name }) => name)
      .sort()
      .join(),
    names.toSorted().join(),
  );
  await Promise.all(holders.map(({ release }) => release()));
});
