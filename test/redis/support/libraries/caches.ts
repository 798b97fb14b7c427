/** Gives the cache libraries of four languages one interface, in which each bulk call is listed under its effect. */
import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import KeyvRedis from '@keyv/redis';
import { createCache } from 'cache-manager';
import { Keyv, type KeyvValue } from 'keyv';
import { pythonWith } from '../../../../tools/test/requirements.ts';

const TTL_SECONDS = 600;

/** A bulk call on `keys`. They start with `prefix`, and no other key does. */
export type BulkCall = (keys: string[], prefix: string) => Promise<unknown>;
export type Effect = 'reads' | 'lists' | 'writes' | 'fills' | 'deletes';

export interface Cache {
  write(keys: string[], value: string): Promise<unknown>;
  /** Returns the value of each key, or undefined for a missing key. */
  read(keys: string[]): Promise<unknown[]>;
  clear(): Promise<unknown>;
  close(): Promise<unknown>;
  /**
   * The bulk calls other than `read` and `write`, by name. One that `lists` returns the keys that exist, one that
   * `writes` sets all keys to 'new', and one that `fills` sets only the missing keys and returns all values.
   */
  readonly calls: Readonly<Record<string, readonly [Effect, BulkCall]>>;
}

interface Program {
  call(method: string, ...args: unknown[]): Promise<unknown>;
  close(): Promise<unknown>;
}

export const keysOf = (prefix: string, length: number): string[] =>
  Array.from({ length }, (_, index) => prefix + index);
const entriesOf = (keys: string[], value: string, options = {}) => keys.map((key) => ({ key, value, ...options }));
const objectOf = (keys: string[], value: string): object => Object.fromEntries(keys.map((key) => [key, value]));
const valuesOf = (keys: string[], found: unknown): unknown[] => keys.map((key) => Reflect.get(found as object, key));

export function openKeyv(url: string): Cache {
  const keyv = new Keyv(new KeyvRedis(url));
  const iterate: BulkCall = async (keys) => valuesOf(keys, Object.fromEntries(await Array.fromAsync(keyv.iterator())));
  return {
    write: (keys, value) => keyv.setMany(entriesOf(keys, value)),
    read: (keys) => keyv.getMany(keys),
    clear: () => keyv.clear(),
    close: () => keyv.disconnect(),
    calls: {
      'setMany with a TTL': ['writes', (keys) => keyv.setMany(entriesOf(keys, 'new', { ttl: 1000 * TTL_SECONDS }))],
      getManyRaw: [
        'reads',
        async (keys) => (await keyv.getManyRaw(keys)).map((entry) => (entry as KeyvValue<string> | undefined)?.value),
      ],
      iterator: ['reads', iterate],
      hasMany: ['lists', (keys) => keyv.hasMany(keys).then((found) => keys.filter((_, index) => found[index]))],
      deleteMany: ['deletes', (keys) => keyv.deleteMany(keys)],
    },
  };
}

export function openCacheManager(url: string): Cache {
  // @ts-expect-error: cache-manager 7 works with Keyv 6, but declares its stores with the types of Keyv 5.
  const cache = createCache({ stores: [new Keyv({ store: new KeyvRedis(url) })] });
  return {
    write: (keys, value) => cache.mset(entriesOf(keys, value)),
    read: (keys) => cache.mget(keys),
    clear: () => cache.clear(),
    close: () => cache.disconnect(),
    calls: {
      'mset with a TTL': ['writes', (keys) => cache.mset(entriesOf(keys, 'new', { ttl: 1000 * TTL_SECONDS }))],
      mdel: ['deletes', (keys) => cache.mdel(keys)],
    },
  };
}

export function openDjango(url: string): Cache {
  const { call, close } = startProgram(pythonWith('django_redis') as string, 'django-calls.py', url);
  return {
    write: (keys, value) => call('set_many', objectOf(keys, value)),
    read: async (keys) => valuesOf(keys, await call('get_many', keys)),
    clear: () => call('clear'),
    close,
    calls: {
      'set_many without a TTL': ['writes', (keys) => call('set_many', objectOf(keys, 'new'), null)],
      keys: ['lists', (_, prefix) => call('keys', `${prefix}*`)],
      iter_keys: ['lists', (_, prefix) => call('iter_keys', `${prefix}*`)],
      delete_many: ['deletes', (keys) => call('delete_many', keys)],
      delete_pattern: ['deletes', (_, prefix) => call('delete_pattern', `${prefix}*`)],
    },
  };
}

export function openRails(url: string): Cache {
  const { call, close } = startProgram('ruby', 'rails-calls.rb', url);
  const expiry = { expires_in: TTL_SECONDS };
  return {
    write: (keys, value) => call('write_multi', objectOf(keys, value)),
    read: async (keys) => valuesOf(keys, await call('read_multi', ...keys)),
    clear: () => call('clear'),
    close,
    calls: {
      'write_multi with a TTL': ['writes', (keys) => call('write_multi', objectOf(keys, 'new'), expiry)],
      fetch_multi: ['fills', async (keys) => valuesOf(keys, await call('fetch_multi', ...keys))],
      delete_multi: ['deletes', (keys) => call('delete_multi', keys)],
      delete_matched: ['deletes', (_, prefix) => call('delete_matched', `${prefix}*`)],
    },
  };
}

/** Opens Laravel's cache in database 2. As in the manual, the URL names no database. */
export function openLaravel(url: string): Program & Pick<Cache, 'write' | 'read'> {
  const program = startProgram('php', 'laravel-calls.php', url);
  return {
    ...program,
    write: (keys, value) => program.call('putMany', objectOf(keys, value)),
    read: async (keys) => valuesOf(keys, await program.call('many', keys)).map((value) => value ?? undefined),
  };
}

export function openLimits(url: string): Program {
  return startProgram(pythonWith('limits, redis') as string, 'limits-calls.py', url);
}

/**
 * Starts a program of this folder. It reads lines with the JSON `[id, method, args]`, and prints `{ id, result }` or
 * `{ id, error }`. The programs for Django and Rails run each call in its own thread.
 */
function startProgram(interpreter: string, file: string, url: string): Program {
  const child = spawn(interpreter, [join(import.meta.dirname, file), url], { stdio: ['pipe', 'pipe', 'inherit'] });
  const ended = once(child, 'close').then(([code]) => [{ error: `the program exited with ${code}` }]);
  const replies = new EventEmitter();
  createInterface(child.stdout).on('line', (line) => {
    const reply = JSON.parse(line);
    replies.emit(reply.id, reply);
  });
  let count = 0;
  return {
    async call(method: string, ...args: unknown[]): Promise<unknown> {
      const id = `${count++}`;
      child.stdin.write(`${JSON.stringify([id, method, args])}\n`);
      const [{ result, error }] = await Promise.race([once(replies, id), ended]);
      if (error !== undefined) throw new Error(`${method} failed in ${file}: ${error}`);
      return result;
    },
    close(): Promise<unknown> {
      child.kill();
      return ended;
    },
  };
}
