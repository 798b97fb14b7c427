/** Every asynchronous public method publishes one span, and its errors name the function that awaits it. */
import { tracingChannel } from 'node:diagnostics_channel';
import { readFileSync } from 'node:fs';
import test, { type ExecutionContext } from 'ava';
import { counterKey } from '../../src/client/input/recipe-names.ts';
import { formatReceipt } from '../../src/client/recipes/receipts.ts';
import type { Client, Namespace, RequestOptions } from '../../src/client.ts';
import { connect } from '../helpers/connect.ts';
import { readyNode } from '../helpers/node.ts';

type Run = (options: RequestOptions) => Promise<unknown>;
/** Creates the handles of a call, and returns the call. The key has its own hash tag. */
type Prepare<T> = (target: T, key: string) => Run | Promise<Run>;
type Cases<T> = Record<string, Prepare<T>>;

async function first(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items) break;
}

const signalOf = ({ signal }: RequestOptions) => (signal ? { signal } : {});
const nothing = (): void => {};

/** Runs a call that never ends by itself until its callback has started. */
async function untilRun(options: RequestOptions, call: (signal: AbortSignal, stop: () => void) => Promise<unknown>) {
  const stop = new AbortController();
  try {
    await call(AbortSignal.any([stop.signal, options.signal ?? stop.signal]), () => stop.abort());
  } catch (error) {
    if (!stop.signal.aborted) throw error;
  }
}

function handles<H>(
  type: string,
  open: (kv: Namespace, key: string) => H | Promise<H>,
  calls: Record<string, (handle: H, options: RequestOptions, key: string) => Promise<unknown>>,
): Cases<Client> {
  const cases: Cases<Client> = {};
  for (const [name, call] of Object.entries(calls))
    cases[`${type}.${name}`] = async (kv, key) => {
      const handle = await open(
        ['Client', 'ClusterAdmin', 'SharedVine'].includes(type) ? (kv as never) : kv.namespace('p/'),
        key,
      );
      return (options) => call(handle, options, key);
    };
  return cases;
}

const common: Parameters<typeof handles<Namespace>>[2] = {
  get: (kv, o, key) => kv.get(key, o),
  getEntry: (kv, o, key) => kv.getEntry(key, o),
  getMany: (kv, o, key) => kv.getMany([key, 'other'], o),
  put: (kv, o, key) => kv.put(key, 'v', o),
  set: (kv, o, key) => kv.set(key, 'v', o),
  cas: (kv, o, key) => kv.cas(key, 7n, 'v', o),
  incr: (kv, o, key) => kv.incr(key, 1, o),
  expire: (kv, o, key) => kv.expire(key, 1000, o),
  touch: (kv, o, key) => kv.touch(key, o),
  delete: (kv, o, key) => kv.delete(key, o),
  deleteMany: (kv, o, key) => kv.deleteMany([key, 'other'], o),
  getAndDelete: (kv, o, key) => kv.getAndDelete(key, o),
  deletePrefix: (kv, o, key) => kv.deletePrefix(key, o),
  batch: (kv, o, key) => kv.batch([{ get: key }], o).then(([one]) => one?.ok || Promise.reject(one?.error)),
  atomic: (kv, o, key) => kv.atomic([{ get: key }, { put: key, value: 'v' }], o),
  transaction: (kv, o, key) => kv.transaction((tx) => tx.put(key, 'v'), o),
  publish: (kv, o, key) => kv.publish(key, 'v', o),
  subscribe: (kv, o, channel) => kv.subscribe({ channel, ...o }),
  scan: (kv, o, prefix) => first(kv.scan({ prefix, ...o })),
  range: (kv, o, prefix) => first(kv.range({ prefix, ...o })),
  history: (kv, o, key) => first(kv.history(key, o)),
  rollback: (kv, o, key) => kv.rollback(key, 7n, o),
  watch: async (kv, o, key) => {
    for await (const { type } of kv.watch({ key, ...o })) if (type === 'synced') break;
  },
  mirror: (kv, o, key) => kv.mirror(key, o),
  lock: (kv, o, key) => kv.lock([key, `${key}2`], o),
  tryLock: (kv, o, key) => kv.tryLock(key, o),
  register: (kv, o, key) => kv.register(key, 'v', o),
  lead: (kv, o, key) => kv.lead(key, { value: 'v', ...signalOf(o) }, nothing),
  leaders: (kv, o, key) => first(kv.leaders(key, o)),
  oncePer: (kv, o, key) => kv.oncePer(key, { periodMs: 60_000, ...signalOf(o) }, nothing),
  idempotent: (kv, o, key) => kv.idempotent(key, { ttlMs: 1000, ...o }, nothing),
  cached: (kv, o, key) => kv.cached(key, { ttlMs: 1000, ...o }, () => 'v'),
  schedule: (kv, o, key) => untilRun(o, (signal, stop) => kv.schedule(key, { everyMs: 100, signal }, stop)),
  distribute: (kv, o, key) => untilRun(o, (signal, stop) => kv.distribute(key, ['a'], { signal }, stop)),
};

const asClient = (kv: Namespace): Client => kv as never;
const cases: Cases<Client> = {
  ...handles('Namespace', (kv) => kv, { ...common, clear: (kv, o, key) => kv.namespace(key).clear(o) }),
  ...handles('Client', (kv) => kv, common),
  ...handles('Client', asClient, {
    load: (kv, o) => kv.load('{"key":"a","value":"1"}\n', o),
    export: (kv, o) => first(kv.export(o)),
    exportPartition: (kv, o) => first(kv.exportPartition(0, o)),
    digest: (kv, o, key) => kv.digest(key, o),
    locate: (kv, o, key) => kv.locate(key, o),
    check: (kv, o) => first(kv.check(o)),
    ping: (kv, o) => kv.ping(undefined, o),
    status: (kv, o) => kv.status(o),
    connections: (kv, o) => kv.connections(o),
    close: (kv) => kv.close({ timeoutMs: -1 }),
    drain: (kv) => kv.drain({ timeoutMs: -1 }),
  }),
  ...handles('ClusterAdmin', asClient, {
    views: (kv, o) => kv.admin(o).views(),
    members: (kv, o) => kv.admin(o).members(),
    partitions: (kv, o) => kv.admin(o).partitions(),
    transfer: (kv, o) => kv.admin(o).transfer(0, '127.0.0.1:1'),
    changeSettings: (kv, o) => kv.admin(o).changeSettings({ replicas: 99 }),
    policies: (kv, o) => kv.admin(o).policies(),
    setPolicy: (kv, o) => kv.admin(o).setPolicy('a/', { history: 'off' }),
    removeMember: (kv, o) => kv.admin(o).removeMember('127.0.0.1:1'),
    loadFromStore: (kv, o) => kv.admin(o).loadFromStore(),
    recover: (kv, o) => kv.admin(o).recover(kv.dispatcher.links[0]?.endpoint ?? '', true),
    locks: (kv, o) => kv.admin(o).locks(),
    waitedLocks: (kv, o) => kv.admin(o).waitedLocks(),
    schedules: (kv, o) => kv.admin(o).schedules(),
    scheduleHistory: (kv, o, key) => kv.admin(o).scheduleHistory(key),
    pauseSchedule: (kv, o, key) => kv.admin(o).pauseSchedule(key),
    resumeSchedule: (kv, o, key) => kv.admin(o).resumeSchedule(key),
    runSchedule: (kv, o, key) => kv.admin(o).runSchedule(key),
    removeSchedule: (kv, o, key) => kv.admin(o).removeSchedule(key),
    lock: (kv, o, key) => kv.admin(o).lock(key),
    breakLock: (kv, o, key) => kv.admin(o).breakLock(key),
  }),
  ...handles('Lock', (kv, key) => kv.lock(key, { mode: 'protected-write' }), {
    get: (lock, o) => lock.get(o),
    put: (lock, o) => lock.put('v', o),
    delete: (lock, o) => lock.delete(o),
    convert: (lock, o) => lock.convert('exclusive', o),
    release: (lock) => lock.release({ value: 'v' }),
  }),
  ...handles('LockGroup', (kv, key) => kv.lock([key]), { release: (group) => group.release({ confirm: true }) }),
  ...handles('Semaphore', (kv, key) => kv.semaphore(key, 1), {
    acquire: (semaphore, o) => semaphore.acquire(o),
    tryAcquire: (semaphore, o) => semaphore.tryAcquire(o),
    withPermit: (semaphore, o) => semaphore.withPermit(o, nothing),
  }),
  ...handles('Permit', (kv, key) => kv.semaphore(key, 1).acquire(), {
    release: (one) => one.release({ confirm: true }),
  }),
  ...handles('Registration', (kv, key) => kv.register(key, 'v'), {
    update: (registration, o) => registration.update('w', o),
    close: (registration) => registration.close(),
  }),
  ...handles('Barrier', (kv, key) => kv.barrier(key, 1), { wait: (barrier, o) => barrier.wait(signalOf(o)) }),
  ...handles('Latch', (kv, key) => kv.latch(key, 1), {
    countDown: (latch, o) => latch.countDown('id', o),
    wait: (latch, o) => latch.wait({ waitMs: 20, ...signalOf(o) }),
    reset: (latch, o) => latch.reset(o),
  }),
  ...handles('RateLimiter', (kv, key) => kv.rateLimiter(key, { limit: 1, windowMs: 1000 }), {
    consume: (limiter, o) => limiter.consume('id', o),
    reserve: (limiter, o) => limiter.reserve('id', o),
    settle: (limiter, o) => limiter.settle(formatReceipt(counterKey(limiter.name, 'id'), '0'.repeat(24)), 0, o),
    peek: (limiter, o) => limiter.peek('id', o),
    block: (limiter, o) => limiter.block('id', 1000, o),
    reset: (limiter, o) => limiter.reset('id', o),
  }),
  ...handles('Transaction', (kv) => kv, {
    get: (kv, o, key) => kv.transaction((tx) => tx.get(key), o),
    getMany: (kv, o, key) => kv.transaction((tx) => tx.getMany([key]), o),
    getEntry: (kv, o, key) => kv.transaction((tx) => tx.getEntry(key), o),
  }),
  ...handles('Mirror', (kv, key) => kv.mirror(key), { sync: (one, o) => one.sync(o), close: (one) => one.close() }),
  ...handles('FeedStream', (kv, key) => kv.watch({ key }), { close: (watch) => watch.close() }),
  ...handles('WebLockManager', (kv, key) => kv.lockManager(key.slice(1, -1)), {
    request: (locks, _, key) => locks.request(key, nothing),
    query: (locks) => locks.query(),
  }),
  ...handles('SharedVine', (kv) => asClient(kv).vine, {
    get: async (vine, _, key) => vine.get(key),
    set: (vine, _, key) => vine.set(key, 1, { w: 1 }),
    gossip: (vine, _, key) => vine.gossip(key, 1, { w: 1 }),
    delete: (vine, _, key) => vine.delete(key, { w: 1 }),
    keys: async (vine) => vine.keys(),
    members: async (vine) => vine.members(),
    ready: (vine) => vine.ready(),
  }),
};

async function prepare(t: ExecutionContext) {
  const node = await readyNode(t, { partitions: 2 });
  const kv = await connect(node.address, {
    connectTimeoutMs: 60_000,
    timeoutMs: 60_000,
    leaseMs: 60_000,
    renewal: 'main',
  });
  t.teardown(() => kv.destroy());
  const runs = new Map<string, Run>();
  for (const [name, open] of Object.entries(cases)) runs.set(name, await open(kv, `{${name}}`));
  return { node, kv, runs };
}

test.serial('the cases cover every asynchronous method of the exported classes', (t) => {
  const read = (path: string): string => readFileSync(new URL(`../../src/${path}`, import.meta.url), 'utf8');
  const entry = `${read('client.ts')} FeedStream from './client/watch/feed-stream.ts'`;
  const found = new Set<string>();
  for (const [path] of entry.matchAll(/\.\/[\w/-]+\.ts/g))
    for (const [, type, body = ''] of read(path).matchAll(/^export (?:abstract )?class (\w+)(.*?)^}/gms)) {
      if (!new RegExp(`\\b${type}\\b`).test(entry)) continue;
      const methods = /^ {2}(\/\*\*(?:(?!\*\/).)*\*\/)\n {2}(?:async )?\*?(\w+)[<(](.*?)(?:;| \{)$/gms;
      for (const [, comment = '', name, signature = ''] of body.matchAll(methods))
        if (!comment.includes('@internal') && /\): (Promise|Async\w+|Watch|Answer)</.test(signature))
          found.add(`${type}.${name}`);
    }
  // `once` registers a listener, and `end` would end the other cases' vine.
  const covered = new Set([...Object.keys(cases), 'SharedVine.once', 'SharedVine.end']);
  const differences = [...found, ...covered].filter((name) => found.has(name) !== covered.has(name));
  t.deepEqual(differences, []);
});

test.serial('each method publishes one span with its full key, and none for its internal steps', async (t) => {
  const started: { name: string; key: unknown }[] = [];
  const open = new Set<unknown>();
  const onStart = (call: unknown): unknown => started.push(call as never) && open.add(call);
  const subscriber = { start: onStart, asyncEnd: (call: unknown) => open.delete(call) } as never;
  tracingChannel('keyval:call').subscribe(subscriber);
  t.teardown(() => tracingChannel('keyval:call').unsubscribe(subscriber));
  const { kv, runs } = await prepare(t);
  const unkeyed = /\.(batch|atomic|transaction|load|export\w*|check|ping|status|connections|keys|members|ready)$/;
  for (const [name, run] of runs) {
    started.length = 0;
    await run({}).catch(nothing);
    const [type = '', method] = name.replace(/(Client|Namespace)\.set/, '$1.put').split('.');
    const spans = started.filter((span) => !span.name.endsWith('.run')).slice(type === 'Transaction' ? 1 : 0);
    t.deepEqual(
      spans.map((span) => span.name.split('.').at(-1)),
      [method],
      name,
    );
    if (method === 'lead' || method === 'schedule' || method === 'distribute')
      t.like(started[1], { name: `${method}.run`, key: spans[0]?.key, root: true });
    if (unkeyed.test(name) || /^(ClusterAdmin|WebLockManager|Client.close|Client.drain)/.test(name)) continue;
    t.is([spans[0]?.key].flat()[0], `${type === 'Client' || type === 'SharedVine' ? '' : 'p/'}{${name}}`);
  }
  await kv.close();
  t.deepEqual([...open], []);
});

for (const fault of [
  'an earlier close',
  'a later close',
  'an earlier abort',
  'a later abort',
  'an outage',
  'a bad option',
])
  for (const isTraced of [false, true])
    test.serial(
      `after ${fault}, the error of each concurrent ${isTraced ? 'traced ' : ''}call names the function that awaits it`,
      async (t) => {
        if (isTraced) tracingChannel('keyval:call').start.subscribe(nothing);
        t.teardown(() => void tracingChannel('keyval:call').start.unsubscribe(nothing));
        const { node, kv, runs } = await prepare(t);
        const abort = new AbortController();
        const timeoutMs = { 'an outage': 20, 'a bad option': -1 }[fault] ?? 60_000;
        if (fault === 'an earlier close') await kv.close();
        if (fault === 'an earlier abort') abort.abort();
        if (fault === 'an outage') await node.close();
        const errors = new Map<string, Error>();
        const calls = [...runs].map(([name, run]) => {
          const caller = async (): Promise<void> => void (await run({ timeoutMs, signal: abort.signal }));
          Object.defineProperty(caller, 'name', { value: `<${name}>` });
          return caller().catch((error) => errors.set(name, error));
        });
        if (fault === 'a later abort') abort.abort();
        if (fault === 'an outage') await calls[0];
        if (fault === 'an outage' || fault === 'a later close') await kv.destroy();
        await Promise.all(calls);
        const unnamed = [...errors].filter(([name, { stack }]) => !stack?.includes(`<${name}>`));
        t.deepEqual(
          unnamed.map(([name, { stack }]) => `${name}: ${stack}`),
          [],
        );
        t.true(errors.has('Client.lock'));
        // Requests that were sent before a close can still succeed.
        if (fault !== 'a later close') t.true(errors.size > runs.size / 2);
      },
    );
