/**
 * The keyval client process of the cluster benchmark: `keyval.ts CHECKOUT ENDPOINTS KEYS [CA_FILE]`. It loads the
 * client library from the build in CHECKOUT, so it can measure a different version of keyval.
 */
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Client } from '../../src/index.ts';
import { KeySpace, lockKeys, type Operation, type Store, VALUE_BYTES, wrongValue } from './cases.ts';
import { type Contender, type Repeated, serveContender } from './measure.ts';

serveContender(async (): Promise<Contender> => {
  const [checkout = '.', endpoints = '', keys = '0', caFile] = process.argv.slice(2);
  const entry = pathToFileURL(join(resolve(checkout), '.dist', 'index.js')).href;
  const { connect } = (await import(entry)) as typeof import('../../src/index.ts');
  const client = await connect(endpoints.split(','), caFile ? { tls: { caFile } } : {});
  const space = new KeySpace(Number(keys));
  await space.fill(client);
  return {
    repeated: (measured, isTrial) => {
      if (measured.operation !== 'lock-value') {
        return space.repeated(storeOf(client, measured.operation), measured, isTrial);
      }
      return Array.from({ length: measured.loops }, (_, loop) => valueSection(client, lockKeys('lock-value', loop)));
    },
    serverMicros: async () => {
      const { nodes } = await client.status();
      return nodes.reduce((sum, node) => sum + (node.state === 'up' ? node.cpuMicros : Number.NaN), 0);
    },
  };
});

function storeOf(client: Client, operation: Operation): Store {
  const confirm = operation === 'lock-confirmed';
  return {
    get: (key) => client.get(key),
    put: (key, value) => client.put(key, value),
    lock: async (key) => {
      const lock = await client.lock(key);
      return () => lock.release({ confirm });
    },
    ...(operation === 'lock-callback' && { withLock: (key, work) => client.lock(key, work) }),
  };
}

/**
 * Returns an operation that increments a counter under a lock with only two requests: the reply to the acquire carries
 * the current value, and the release carries the new one.
 */
function valueSection(client: Client, keys: readonly string[]): Repeated {
  const written = new Map<string, string>();
  let next = 0;
  const ask = async (): Promise<void> => {
    const key = keys[next] as string;
    next = (next + 1) % keys.length;
    const lock = await client.lock(key);
    const last = written.get(key);
    if (last !== undefined && lock.value !== last) throw wrongValue(key, lock.value);
    const value = `${Number(lock.value ?? 0) + 1}`.padStart(VALUE_BYTES, '0');
    await lock.release({ value });
    written.set(key, value);
  };
  return { ask, check: () => undefined };
}
