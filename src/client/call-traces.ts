/**
 * Implements the `traceCalls` option, which adds the application's call site to the stack of an error. Errors are
 * created when a reply arrives, and by then the caller is no longer on the stack, so each traced call captures its
 * stack up front.
 */
import { EventEmitter } from 'node:events';
import { KeyvalError, reasonOf, withReason } from '../errors.ts';
import { ClusterAdmin } from './admin/cluster-admin.ts';
import { Lock } from './locks/lock.ts';
import { LockGroup } from './locks/lock-group.ts';
import { Permit } from './locks/permit.ts';
import { Namespace } from './namespaces/namespace.ts';
import { Barrier } from './recipes/barrier.ts';
import { Latch } from './recipes/latch.ts';
import { RateLimiter } from './recipes/rate-limiter.ts';
import { Semaphore } from './recipes/semaphore.ts';
import { FeedStream } from './watch/feed-stream.ts';
import { WebLockManager } from './web-locks/web-lock-manager.ts';

/** The stack trace that was captured when a call was made. */
interface CallSite {
  readonly stack: string;
}

type Method = (...args: unknown[]) => unknown;

/** The errors that already include a call site. It is never added twice, so nested traced calls report only one. */
const annotatedErrors: WeakSet<KeyvalError> = new WeakSet();
/** The objects whose methods are already wrapped for tracing. */
const tracedObjects: WeakSet<object> = new WeakSet();

/** Returns a promise like `promise` whose KeyvalError rejection includes the stack of the caller of `callee`. */
export function traceRejection<T>(callee: Method, promise: Promise<T>): Promise<T> {
  return traceResult(promise, captureCallSite(callee)) as Promise<T>;
}

/** Captures the current stack, starting at the caller of `callee`. */
function captureCallSite(callee: Method): CallSite {
  const callSite = {} as CallSite;
  // Within `batch` and the diagnostics channel, the client's own frames would use up the default limit.
  const { stackTraceLimit } = Error;
  Reflect.set(Error, 'stackTraceLimit', 2 * stackTraceLimit);
  Error.captureStackTrace(callSite, callee);
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  return callSite;
}

/**
 * Wraps the methods of `object` so that their errors include the call site. Locks, semaphores, permits, admin objects
 * and async iterators that these methods return are wrapped too.
 */
export function traceCalls(object: object): void {
  if (tracedObjects.has(object)) return;
  tracedObjects.add(object);
  for (const name of methodsOf(object)) {
    const method = Reflect.get(object, name) as Method;
    const traced: Method = (...args) => {
      const callSite = captureCallSite(traced);
      return traceResult(method.apply(object, args.map(wrapCallback)), callSite);
    };
    Object.defineProperty(object, name, { value: traced, configurable: true, writable: true });
  }
}

/**
 * Returns the method names of an object's class and superclasses, except those inherited from Object or EventEmitter.
 */
function methodsOf(object: object): Set<string> {
  const names = new Set<string>();
  for (
    let prototype = Object.getPrototypeOf(object);
    prototype !== Object.prototype && prototype !== EventEmitter.prototype;
    prototype = Object.getPrototypeOf(prototype)
  ) {
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(prototype)))
      if (typeof value === 'function' && name !== 'constructor') names.add(name);
  }
  return names;
}

/**
 * Wraps a callback argument, such as the body of `lock`, so that calls on the lock that it receives are traced too.
 */
function wrapCallback(argument: unknown): unknown {
  if (typeof argument !== 'function') return argument;
  return (...given: unknown[]) => argument(...given.map((one) => traceResult(one, null)));
}

function traceResult(result: unknown, callSite: CallSite | null): unknown {
  if (result instanceof Promise && callSite !== null) {
    return result.then(
      (value) => traceResult(value, null),
      (error: unknown) => {
        throw withCallSite(error, callSite);
      },
    );
  }
  if (hasMethods(result)) traceCalls(result);
  if (result instanceof LockGroup) result.locks.forEach(traceCalls);
  return result;
}

function hasMethods(result: unknown): result is object {
  if (result instanceof Lock || result instanceof LockGroup || result instanceof ClusterAdmin) return true;
  if (result instanceof Semaphore || result instanceof Permit || result instanceof WebLockManager) return true;
  if (result instanceof Barrier || result instanceof Latch || result instanceof RateLimiter) return true;
  if (result instanceof Namespace) return true;
  // The methods of a watch or subscription are internal, so their call sites would not be the application's.
  if (result instanceof FeedStream) return false;
  return typeof result === 'object' && result !== null && Symbol.asyncIterator in result;
}

/**
 * Returns a copy of `error` with the call site prepended to its stack. It must be a copy because many calls can fail
 * with the same error object.
 */
function withCallSite(error: unknown, { stack }: CallSite): unknown {
  if (!(error instanceof KeyvalError) || annotatedErrors.has(error)) return error;
  const copy = Object.assign(new KeyvalError(error.code, error.message, { cause: error.cause }), error);
  const frames = [stack, error.stack ?? ''].map((text) => text.slice(text.search(/\n +at /)));
  copy.stack = `${error.name}: ${error.message}${frames.join('')}`;
  annotatedErrors.add(copy);
  return withReason(copy, reasonOf(error));
}
