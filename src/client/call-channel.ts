/**
 * Calls of a client on the tracing channel `keyval:call` of `node:diagnostics_channel`. Methods are wrapped only where the channel
 * has subscribers when the client is made, so that other clients pay nothing.
 */
import { tracingChannel } from 'node:diagnostics_channel';

const calls = tracingChannel('keyval:call');

/** Their first argument is a key, or several. */
const KEYED = [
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
];
const OTHERS = ['batch', 'load'];

export function publishCalls(client: object, cluster: string): void {
  if (!calls.hasSubscribers) return;
  for (const name of [...KEYED, ...OTHERS]) {
    const method = Reflect.get(client, name) as (...args: unknown[]) => Promise<unknown>;
    // As OpenTelemetry names them for clients of databases. The key stands apart: it may not be fit for a trace.
    const attributes = Object.freeze({
      'db.system.name': 'keyval',
      'db.namespace': cluster,
      'db.operation.name': name,
    });
    const isKeyed = KEYED.includes(name);
    const value = (...args: unknown[]): unknown =>
      calls.tracePromise(method, { name, attributes, key: isKeyed ? args[0] : null }, client, ...args);
    Object.defineProperty(client, name, { value, configurable: true, writable: true });
  }
}
