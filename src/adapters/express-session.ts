/** The entry point `keyval/express-session`: a session store for express-session. */
import { type SessionData, Store } from 'express-session';
import { OptionTable, text } from '../base/option-table.ts';
import { type ConnectionOptions, connectionKinds } from '../client/input/options.ts';
import { validateOptions } from '../client/input/request-options.ts';
import { KeyvalError } from '../errors.ts';
import { type AnyClient, type ClusterUrl, Connection } from './connection.ts';
import { KeySpace, normalizePrefix, putOrExpire } from './key-space.ts';

/** The options of {@link KeyvalSessionStore}. With a URL, it also accepts the options of `connect`. */
export interface KeyvalSessionStoreOptions extends ConnectionOptions {
  /** The start of the store's keys. A slash is appended if it is missing. The default is `session/`. */
  readonly prefix?: string;
  /** How long an unused session lasts if its cookie has no expiry, in milliseconds. The default is one day. */
  readonly ttlMs?: number;
}

type Callback<T = void> = (error: unknown, result?: T) => void;

const ADAPTER = 'KeyvalSessionStore';
const DEFAULT_TTL_MS = 86_400_000;
const table = new OptionTable<KeyvalSessionStoreOptions>(ADAPTER, {
  prefix: text,
  ttlMs: { words: 'a number above 0', accepts: (value) => typeof value === 'number' && value > 0 },
  ...connectionKinds,
});

/**
 * Stores each session as JSON in a key that expires with the session's cookie.
 * @example
 * ```ts
 * app.use(session({ store: new KeyvalSessionStore(kv), secret, resave: false, saveUninitialized: false }));
 * ```
 */
export class KeyvalSessionStore extends Store {
  readonly #connection: Connection;
  readonly #keys: KeySpace;
  readonly #ttlMs: number;

  /**
   * @param target A client, or the URL of a cluster to which the store connects on first use.
   * @throws KeyvalError KV_USAGE if an argument is invalid.
   */
  constructor(target: AnyClient | ClusterUrl, options: KeyvalSessionStoreOptions = {}) {
    super();
    validateOptions(table, options);
    this.#connection = new Connection(ADAPTER, target, options);
    this.#keys = new KeySpace(normalizePrefix(ADAPTER, options.prefix ?? 'session/'));
    this.#ttlMs = options.ttlMs ?? DEFAULT_TTL_MS;
  }

  /** Passes the session to the callback, or null if the key does not exist or does not hold a session. */
  override get(id: string, callback: Callback<SessionData | null>): void {
    runWithCallback(callback, async () =>
      parseSession(await (await this.#connection.open()).get(this.#keys.keyOf(id))),
    );
  }

  /** Stores the session, or deletes it if its cookie has expired. */
  override set(id: string, session: SessionData, callback?: Callback): void {
    runWithCallback(callback, async () => {
      const json = serializeSession(session);
      await putOrExpire(await this.#connection.open(), this.#keys.keyOf(id), json, this.#ttlOf(session));
    });
  }

  /** Changes only the session's TTL, so it neither undoes a concurrent change nor restores a destroyed session. */
  override touch(id: string, session: SessionData, callback?: Callback): void {
    runWithCallback(callback, async () => {
      const kv = await this.#connection.open();
      const ttlMs = this.#ttlOf(session);
      await (ttlMs <= 0 ? kv.delete(this.#keys.keyOf(id)) : kv.expire(this.#keys.keyOf(id), ttlMs));
    });
  }

  /** Deletes the session. */
  override destroy(id: string, callback?: Callback): void {
    runWithCallback(callback, async () => {
      await (await this.#connection.open()).delete(this.#keys.keyOf(id));
    });
  }

  /** Passes all sessions to the callback, in an object whose keys are their IDs. */
  override all(callback: Callback<Record<string, SessionData>>): void {
    runWithCallback(callback, async () => Object.fromEntries(await Array.fromAsync(this.#sessions())));
  }

  /** Passes the number of sessions to the callback. */
  override length(callback: Callback<number>): void {
    runWithCallback(callback, async () => {
      let count = 0;
      for await (const _ of this.#sessions()) count += 1;
      return count;
    });
  }

  /** Deletes all sessions of this store. */
  override clear(callback?: Callback): void {
    runWithCallback(callback, async () => this.#keys.clear(await this.#connection.open()));
  }

  /** Closes the client if the store opened it from a URL. */
  close(): Promise<void> {
    return this.#connection.close();
  }

  async *#sessions(): AsyncGenerator<[string, SessionData]> {
    for await (const [id, json] of this.#keys.entries(await this.#connection.open())) {
      const session = parseSession(json);
      if (session !== null) yield [id, session];
    }
  }

  #ttlOf(session: SessionData): number {
    const expires = session.cookie?.expires;
    return expires ? new Date(expires).getTime() - Date.now() : this.#ttlMs;
  }
}

function serializeSession(session: SessionData): string {
  try {
    return JSON.stringify(session);
  } catch (cause) {
    throw new KeyvalError('KV_USAGE', `JSON cannot represent the session: ${(cause as Error).message}`, { cause });
  }
}

/** Returns null for a value that is not a session. An error would lock the browser out until its cookie expires. */
function parseSession(json: string | null): SessionData | null {
  if (json === null) return null;
  try {
    const session = JSON.parse(json) as SessionData | null;
    return typeof session?.cookie === 'object' && session.cookie !== null ? session : null;
  } catch {
    return null;
  }
}

/**
 * Calls the callback outside the promise chain, so that an exception from it is an ordinary uncaught exception. Without a
 * callback, a failure becomes a process warning.
 */
function runWithCallback<T>(callback: Callback<T> | undefined, work: () => Promise<T>): void {
  work().then(
    (result) => callback && process.nextTick(callback, null, result),
    (error: Error) => (callback ? process.nextTick(callback, error) : process.emitWarning(error)),
  );
}
