/**
 * Publishes client calls on the `node:diagnostics_channel` tracing channel `keyval:call`. A client's methods are
 * wrapped only if the channel has subscribers when the client is created, so untraced clients have no overhead.
 */
import { tracingChannel } from 'node:diagnostics_channel';
import type { NamespaceHost } from './namespaces/host.ts';

const calls = tracingChannel('keyval:call');

/** The traced methods whose first argument is a key or a list of keys. */
const KEYED_METHODS = [
  'get',
  'getEntry',
  'getMany',
  'put',
  'delete',
  'deleteMany',
  'getAndDelete',
  'cas',
  'incr',
  'expire',
  'touch',
  'digest',
  'lock',
  'tryLock',
  'withLock',
  'register',
];
const UNKEYED_METHODS = ['batch', 'load', 'atomic', 'transaction'];
const SEMAPHORE_METHODS = ['acquire', 'tryAcquire', 'withPermit'];

type Method = (...args: unknown[]) => unknown;

export function publishCalls(client: { readonly namespaceHost: NamespaceHost }, cluster: string): void {
  if (!calls.hasSubscribers) return;
  // Namespaces send their reads and writes through a view of the client.
  for (const target of [client, client.namespaceHost.bytes]) {
    for (const name of KEYED_METHODS) publishMethod(target, name, cluster, (args) => args[0]);
    for (const name of UNKEYED_METHODS) publishMethod(target, name, cluster, () => null);
  }
  const create = Reflect.get(client, 'semaphore') as Method;
  replaceMethod(client, 'semaphore', (...args) => {
    const semaphore = create.apply(client, args) as object;
    for (const name of SEMAPHORE_METHODS) publishMethod(semaphore, name, cluster, () => args[0]);
    return semaphore;
  });
}

function publishMethod(object: object, name: string, cluster: string, keyOf: (args: unknown[]) => unknown): void {
  const method = Reflect.get(object, name) as (...args: unknown[]) => Promise<unknown>;
  // The attribute names follow the OpenTelemetry conventions for database clients. The key is published separately
  // because it may be too sensitive to record in a trace.
  const attributes = Object.freeze({ 'db.system.name': 'keyval', 'db.namespace': cluster, 'db.operation.name': name });
  replaceMethod(object, name, (...args) =>
    calls.tracePromise(method, { name, attributes, key: keyOf(args) }, object, ...args),
  );
}

function replaceMethod(object: object, name: string, value: Method): void {
  Object.defineProperty(object, name, { value, configurable: true, writable: true });
}
