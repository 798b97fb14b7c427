/** The entry point `keyval/express-session`: a session store for express-session. */
import { type Session, type SessionData, Store } from 'express-session';
import { OptionTable, text } from '../base/option-table.ts';
import { type ConnectionOptions, connectionKinds } from '../client/input/options.ts';
import { validateOptions } from '../client/input/request-options.ts';
import { type AnyClient, type ClusterUrl, Connection } from './connection.ts';
import { holdResponse, OpenResponses } from './held-responses.ts';
import { normalizePrefix } from './key-space.ts';
import { SessionRecords } from './session-records.ts';
import { UserIndex } from './user-index.ts';

/** The options of {@link KeyvalSessionStore}. With a URL, it also accepts the options of `connect`. */
export interface KeyvalSessionStoreOptions extends ConnectionOptions {
  /** The start of the store's keys. A slash is appended if it is missing. The default is `session/`. */
  readonly prefix?: string;
  /** How long an unused session lasts if its cookie has no expiry, in milliseconds. The default is one day. */
  readonly ttlMs?: number;
  /**
   * Returns the ID of a session's user, or null or undefined if no user is logged in. It receives the session as parsed
   * JSON. With this option, the store indexes sessions by user, so that it can list and end the sessions of one user.
   */
  readonly userOf?: (session: SessionData) => string | number | null | undefined;
}

const ADAPTER = 'KeyvalSessionStore';
const DEFAULT_TTL_MS = 86_400_000;
const table = new OptionTable<KeyvalSessionStoreOptions>(ADAPTER, {
  prefix: text,
  ttlMs: { words: 'a number above 0', accepts: (value) => typeof value === 'number' && value > 0 },
  userOf: { words: 'a function', accepts: (value) => typeof value === 'function' },
  ...connectionKinds,
});
const destroyTable = new OptionTable<{ except?: string }>('destroySessionsOf', { except: text });

/**
 * Stores each session as JSON in a key that expires with the session's cookie. A method that takes a callback returns a
 * promise if it is called without one.
 * @example
 * ```ts
 * app.use(session({ store: new KeyvalSessionStore(kv), secret, resave: false, saveUninitialized: false }));
 * ```
 */
export class KeyvalSessionStore extends Store {
  readonly #connection: Connection;
  readonly #records: SessionRecords;
  readonly #responses: OpenResponses = new OpenResponses();

  /**
   * @param target A client, or the URL of a cluster to which the store connects on first use.
   * @throws KeyvalError KV_USAGE if an argument is invalid.
   */
  constructor(target: AnyClient | ClusterUrl, options: KeyvalSessionStoreOptions = {}) {
    super();
    validateOptions(table, options);
    this.#connection = new Connection(ADAPTER, target, options);
    const prefix = normalizePrefix(ADAPTER, options.prefix ?? 'session/');
    const index = options.userOf === undefined ? null : new UserIndex(prefix, options.userOf);
    this.#records = new SessionRecords(this.#connection, prefix, options.ttlMs ?? DEFAULT_TTL_MS, index);
  }

  /** Returns the session, or null if the key does not exist or does not hold a session. */
  override get(id: string): Promise<SessionData | null>;
  override get(id: string, callback: Callback<SessionData | null>): void;
  override get(id: string, callback?: Callback<SessionData | null>): unknown {
    return deliver(this.#records.get(id), callback);
  }

  /**
   * Stores the session, or deletes it if its cookie has expired. The session's response waits until that is done. If the
   * session has been destroyed, regenerated or has expired since this store loaded or saved it, the call stores nothing.
   */
  override set(id: string, session: SessionData): Promise<void>;
  override set(id: string, session: SessionData, callback?: Callback): void;
  override set(id: string, session: SessionData, callback?: Callback): unknown {
    const release = holdResponse((session as { req?: Parameters<Store['regenerate']>[0] } | null)?.req?.res);
    return deliver(this.#records.set(id, session).finally(release), callback);
  }

  /** Changes only the session's cookie and TTL, so it neither undoes a concurrent change nor restores a session. */
  override touch(id: string, session: SessionData): Promise<void>;
  override touch(id: string, session: SessionData, callback?: Callback): void;
  override touch(id: string, session: SessionData, callback?: Callback): unknown {
    return deliver(this.#records.touch(id, session), callback);
  }

  /** Deletes the session. The responses to its requests wait until that is done. */
  override destroy(id: string): Promise<void>;
  override destroy(id: string, callback?: Callback): void;
  override destroy(id: string, callback?: Callback): unknown {
    return deliver(this.#records.destroy(id).finally(this.#responses.hold(id)), callback);
  }

  /** Returns all sessions, in an object whose keys are their IDs. */
  override all(): Promise<Record<string, SessionData>>;
  override all(callback: Callback<Record<string, SessionData>>): void;
  override all(callback?: Callback<Record<string, SessionData>>): unknown {
    return deliver(Array.fromAsync(this.#records.all()).then(Object.fromEntries), callback);
  }

  /** Returns the number of sessions. */
  override length(): Promise<number>;
  override length(callback: Callback<number>): void;
  override length(callback?: Callback<number>): unknown {
    return deliver(this.#records.count(), callback);
  }

  /** Deletes all sessions of this store. */
  override clear(): Promise<void>;
  override clear(callback?: Callback): void;
  override clear(callback?: Callback): unknown {
    return deliver(this.#records.clear(), callback);
  }

  /** Like `get`, but returns a `Session` with methods such as `save`, or undefined if there is none. */
  override load(id: string): Promise<(Session & SessionData) | undefined>;
  override load(id: string, callback: Callback<SessionData>): void;
  override load(id: string, callback?: Callback<SessionData>): unknown {
    if (callback) return super.load(id, callback);
    return new Promise((resolve, reject) =>
      super.load(id, (error, session) => (error ? reject(error) : resolve(session))),
    );
  }

  /** @internal express-session calls this to copy a loaded session into the object that a request later saves. */
  override createSession(...[request, loaded]: Parameters<Store['createSession']>): Session & SessionData {
    const session = super.createSession(request, loaded);
    this.#records.trackCopy(loaded, session);
    this.#responses.add(request.sessionID, request.res);
    return session;
  }

  /** @internal express-session calls this to replace a request's session with one that has a new ID. */
  override regenerate(...[request, callback]: Parameters<Store['regenerate']>): void {
    const trackSuccessor = this.#records.prepareRegeneration(request.sessionID, request.session as SessionData);
    // A response that ended before the replacement could save the previous session again.
    const release = holdResponse(request.res);
    super.regenerate(request, (error) => {
      trackSuccessor(request.session as SessionData);
      release();
      callback?.(error);
    });
  }

  /**
   * Returns the sessions of one user, in an object whose keys are their IDs. It reads no other sessions.
   * @throws KeyvalError KV_USAGE if the store has no `userOf` option, or if `user` is not a string or a number.
   * @example
   * ```ts
   * const devices = Object.keys(await store.sessionsOf('ada')).length;
   * ```
   */
  sessionsOf(user: string | number): Promise<Record<string, SessionData>> {
    return this.#records.sessionsOf(user);
  }

  /**
   * Ends the sessions of one user, apart from the one with the ID `except`, and returns their number. Requests that are
   * in flight cannot store them again, even under a new ID. If the call fails, some may remain, and you can repeat it.
   * @throws KeyvalError KV_USAGE if the store has no `userOf` option, or if `user` is not a string or a number.
   * @example
   * ```ts
   * await store.destroySessionsOf(request.session.userId, { except: request.sessionID });
   * ```
   */
  async destroySessionsOf(user: string | number, options: { readonly except?: string } = {}): Promise<number> {
    validateOptions(destroyTable, options);
    return this.#records.destroySessionsOf(user, options.except);
  }

  /**
   * Reads all sessions, and indexes those that were stored without `userOf`. Call it once when all processes have that
   * option. Without this call, such a session is indexed by its next request.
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
    return this.#connection.close();
  }
}

type Callback<T = void> = (error: unknown, result?: T) => void;

/** A promise whose failure is a process warning, instead of an unhandled rejection, if its caller ignores it. */
class OptionalResult<T> extends Promise<T> {
  static override readonly [Symbol.species]: PromiseConstructor = Promise;
  #isObserved = false;

  constructor(result: Promise<T>) {
    super((resolve) => resolve(result));
    super.then(undefined, (error: Error) => process.nextTick(() => this.#isObserved || process.emitWarning(error)));
  }

  // biome-ignore lint/suspicious/noThenProperty: `await`, `catch` and `finally` all call this method of a subclass
  override then<A = T, B = never>(
    onResult?: ((result: T) => A | PromiseLike<A>) | null,
    onError?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.#isObserved = true;
    return super.then(onResult, onError);
  }
}

/**
 * Passes a result to the callback, or returns it if there is no callback. The callback runs outside the promise chain,
 * so that an exception from it is an ordinary uncaught exception. A call such as `request.session.destroy()` has no
 * callback and ignores the promise, so its failure must not end the process.
 * @internal
 */
function deliver<T>(result: Promise<T>, callback: Callback<T> | undefined): Promise<T> | undefined {
  if (!callback) return new OptionalResult(result);
  result.then(
    (value) => process.nextTick(callback, null, value),
    (error: unknown) => process.nextTick(callback, error),
  );
  return undefined;
}
