/** The entry point `keyval/express-session`: a session store for express-session. */
import { type Session, type SessionData, Store } from 'express-session';
import { type Callback, deliver } from './callbacks.ts';
import type { AnyClient, ClusterUrl } from './connection.ts';
import { holdResponse, OpenResponses } from './held-responses.ts';
import { generationOf, parseCookieId } from './session-generations.ts';
import { openRecords, type SessionStoreOptions } from './session-options.ts';
import type { SessionRecords } from './session-records.ts';

/** The options of {@link KeyvalSessionStore}. With a URL, it also accepts the options of `connect`. */
export interface KeyvalSessionStoreOptions extends SessionStoreOptions<SessionData> {}

/**
 * Stores each session as JSON in a key that expires with the session's cookie. A method that takes a callback returns a
 * promise if it is called without one.
 * @example
 * ```ts
 * app.use(session({ store: new KeyvalSessionStore(kv), secret, resave: false, saveUninitialized: false }));
 * ```
 */
export class KeyvalSessionStore extends Store {
  readonly #records: SessionRecords<SessionData>;
  readonly #responses: OpenResponses = new OpenResponses();

  /**
   * @param target A client, or the URL of a cluster to which the store connects on first use.
   * @throws KeyvalError KV_USAGE if an argument is invalid.
   */
  constructor(target: AnyClient | ClusterUrl, options: KeyvalSessionStoreOptions = {}) {
    super();
    this.#records = openRecords(target, options);
  }

  /** Returns the session, or null if the key does not exist or does not hold a session. */
  override get(id: string): Promise<SessionData | null>;
  override get(id: string, callback: Callback<SessionData | null>): void;
  override get(id: string, callback?: Callback<SessionData | null>): unknown {
    const named = parseCookieId(id);
    const check = (session: SessionData | null) => (session && isOutdated(id, session) ? null : session);
    const found = this.#records.get(named.id);
    // `all` and `sessionsOf` return plain IDs, so those find any generation, and `createSession` checks them.
    return deliver(named.generation === undefined ? found : found.then(check), callback);
  }

  /**
   * Stores the session, or deletes it if its cookie has expired. The session's response waits until that is done. If the
   * session has been destroyed, regenerated or has expired since this store loaded or saved it, the call stores nothing.
   */
  override set(id: string, session: SessionData): Promise<void>;
  override set(id: string, session: SessionData, callback?: Callback): void;
  override set(id: string, session: SessionData, callback?: Callback): unknown {
    const release = holdResponse((session as { req?: Parameters<Store['regenerate']>[0] } | null)?.req?.res);
    const named = parseCookieId(id);
    return deliver(this.#records.set(named.id, session, named.generation).finally(release), callback);
  }

  /** Changes only the session's cookie and TTL, so it neither undoes a concurrent change nor restores a session. */
  override touch(id: string, session: SessionData): Promise<void>;
  override touch(id: string, session: SessionData, callback?: Callback): void;
  override touch(id: string, session: SessionData, callback?: Callback): unknown {
    return deliver(
      this.#records.touch(storeIdOf(id), session).then(() => undefined),
      callback,
    );
  }

  /** Deletes the session. The responses to its requests wait until that is done. */
  override destroy(id: string): Promise<void>;
  override destroy(id: string, callback?: Callback): void;
  override destroy(id: string, callback?: Callback): unknown {
    return deliver(this.#records.destroy(storeIdOf(id)).finally(this.#responses.hold(id)), callback);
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
    if (request.res !== undefined && isOutdated(request.sessionID, loaded)) {
      request.sessionStore.generate(request);
      return request.session as Session & SessionData;
    }
    const session = super.createSession(request, loaded);
    this.#records.trackCopy(loaded, session);
    this.#responses.add(request.sessionID, request.res);
    return session;
  }

  /** @internal express-session calls this to replace a request's session with one that has a new ID. */
  override regenerate(...[request, callback]: Parameters<Store['regenerate']>): void {
    const trackSuccessor = this.#records.prepareRegeneration(
      storeIdOf(request.sessionID),
      request.session as SessionData,
    );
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
  destroySessionsOf(user: string | number, options: { readonly except?: string } = {}): Promise<number> {
    return this.#records.destroySessionsOf(user, options);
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
    return this.#records.close();
  }
}

/** Returns the ID under which the session of a cookie is stored. */
function storeIdOf(cookieId: string): string {
  return parseCookieId(cookieId).id;
}

/** Returns true if @fastify/session has regenerated the session since the cookie was issued. */
function isOutdated(cookieId: string, session: SessionData): boolean {
  const { id, generation = id } = parseCookieId(cookieId);
  return !Object.is(generationOf(session) ?? id, generation);
}
