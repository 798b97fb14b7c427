/**
 * Publishes the application's calls on the tracing channel `keyval:call`, and implements the `traceCalls` option. With
 * either, the application gets proxies of the client and its handles. The methods run on the originals, so the library's
 * own steps are never traced. Other clients have no overhead.
 */
import { tracingChannel } from 'node:diagnostics_channel';
import { captureStack, KeyvalError, withCaller } from '../errors.ts';
import { SharedVine } from '../gossip/vine/shared-vine.ts';
import { ClusterAdmin } from './admin/cluster-admin.ts';
import type { ClientSettings } from './input/options.ts';
import { Lock } from './locks/lock.ts';
import { LockGroup } from './locks/lock-group.ts';
import { Permit } from './locks/permit.ts';
import { Registration } from './locks/registration.ts';
import { Namespace } from './namespaces/namespace.ts';
import type { Scope } from './namespaces/scope.ts';
import { Barrier } from './recipes/barrier.ts';
import { Latch } from './recipes/latch.ts';
import { RateLimiter } from './recipes/rate-limiter.ts';
import { Semaphore } from './recipes/semaphore.ts';
import type { BatchResult } from './requests/batch.ts';
import { Transaction } from './transactions/transaction.ts';
import { Mirror } from './watch/mirror.ts';
import { Subscription } from './watch/subscription.ts';
import { Watch } from './watch/watch.ts';
import { WebLockManager } from './web-locks/web-lock-manager.ts';

type Method = (...args: unknown[]) => unknown;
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
   publish subscribe mirror lock tryLock withLock register lead oncePer cached schedule distribute`,
  'batch atomic transaction load ping status connections close',
];
const ADMIN = `views members partitions transfer changeSettings removeMember loadFromStore recover reform locks
  waitedLocks schedules`;
const KINDS = new Map<unknown, Kind>([
  [Namespace, CLIENT],
  [Lock, ['lock.', '', 'get put delete convert release']],
  [LockGroup, ['lock.', '', 'release']],
  [Semaphore, ['', '', 'acquire tryAcquire withPermit']],
  [Permit, ['permit.', '', 'release']],
  [Registration, ['registration.', '', 'update close']],
  [Barrier, ['barrier.', '', 'wait']],
  [Latch, ['latch.', '', 'countDown wait reset']],
  [RateLimiter, ['rateLimiter.', '', 'consume peek block reset']],
  [Transaction, ['tx.', 'get getEntry getMany', '']],
  [Watch, ['watch.', '', 'close']],
  [Subscription, ['subscription.', '', 'close']],
  [Mirror, ['mirror.', '', 'sync close']],
  [WebLockManager, ['locks.', 'request', 'query']],
  [ClusterAdmin, ['admin.', 'lock breakLock removeSchedule', ADMIN]],
  [SharedVine, ['vine.', 'get set gossip delete', 'keys members ready end']],
]);
/** The methods that return an async iterable. Each loop over it is one span. */
const LOOPS = new Set(['scan', 'range', 'watch', 'leaders', 'export', 'exportPartition', 'check']);
/** These calls can last as long as the process, so each run of their callback starts a trace. */
const LONG_LIVED = new Set(['lead', 'schedule', 'distribute']);

const channel = tracingChannel('keyval:call');
/** The proxy of each object. A proxy maps to itself. */
const proxies: WeakMap<object, object> = new WeakMap();
/** The errors that already include a call site, so that nested calls report only the innermost. */
const annotatedErrors: WeakSet<KeyvalError> = new WeakSet();

/** Returns the object through which the application uses `client`. */
export function traceClient<T extends object>(client: T, settings: Call['settings']): T {
  if (!settings.traceCalls && !channel.hasSubscribers) return client;
  return wrap(client, { settings, name: 'connect', key: null }, CLIENT);
}

/** Runs a call as one span. With `traceCalls`, its errors include the stack of the caller of `callee`. */
export function traceCall(call: Call, callee: Method, run: () => unknown): Promise<unknown> {
  const annotate = annotator(call, callee);
  const traced: Promise<unknown> = publish(call, run).then(
    (result) => {
      if (call.name !== 'batch') return wrap(result, call);
      return (result as BatchResult<unknown>[]).map((one) => (one.ok ? one : { ...one, error: annotate(one.error) }));
    },
    (error) => {
      if (call.name.startsWith('tx.')) traced.catch(ignore); // A transaction's callback may abandon a read.
      throw annotate(error);
    },
  );
  return traced;
}

function publish({ settings, name, key }: Call, run: () => unknown, root = false): Promise<unknown> {
  // The attribute names follow the OpenTelemetry conventions for database clients. The key is published separately
  // because it may be too sensitive to record in a trace.
  const attributes = { 'db.system.name': 'keyval', 'db.namespace': settings.cluster, 'db.operation.name': name };
  return channel.tracePromise(run as () => Promise<unknown>, { name, attributes, key, root });
}

/** Returns the proxy of a handle that `origin` has created, and any other value unchanged. */
function wrap<T>(target: T, origin: Call, kind: Kind | undefined = KINDS.get(target?.constructor)): T {
  if (kind === undefined || typeof target !== 'object' || target === null) return target;
  if (proxies.has(target)) return proxies.get(target) as T;
  const scope = target instanceof Namespace ? target.scope : origin.scope;
  const owner = { ...origin, scope, key: target instanceof Lock ? target.grant.key : origin.key };
  const methods = new Map<unknown, Method>();
  const proxy = new Proxy(target, {
    get(_, property): unknown {
      const value: unknown = Reflect.get(target, property);
      if (property === 'locks' && Array.isArray(value)) return value.map((lock) => wrap(lock, owner));
      if (typeof value !== 'function') return property === 'locks' || property === 'vine' ? wrap(value, owner) : value;
      if (property === 'constructor') return value;
      // An own method of a class instance is the application's replacement, such as a spy that calls the original.
      if (Object.hasOwn(target, property) && target.constructor !== Object)
        return new Proxy(value, { apply: (mock, _self, args) => Reflect.apply(mock, target, args) });
      if (!methods.has(value)) methods.set(value, wrapMethod(target, property, value as Method, owner, kind));
      return methods.get(value);
    },
  });
  proxies.set(target, proxy).set(proxy, proxy);
  return proxy;
}

function wrapMethod(target: object, property: string | symbol, method: Method, owner: Call, kind: Kind): Method {
  if (property === 'handleOf') return method.bind(target); // The option `within` needs the original lock.
  if (property === Symbol.asyncIterator) return () => wrapLoop(method.call(target) as AsyncIterator<unknown>, owner);
  const [prefix, ...lists] = kind;
  const verb = property === Symbol.asyncDispose ? 'dispose' : String(property);
  const [isKeyed, isOther] = lists.map((list) => list.split(/\s+/).includes(verb));
  const isOperation = isKeyed || isOther || verb === 'dispose';
  const name = prefix + verb === 'set' ? 'put' : prefix + verb;
  return function traced(...args): unknown {
    const scope = name === 'tx.in' ? (args[0] as Namespace | undefined)?.scope : owner.scope;
    const hasKey = isKeyed || (kind === CLIENT && !isOperation);
    const call = { ...owner, name, scope, key: hasKey ? keyOf(args[0], scope) : kind === CLIENT ? null : owner.key };
    // Without a quorum, a write to the vine is not awaited.
    const quorumAt = name === 'vine.delete' ? 1 : name === 'vine.set' || name === 'vine.gossip' ? 2 : 0;
    if (!isOperation || (quorumAt > 0 && args[quorumAt] === undefined)) {
      const result = method.apply(target, args);
      if (!LOOPS.has(name) || result instanceof Watch) return wrap(result, call);
      return 'next' in (result as object)
        ? wrapLoop(result as AsyncIterator<unknown>, call)
        : wrap(result, call, CLIENT);
    }
    const given = args.map((one) => (typeof one === 'function' ? wrapCallback(one as Method, call) : one));
    if (name !== 'close' && name !== 'dispose') return traceCall(call, traced, () => method.apply(target, given));
    // The drain observes who awaits this promise, so the application must get the original.
    const closing = method.apply(target, args);
    publish(call, () => Promise.prototype.then.call(closing)).catch(ignore);
    return closing;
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
  const run: Method = (...args) => callback(...args.map((one) => wrap(one, call, kind)));
  if (!LONG_LIVED.has(call.name)) return run;
  return (...args) => publish({ ...call, name: `${call.name}.run` }, async () => run(...args), true);
}

/** Returns an iterator whose span lasts from its first step until it ends. */
function wrapLoop(iterator: AsyncIterator<unknown>, call: Call): AsyncIterableIterator<unknown> {
  const span = Promise.withResolvers<void>();
  span.promise.catch(ignore);
  let needsSpan = LOOPS.has(call.name);
  const step = async (verb: 'next' | 'return'): Promise<IteratorResult<unknown>> => {
    const annotate = annotator(call, step as Method);
    if (needsSpan) publish(call, () => span.promise).catch(ignore);
    needsSpan = false;
    try {
      const result = (await iterator[verb]?.()) ?? { done: true, value: undefined };
      if (result.done) span.resolve();
      return result;
    } catch (error) {
      span.reject(error);
      throw annotate(error);
    }
  };
  const loop = { next: () => step('next'), return: () => step('return'), [Symbol.asyncIterator]: () => loop };
  return loop;
}

/** With `traceCalls`, captures the call site, and returns a function that prepends it to the stack of an error's copy. */
function annotator({ settings }: Call, callee: Method): (error: unknown) => unknown {
  const site = settings.traceCalls ? captureStack({ stack: '' }, callee) : null;
  return (error) => {
    if (site === null || !(error instanceof KeyvalError) || annotatedErrors.has(error)) return error;
    const copy = withCaller(error);
    const frames = [site, error].map(({ stack }) => /\n +at .*/s.exec(stack ?? '')?.[0] ?? '');
    copy.stack = `${error.name}: ${error.message}${frames.join('')}`;
    annotatedErrors.add(copy);
    return copy;
  };
}

function ignore(): void {}
