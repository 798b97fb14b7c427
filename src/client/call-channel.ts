/**
 * Publishes client calls on the `node:diagnostics_channel` tracing channel `keyval:call`. A client's methods are
 * wrapped only if the channel has subscribers when the client is created, so untraced clients have no overhead.
 */
import { tracingChannel } from 'node:diagnostics_channel';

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

export function publishCalls(client: object, cluster: string): void {
  if (!calls.hasSubscribers) return;
  for (const name of [...KEYED_METHODS, ...UNKEYED_METHODS]) {
    const method = Reflect.get(client, name) as (...args: unknown[]) => Promise<unknown>;
    // The attribute names follow the OpenTelemetry conventions for database clients. The key is published separately
    // because it may be too sensitive to record in a trace.
    const attributes = Object.freeze({
      'db.system.name': 'keyval',
      'db.namespace': cluster,
      'db.operation.name': name,
    });
    const isKeyed = KEYED_METHODS.includes(name);
    const value = (...args: unknown[]): unknown =>
      calls.tracePromise(method, { name, attributes, key: isKeyed ? args[0] : null }, client, ...args);
    Object.defineProperty(client, name, { value, configurable: true, writable: true });
  }
}
