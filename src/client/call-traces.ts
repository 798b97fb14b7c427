/**
 * Publishes the application's calls on the tracing channel `keyval:call`, and implements the `traceCalls` option. With
 * either, the client and the handles that it returns get wrappers as own methods. Other clients have no overhead.
 */
import { tracingChannel } from 'node:diagnostics_channel';
import { captureStack, KeyvalError, withCaller, withStackLimit } from '../errors.ts';
import { SharedVine } from '../gossip/vine/shared-vine.ts';
import { ClusterAdmin } from './admin/cluster-admin.ts';
import { insideCall, runOutsideCall } from './connection/async-context.ts';
import type { ClientSettings } from './input/options.ts';
import { Lock } from './locks/lock.ts';
import { LockGroup } from './locks/lock-group.ts';
import { Permit } from './locks/permit.ts';
import { Registration } from './locks/registration.ts';
import { Namespace } from './namespaces/namespace.ts';
import type { Scope } from './namespaces/scope.ts';
import { Barrier } from './recipes/barrier.ts';
import { unwrapAbort } from './recipes/call-scope.ts';
import { Latch } from './recipes/latch.ts';
import { throwIfStoppedEarly } from './recipes/once-per.ts';
import { RateLimiter } from './recipes/rate-limiter.ts';
import { Semaphore } from './recipes/semaphore.ts';
import type { BatchResult } from './requests/batch.ts';
import { Transaction } from './transactions/transaction.ts';
import { Mirror } from './watch/mirror.ts';
import { Subscription } from './watch/subscription.ts';
import { Watch } from './watch/watch.ts';
import { WebLockManager } from './web-locks/web-lock-manager.ts';

type Method = (...args: unknown[]) => unknown;
type Term = { readonly signal: AbortSignal };
/** The prefix of a class's span names, its operations whose first argument has the key, and its other operations. */
type Kind = readonly [prefix: string, keyed: string, others: string];

/** A call, which passes its key and namespace on to the handles that it creates. */
interface Call {
  readonly settings: Pick<ClientSettings<unknown>, 'cluster' | 'traceCalls'>;
  readonly name: string;
  readonly key: unknown;
  readonly scope?: Scope<unknown> | undefined;
}

const CLIENT: Kind = [
  '',
  `get getEntry getMany put set delete deleteMany getAndDelete cas incr expire touch digest locate deletePrefix clear
   publish subscribe mirror lock tryLock register lead oncePer cached schedule distribute getEntryUnordered
   rollback idempotent`,
  'batch atomic transaction load ping status connections close drain',
];
const ADMIN = `views members partitions transfer changeSettings removeMember loadFromStore recover locks
  waitedLocks schedules policies setPolicy`;
const KINDS = new Map<unknown, Kind>([
  [Namespace, CLIENT],
  [Lock, ['lock.', '', 'get put delete convert release']],
  [LockGroup, ['lock.', '', 'release']],
  [Semaphore, ['', '', 'acquire tryAcquire withPermit']],
  [Permit, ['permit.', '', 'release']],
  [Registration, ['registration.', '', 'update close']],
  [Barrier, ['barrier.', '', 'wait']],
  [Latch, ['latch.', '', 'countDown wait reset']],
  [RateLimiter, ['rateLimiter.', '', 'consume reserve settle peek block reset']],
  [Transaction, ['tx.', 'get getEntry getMany', '']],
  [Watch, ['watch.', '', 'close']],
  [Subscription, ['subscription.', '', 'close']],
  [Mirror, ['mirror.', '', 'sync close']],
  [WebLockManager, ['locks.', 'request', 'query']],
  [
    ClusterAdmin,
    ['admin.', 'lock breakLock scheduleHistory pauseSchedule resumeSchedule runSchedule removeSchedule', ADMIN],
  ],
  [SharedVine, ['vine.', 'get set gossip delete once', 'keys members ready end']],
]);
/** The methods that return an async iterable. Each loop over it is one span. */
const LOOPS = ['scan', 'range', 'history', 'watch', 'leaders', 'export', 'exportPartition', 'check'];
/** The methods that return a handle and have no span. */
const FACTORIES = 'namespace semaphore barrier latch rateLimiter lockManager admin adapterView'.split(' ');
/**
 * The calls that can last as long as the process. Stopping one is not an error, and each run of its callback starts a
 * new trace.
 */
const LONG_LIVED = ['lead', 'schedule', 'distribute', 'watch', 'leaders'];
const ALIASES: Readonly<Record<string, string>> = { set: 'put', getEntryUnordered: 'getEntry' };

const channel = tracingChannel('keyval:call');
/** The objects that have their wrappers, and the errors that include a call site. */
const traced: WeakSet<object> = new WeakSet();

/** Wraps the methods of `client` if it has `traceCalls` or the channel has subscribers. */
export function traceClient(client: object, settings: Call['settings']): void {
  if (settings.traceCalls || channel.hasSubscribers) wrap(client, { settings, name: 'connect', key: null }, CLIENT);
}

/** Runs a call as one span. With `traceCalls`, its errors include the stack of the caller of `callee`. */
export function traceCall(call: Call, callee: Method, run: () => unknown): unknown {
  const annotate = annotator(call, callee);
  let result: unknown;
  const span = publish(call, () => {
    result = run();
    return result instanceof Promise ? Promise.prototype.then.call(result) : Promise.resolve();
  });
  // The drain observes who awaits the promise of `close`, so the application must get the original.
  if (!(result instanceof Promise) || call.name === 'close' || call.name === 'dispose') {
    span.catch(ignore);
    return result;
  }
  const ended: Promise<unknown> = span.then(
    (value) => {
      if (call.name !== 'batch') return wrap(value, call);
      return (value as BatchResult<unknown>[]).map((one) => (one.ok ? one : { ...one, error: annotate(one.error) }));
    },
    (error) => {
      if (call.name.startsWith('tx.')) ended.catch(ignore); // A transaction's callback may abandon a read.
      throw annotate(error);
    },
  );
  return ended;
}

/** Runs `run` as a span. If the span is a run of a long-lived call's callback, `term` is that callback's argument. */
function publish({ settings, name, key }: Call, run: () => Promise<unknown>, term?: Term): Promise<unknown> {
  // The attribute names follow the OpenTelemetry conventions for database clients. The key is published separately
  // because it may be too sensitive to record in a trace.
  const attributes = { 'db.system.name': 'keyval', 'db.namespace': settings.cluster, 'db.operation.name': name };
  const span = { name, attributes, key, root: term !== undefined };
  if (!span.root && !LONG_LIVED.includes(name)) return channel.tracePromise(run, span);
  let stop: unknown;
  const hideStop = (error: unknown): void => {
    if (!isStop(error, term?.signal)) throw error;
    stop = error;
  };
  return channel.tracePromise(() => run().catch(hideStop), span).then((value) => (stop ? Promise.reject(stop) : value));
}

/**
 * Returns true if `error` only reports a close or an abort, which for a callback must have come through its `signal`.
 */
function isStop(error: unknown, signal: AbortSignal | undefined): boolean {
  if (signal !== undefined && unwrapAbort(error, signal) !== signal.reason) return false;
  const reason = signal?.reason ?? error;
  return reason instanceof KeyvalError && (reason.code === 'KV_CLOSED' || reason.code === 'KV_ABORTED');
}

/**
 * Runs the library's side of `call` in an async context that is marked as inside the call. The mark is cleared when the
 * call ends, because a socket or timer may have inherited the context.
 */
function runInside(call: Call, run: () => unknown): unknown {
  const mark: { client?: object } = { client: call.settings };
  const end = (): boolean => delete mark.client;
  const result = withStackLimit(3, () => insideCall.run(mark, run)); // The wrappers' frames would displace the caller.
  if (result?.constructor === Promise) return (result as Promise<unknown>).finally(end);
  end();
  return result;
}

/** Replaces a method of `target`, if it exists, with `wrapper`, which receives the original. */
function replace(target: object, name: PropertyKey, wrapper: (method: Method) => Method): void {
  const method: unknown = Reflect.get(target, name);
  if (typeof method !== 'function') return;
  Object.defineProperty(target, name, { value: wrapper(method.bind(target)), configurable: true, writable: true });
}

/** Wraps the methods of `target` if it is a handle, which `origin` has created, and returns it. */
function wrap<T>(target: T, origin: Call, kind: Kind | undefined = KINDS.get(target?.constructor)): T {
  if (kind === undefined || typeof target !== 'object' || target === null || traced.has(target)) return target;
  traced.add(target);
  const scope = target instanceof Namespace ? target.scope : origin.scope;
  const key = target instanceof Lock ? target.grant.key : origin.key;
  const owner = { ...origin, scope, key: kind === CLIENT ? null : key };
  const [prefix, keyed, others] = kind;
  const unkeyed = [...others.split(/\s+/), 'dispose', 'in'];
  for (const verb of new Set([...keyed.split(/\s+/), ...unkeyed, ...(kind === CLIENT ? [...LOOPS, ...FACTORIES] : [])]))
    replace(target, verb === 'dispose' ? Symbol.asyncDispose : verb, (method) =>
      wrapMethod(method, { ...owner, name: ALIASES[prefix + verb] ?? prefix + verb }, !unkeyed.includes(verb)),
    );
  if (target instanceof LockGroup) for (const lock of target.locks) wrap(lock, owner);
  for (const name of kind === CLIENT ? ['locks', 'vine'] : []) {
    const get = (): unknown => wrap(Reflect.get(Object.getPrototypeOf(target), name, target), owner);
    if (name in target) Object.defineProperty(target, name, { get, configurable: true });
  }
  return target;
}

function wrapMethod(method: Method, base: Call, isKeyed: boolean): Method {
  const { name, settings } = base;
  return function wrapper(...args): unknown {
    const addsListener = name === 'vine.once' && typeof args.at(-1) === 'function';
    if (addsListener || insideCall.getStore()?.client === settings) return method(...args);
    const scope = name === 'tx.in' ? (args[0] as Namespace | undefined)?.scope : base.scope;
    const call = { ...base, scope, key: isKeyed ? keyOf(args[name === 'vine.once' ? 1 : 0], scope) : base.key };
    const given = args.map((one) => (typeof one === 'function' ? wrapCallback(one as Method, call) : one));
    const run = (): unknown => runInside(call, () => method(...given));
    if (LOOPS.includes(name)) return wrapLoop(wrap(run() as object, call), call);
    if (name === 'adapterView') return wrap(run(), call, CLIENT);
    return FACTORIES.includes(name) || name === 'tx.in' ? wrap(run(), call) : traceCall(call, wrapper, run);
  };
}

/** Returns the full key, keys, channel or prefix in a first argument, which has not been validated yet. */
function keyOf(given: unknown, scope: Call['scope']): unknown {
  if (Array.isArray(given)) return given.map((one) => keyOf(one, scope));
  const { key, channel, prefix } = Object(given);
  const named = key ?? channel ?? prefix ?? given;
  const isKey = named instanceof Uint8Array || (typeof named === 'string' && named.isWellFormed());
  return isKey ? (scope?.keyOf(named) ?? named) : (scope?.prefix ?? null);
}

function wrapCallback(callback: Method, call: Call): Method {
  const kind: Kind | undefined = call.name === 'lead' ? ['leadership.', '', 'update'] : undefined;
  const run: Method = (...args) => runOutsideCall(() => callback(...args.map((one) => wrap(one, call, kind))));
  if (!LONG_LIVED.includes(call.name)) return run;
  return (...args) => {
    if (args[0] instanceof AbortSignal) return run(...args); // This function returns the items of `distribute`.
    const term = args.at(-1) as Term;
    const runToEnd = async (): Promise<unknown> => {
      const result = await run(...args);
      throwIfStoppedEarly(term);
      return result;
    };
    return publish({ ...call, name: `${call.name}.run` }, runToEnd, term);
  };
}

/** Gives an iterator, or each iterator of an iterable, a span that lasts from its first step until it ends. */
function wrapLoop(loop: object, call: Call): object {
  if (!('next' in loop))
    replace(loop, Symbol.asyncIterator, (open) => () => wrapLoop(runInside(call, open) as object, call));
  const span = Promise.withResolvers<void>();
  let hasSpan = false;
  const wrapStep = (method: Method): Method =>
    async function step(...args) {
      const annotate = annotator(call, step);
      if (!hasSpan) publish(call, () => span.promise).catch(ignore);
      hasSpan = true;
      try {
        const result = (await runInside(call, () => method(...args))) as IteratorResult<unknown>;
        if (result.done) span.resolve();
        return result;
      } catch (error) {
        span.reject(error);
        throw annotate(error);
      }
    };
  for (const verb of ['next', 'return', 'throw']) replace(loop, verb, wrapStep);
  return loop;
}

/**
 * With `traceCalls`, captures the call site, and returns a function that prepends it to the stack of an error's copy.
 */
function annotator({ settings }: Call, callee: Method): (error: unknown) => unknown {
  const site = settings.traceCalls ? captureStack({ stack: '' }, callee) : null;
  return (error) => {
    if (site === null || !(error instanceof KeyvalError) || traced.has(error)) return error;
    const copy = withCaller(error);
    const frames = [site, error].map(({ stack }) => /\n +at .*/s.exec(stack ?? '')?.[0] ?? '');
    copy.stack = `${error.name}: ${error.message}${frames.join('')}`;
    traced.add(copy);
    return copy;
  };
}

function ignore(): void {}
