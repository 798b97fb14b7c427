/** The four adapters behind one interface, for the tests of what they have in common. */
import type { SessionData } from 'express-session';
import { createStorage } from 'unstorage';
import type { AnyClient } from '../../../src/adapters/connection.ts';
import { KeyvalRateLimitStore } from '../../../src/adapters/express-rate-limit.ts';
import { KeyvalSessionStore } from '../../../src/adapters/express-session.ts';
import { KeyvalStore } from '../../../src/adapters/keyv.ts';
import keyvalDriver from '../../../src/adapters/unstorage.ts';
import type { Client } from '../../../src/index.ts';

interface Adapter {
  write(key: string): Promise<unknown>;
  has(key: string): Promise<boolean>;
  clear(): Promise<unknown>;
  close(): Promise<unknown>;
}

type Create = (target: AnyClient | string, options?: { prefix?: string }) => Adapter;

export const adapters: Readonly<Record<string, Create>> = {
  keyv: (target, options) => {
    const store = new KeyvalStore(target, options);
    return {
      write: (key) => store.set(key, 'value'),
      has: async (key) => (await store.get(key)) === 'value',
      clear: () => store.clear(),
      close: () => store.disconnect(),
    };
  },
  'express-session': (target, options) => {
    const store = new KeyvalSessionStore(target, options);
    return {
      write: (key) => store.set(key, sessionOf('ada')),
      has: async (key) => (await store.get(key))?.user === 'ada',
      clear: () => store.clear(),
      close: () => store.close(),
    };
  },
  'express-rate-limit': (target, options) => {
    const store = new KeyvalRateLimitStore(target, options);
    store.init({ windowMs: 600_000 });
    return {
      write: (key) => store.increment(key),
      has: async (key) => (await store.get(key))?.totalHits === 1,
      clear: () => store.resetAll(),
      close: () => store.shutdown(),
    };
  },
  unstorage: (target, options) => {
    const driver = keyvalDriver({ ...(typeof target === 'string' ? { url: target } : { client: target }), ...options });
    const storage = createStorage({ driver });
    return {
      write: (key) => storage.setItem(key, 'value'),
      has: async (key) => (await storage.getItem(key)) === 'value',
      clear: () => storage.clear(),
      close: () => storage.dispose(),
    };
  },
};

declare module 'express-session' {
  interface SessionData {
    user: string;
    visits?: number;
  }
}

/** Returns a session whose cookie expires after `maxAge` milliseconds, or has no expiry. */
export function sessionOf(user: string, maxAge?: number): SessionData {
  const expires = maxAge === undefined ? null : new Date(Date.now() + maxAge);
  return { user, cookie: { originalMaxAge: maxAge ?? null, expires } };
}

export async function keysUnder(kv: Client, prefix: string): Promise<string[]> {
  return Array.fromAsync(kv.range({ prefix, values: false }), ({ key }) => key);
}
