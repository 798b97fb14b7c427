// Calls that share an AbortSignal share one listener on it.
import { getEventListeners } from 'node:events';
import test from 'ava';
import { onAbort } from '../../src/base/abort-listeners.ts';
import { type KeyvalError, startNode } from '../../src/index.ts';
import { connect } from '../helpers/connect.ts';

const listenersOf = (signal: AbortSignal): number => getEventListeners(signal, 'abort').length;

test('onAbort runs callbacks once and in order, and skips the cancelled ones', (t) => {
  const stop = new AbortController();
  const called: string[] = [];
  onAbort(stop.signal, () => called.push('cancelled before'))();
  t.is(listenersOf(stop.signal), 0);
  onAbort(stop.signal, () => {
    called.push('first');
    cancel();
  });
  const cancel = onAbort(stop.signal, () => called.push('cancelled by the first'));
  onAbort(stop.signal, () => called.push('last'));
  t.is(listenersOf(stop.signal), 1);
  stop.abort();
  t.deepEqual([called, listenersOf(stop.signal)], [['first', 'last'], 0]);
});

test('concurrent client calls with the same AbortSignal add only one listener to it', async (t) => {
  await using node = await startNode({ port: 0, logLevel: 'silent' });
  await node.ready();
  await using kv = await connect(node.address);
  await kv.lock('busy');
  const stop = new AbortController();
  const { signal } = stop;
  const keys = Array.from({ length: 100 }, (_, index) => `key${index}`);
  const calls = [
    kv.getMany(keys, { signal }),
    kv.batch(
      keys.map((key) => ({ put: key, value: 'v' })),
      { signal },
    ),
    kv.lock(keys, { signal }),
  ];
  t.is(listenersOf(signal), 1);
  await Promise.all(calls);
  t.is(listenersOf(signal), 0);
  const waits = keys.map((key, index) =>
    kv.lock(index % 2 === 0 ? 'busy' : ['busy', `other ${key}`], { signal }).catch((error: KeyvalError) => error.code),
  );
  await kv.ping();
  t.is(listenersOf(signal), 1);
  stop.abort();
  t.deepEqual(new Set(await Promise.all(waits)), new Set(['KV_ABORTED']));
  t.is(listenersOf(signal), 0);
});
