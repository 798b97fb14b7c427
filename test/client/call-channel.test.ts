import { AsyncLocalStorage } from 'node:async_hooks';
import { tracingChannel } from 'node:diagnostics_channel';
import test from 'ava';
import { Connection } from '../../src/adapters/connection.ts';
import { connect } from '../helpers/connect.ts';
import { readyNode } from '../helpers/node.ts';

test.serial('the diagnostics tracing channel publishes each client call with its result or error', async (t) => {
  const { address } = await readyNode(t);
  const calls = tracingChannel('keyval:call');
  const span = new AsyncLocalStorage<{ name?: string }>();
  const ended: unknown[] = [];
  calls.start.bindStore(span, (call) => Object.assign(call as object, { parent: span.getStore()?.name }));
  calls.asyncEnd.subscribe((call) => ended.push(call));
  await using kv = await connect(address);
  const revision = await kv.lock('lock', () => kv.put('key', 'text'));
  await t.throwsAsync(kv.incr('key'));
  const attributes = { 'db.system.name': 'keyval', 'db.namespace': 'keyval', 'db.operation.name': 'put' };
  t.like(ended.shift(), { name: 'connect' });
  t.is(ended.length, 3);
  t.like(ended, [
    { name: 'put', key: 'key', result: revision, parent: 'lock', attributes },
    { name: 'lock', key: 'lock', parent: undefined },
    { name: 'incr', error: { code: 'KV_NOT_INTEGER' } },
  ]);
});

test.serial('the tracing channel publishes each semaphore call once, with the semaphore name as the key', async (t) => {
  const { address } = await readyNode(t);
  const ended: unknown[] = [];
  tracingChannel('keyval:call').asyncEnd.subscribe((call) => ended.push(call));
  await using kv = await connect(address);
  const gpus = kv.semaphore('gpu', 1);
  await gpus.withPermit(() => gpus.tryAcquire());
  await t.throwsAsync(gpus.acquire({ permits: 2 }));
  t.like(ended.shift(), { name: 'connect' });
  t.is(ended.length, 3);
  t.like(ended, [
    { name: 'tryAcquire', key: 'gpu', result: null },
    { name: 'withPermit', key: 'gpu' },
    { name: 'acquire', key: 'gpu', error: { code: 'KV_USAGE' } },
  ]);
});

test.serial(
  'the tracing channel publishes a call made through a namespace once, with the prefix in its key',
  async (t) => {
    const { address } = await readyNode(t);
    const ended: unknown[] = [];
    tracingChannel('keyval:call').asyncEnd.subscribe((call) => ended.push(call));
    await using kv = await connect(address);
    const view = kv.namespace('p/');
    await view.lock('lock', () => view.put('key', 'text'));
    t.like(ended.shift(), { name: 'connect' });
    t.is(ended.length, 2);
    t.like(ended, [
      { name: 'put', key: 'p/key' },
      { name: 'lock', key: 'p/lock' },
    ]);
  },
);

test.serial('the tracing channel publishes idempotent as one span, with the calls of its work inside', async (t) => {
  const { address } = await readyNode(t);
  const ended: unknown[] = [];
  tracingChannel('keyval:call').asyncEnd.subscribe((call) => ended.push(call));
  await using kv = await connect(address);
  await kv.namespace('p/').idempotent('id', { ttlMs: 60_000 }, () => kv.get('key'));
  await kv.idempotent('p/id', { ttlMs: 60_000 }, () => t.fail());
  t.is(ended.length, 4);
  t.like(ended.slice(1), [
    { name: 'get', parent: 'idempotent' },
    { name: 'idempotent', key: 'p/id' },
    { name: 'idempotent', key: 'p/id' },
  ]);
});

test.serial("with traceCalls, a batch's errors include the caller even if the channel has subscribers", async (t) => {
  tracingChannel('keyval:call').asyncEnd.subscribe(() => undefined);
  await using kv = await connect((await readyNode(t)).address, { traceCalls: true });
  await kv.put('text', 'no number');
  const countText = () => kv.batch([{ incr: 'text' }]);
  const [result] = await countText();
  t.regex(result?.ok === false ? `${result.error.stack}` : '', /countText/);
});

test.serial('the tracing channel publishes the requests of adapters, and vine calls without a quorum', async (t) => {
  const { address } = await readyNode(t);
  const started: unknown[] = [];
  tracingChannel('keyval:call').start.subscribe((call) => started.push(call));
  await using kv = await connect(address);
  const view = await new Connection('store', kv, {}).open();
  await view.getAndDelete('session');
  kv.vine.once('data', 'flag', () => {});
  const next = kv.vine.once('data', 'flag');
  await kv.vine.ready();
  t.is(kv.vine.set('flag', 1), kv.vine);
  t.is(await next, 1);
  t.deepEqual(
    (started as { name: string; key: unknown }[]).map(({ name, key }) => `${name} ${key}`),
    ['connect null', 'getAndDelete session', 'vine.once flag', 'vine.ready null', 'vine.set flag'],
  );
});

test.serial("the tracing channel publishes the calls that a schema's validator makes", async (t) => {
  const { address } = await readyNode(t);
  const started: unknown[] = [];
  tracingChannel('keyval:call').start.subscribe((call) => started.push((call as { name: string }).name));
  await using kv = await connect(address);
  const validate = (value: unknown) => kv.get('allowed').then(() => ({ value }));
  await kv.namespace('p/', { schema: { '~standard': { version: 1, vendor: 'test', validate } } }).put('key', 'text');
  t.deepEqual(started, ['connect', 'put', 'get']);
});
