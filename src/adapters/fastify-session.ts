/** The entry point `keyval/fastify-session`: a session store for @fastify/session. */
import type { SessionStore } from '@fastify/session';
import type { Session } from 'fastify';
import { type Callback, deliver } from './callbacks.ts';
import type { AnyClient, ClusterUrl } from './connection.ts';
import { generationOf, METADATA } from './session-generations.ts';
import { openRecords, type SessionStoreOptions } from './session-options.ts';
import { type SessionRecords, serializeSession } from './session-records.ts';

/** The options of {@link KeyvalSessionStore}. With a URL, it also accepts the options of `connect`. */
export interface KeyvalSessionStoreOptions extends SessionStoreOptions<Session> {}

/**
 * The property that links a request's session to the one that the store has loaded. @fastify/session copies the
 * enumerable properties to a new object, and offers the store no other way to recognize that object.
 */
const SOURCE = '__keyvalSource';

/** The value of the property `SOURCE`, which JSON omits. */
class Source {
  readonly #session: Session;
  readonly #id: string;
  readonly #data: string;

  constructor(id: string, session: Session) {
    this.#id = id;
    this.#session = session;
    this.#data = dataOf(session);
  }

  /** The object that the store has loaded or saved. */
  get session(): Session {
    return this.#session;
  }

  /** Returns true if both sources had the same ID and data when they were created, apart from their cookies. */
  equals(other: Source): boolean {
    return this.#id === other.#id && this.#data === other.#data;
  }

  toJSON(): undefined {
    return undefined;
  }
}

/**
 * Stores each session as JSON in a key that expires with the session's cookie. It uses the same keys as the store for
 * express-session. A method that takes a callback returns a promise if it is called without one.
 * @example
 * ```ts
 * await app.register(fastifySession, { store: new KeyvalSessionStore(kv), secret, saveUninitialized: false });
 * ```
 */
export class KeyvalSessionStore implements SessionStore {
  readonly #records: SessionRecords<Session>;
  /** The state of each session object at its last save, which replaces its property `SOURCE`. */
  readonly #saved: WeakMap<Session, Source> = new WeakMap();

  /**
   * @param target A client, or the URL of a cluster to which the store connects on first use.
   * @throws KeyvalError KV_USAGE if an argument is invalid.
   */
  constructor(target: AnyClient | ClusterUrl, options: KeyvalSessionStoreOptions = {}) {
    this.#records = openRecords(target, options);
  }

  /** Returns the session with this `sessionStoreId`, or null if the key does not exist or does not hold a session. */
  get(id: string): Promise<Session | null>;
  get(id: string, callback: Callback<Session | null>): void;
  get(id: string, callback?: Callback<Session | null>): unknown {
    const link = (session: Session | null) => session && Object.assign(session, { [SOURCE]: new Source(id, session) });
    return deliver(this.#records.get(id).then(link), callback);
  }

  /** Stores a new session, or deletes the key if the session's cookie has expired. */
  set(id: string, session: Session): Promise<void>;
  set(id: string, session: Session, callback: Callback): void;
  set(id: string, session: Session, callback?: Callback): unknown {
    return deliver(this.#set(id, session), callback);
  }

  async #set(id: string, session: Session): Promise<void> {
    const current = new Source(id, session);
    await this.#records.set(id, session, generationOf(session));
    this.#saved.set(session, current);
  }

  /**
   * Replaces the stored session if that has the generation `expected`. If the request has not changed the session's
   * data, the call changes only its cookie and TTL, so a rolling cookie cannot undo the change of another request.
   * @throws Error with the code ENOENT if the session has been destroyed, regenerated or has expired.
   */
  compareAndSet(id: string, expected: string, session: Session): Promise<void>;
  compareAndSet(id: string, expected: string, session: Session, callback: Callback): void;
  compareAndSet(id: string, expected: string, session: Session, callback?: Callback): unknown {
    return deliver(this.#compareAndSet(id, expected, session), callback);
  }

  async #compareAndSet(id: string, expected: string, session: Session): Promise<void> {
    const current = new Source(id, session);
    const source: unknown = this.#saved.get(session) ?? Reflect.get(session, SOURCE);
    const isBasedOnSource = source instanceof Source && (generationOf(session) ?? id) === expected;
    if (isBasedOnSource) this.#records.trackCopy(source.session, session);
    const exists = await (isBasedOnSource && source.equals(current)
      ? this.#records.touch(id, session, expected)
      : this.#records.replace(id, session, expected));
    if (!exists) {
      const text = 'the session was not saved, because it has been destroyed or regenerated, or has expired';
      throw Object.assign(new Error(text), { code: 'ENOENT' });
    }
    this.#saved.set(session, current);
  }

  /** Deletes the session. */
  destroy(id: string): Promise<void>;
  destroy(id: string, callback: Callback): void;
  destroy(id: string, callback?: Callback): unknown {
    return deliver(this.#records.destroy(id), callback);
  }

  /**
   * Returns the sessions of one user, in an object whose keys are their `sessionStoreId`s. It reads no other sessions.
   * @throws KeyvalError KV_USAGE if the store has no `userOf` option, or if `user` is not a string or a number.
   * @example
   * ```ts
   * const devices = Object.keys(await store.sessionsOf('ada')).length;
   * ```
   */
  sessionsOf(user: string | number): Promise<Record<string, Session>> {
    return this.#records.sessionsOf(user);
  }

  /**
   * Ends the sessions of one user, apart from the one with the `sessionStoreId` `except`, and returns their number.
   * Requests that are in flight cannot store them again. If the call fails, some may remain, and you can repeat it.
   * @throws KeyvalError KV_USAGE if the store has no `userOf` option, or if `user` is not a string or a number.
   * @example
   * ```ts
   * await store.destroySessionsOf(request.session.userId, { except: request.session.sessionStoreId });
   * ```
   */
  destroySessionsOf(user: string | number, options: { readonly except?: string } = {}): Promise<number> {
    return this.#records.destroySessionsOf(user, options);
  }

  /**
   * Reads all sessions, and indexes those that were stored without `userOf`. Call it once when all processes have that
   * option.
   * @throws KeyvalError KV_USAGE if the store has no `userOf` option.
   * @example
   * ```ts
   * await store.reindex();
   * ```
   */
  reindex(): Promise<void> {
    return this.#records.reindex();
  }

  /** Closes the client if the store opened it from a URL. */
  close(): Promise<void> {
    return this.#records.close();
  }
}

function dataOf(session: Session): string {
  return serializeSession({ ...session, cookie: undefined, [METADATA]: undefined });
}
