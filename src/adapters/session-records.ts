/**
 * Reads and writes the sessions of one store, and their entries in the index of users.
 *
 * A request that loaded a session notices that the session has ended in the meantime. Without an index, its save is one
 * request that requires the key to exist. With an index, a generation or a large session, it requires the revision
 * that it is based on.
 */
import { OptionTable, text } from '../base/option-table.ts';
import type { TextView } from '../client/client.ts';
import { validateOptions } from '../client/input/request-options.ts';
import { Sweeps } from '../client/order/sweeps.ts';
import { deleteListed, forEachInBatches, skipEphemeralKey } from '../client/requests/delete-prefix.ts';
import { awaitAllWrites } from '../client/requests/many-keys.ts';
import type { AtomicOperation } from '../client/transactions/operations.ts';
import { KeyvalError, usage } from '../errors.ts';
import { INLINE_VALUE_BYTES_MAX } from '../protocol/limits.ts';
import type { Connection } from './connection.ts';
import { KeySpace, limitTtl, toName } from './key-space.ts';
import { generationOf, parseCookieId, withGeneration } from './session-generations.ts';
import { decodeValue } from './stored-values.ts';
import { toUserId, type UserIndex } from './user-index.ts';

/** The part of a session that express-session and @fastify/session have in common. */
export interface AnySession {
  readonly cookie: { readonly expires?: Date | null | undefined };
}

/** What a session's key held when it was read or written. The revision of a missing key is 0. */
interface Version {
  readonly key: string;
  readonly revision: bigint;
  readonly user: string | null;
  /** The result of `cookieSettingsOf`, or null if the key held no session. */
  readonly cookie: string | null;
  /** The result of `generationOf`, which is null unless @fastify/session has saved the session. */
  readonly generation: string | null;
}

interface Stored<S> extends Version {
  readonly session: S | null;
  readonly ttlMs: number;
}

/** The new content of a session's key. A TTL that has ended deletes the key. */
interface Change {
  readonly json: string;
  readonly ttlMs: number;
  readonly user: string | null;
  readonly cookie: string | null;
  readonly generation: string | null;
}

/** The session of a logged-in user that `regenerate` has replaced with a new one. */
interface Origin {
  readonly id: string;
  readonly user: string;
  /** The revision of the user's revocation if the session still existed after it, and otherwise 0. */
  readonly outlived: Promise<bigint>;
}

const NO_SESSION = { user: null, cookie: null, generation: null } as const;
const DELETION: Change = { json: '', ttlMs: 0, ...NO_SESSION };
/** An attempt fails only if another process has changed the session, so this limit is rarely approached. */
const ATTEMPTS_MAX = 100;

const destroyTable = new OptionTable<{ except?: string }>('destroySessionsOf', { except: text });

export class SessionRecords<S extends AnySession> {
  readonly #connection: Connection;
  readonly #keys: KeySpace;
  readonly #defaultTtlMs: number;
  readonly #index: UserIndex<S> | null;
  /** The version from which a session object comes. It is also recorded for the cookie, which shallow copies share. */
  readonly #versions: WeakMap<object, Version> = new WeakMap();
  /** The origin of each regenerated session, until it has been saved with the same user. */
  readonly #origins: WeakMap<object, Origin> = new WeakMap();
  /** For each session ID, the last call that later calls must wait for. */
  readonly #pending: Map<string, Promise<unknown>> = new Map();
  readonly #sweeps: Sweeps = new Sweeps();

  constructor(connection: Connection, prefix: string, defaultTtlMs: number, index: UserIndex<S> | null) {
    this.#connection = connection;
    this.#keys = new KeySpace(prefix);
    this.#defaultTtlMs = defaultTtlMs;
    this.#index = index;
  }

  async get(id: string): Promise<S | null> {
    const stored = await this.#inOrder(id, false, (kv) => this.#read(kv, id));
    if (stored.session !== null) this.#track(stored.session, stored);
    return stored.session;
  }

  /**
   * Saves a session. By default, it retains the generation with which it was loaded, and a new session has none, even if
   * the application has copied that property from another session.
   */
  async set(
    id: string,
    session: S,
    generation: string | null = this.#versionOf(id, session)?.generation ?? null,
  ): Promise<void> {
    const change = this.#changeTo(session, this.#ttlOf(session), generation);
    const [key, value] = this.#keys.encode(id, change.json);
    const needsRevision = this.#index !== null || (generation !== null && this.#versionOf(id, session) !== undefined);
    if (!needsRevision && change.ttlMs > 0 && Buffer.byteLength(value) <= INLINE_VALUE_BYTES_MAX)
      return this.#inOrder(id, false, (kv) => this.#saveDirectly(kv, id, session, change, [key, value]));
    await this.#inOrder(id, true, async (kv) => {
      const loaded = this.#versionOf(id, session);
      // A new session replaces any other. Only the index needs to know which one that is.
      const expected = loaded ?? (this.#index && { key: this.#keys.keyOf(id), revision: 0n, ...NO_SESSION });
      const written =
        (await this.#write(kv, id, change, expected).catch(ignoreConflict)) ??
        (await this.#update(kv, id, (stored) => (loaded && wouldRestore(id, change, loaded, stored) ? null : change)));
      if (written !== null) await this.#finishSave(kv, id, session, written);
    });
  }

  /**
   * Saves a session with its own generation, if the stored one has the generation `expected`. Returns false if it does
   * not. Like `set`, it stores nothing if that would undo the logout of the session's user.
   */
  async replace(id: string, session: S, expected: string): Promise<boolean> {
    const change = this.#changeTo(session, this.#ttlOf(session), generationOf(session));
    return this.#inOrder(id, true, async (kv) => {
      if (this.#index !== null && (change.generation ?? id) !== expected) await this.#recordOrigin(kv, id, session);
      const loaded = this.#versionOf(id, session);
      let isExpected = loaded !== undefined && hasGeneration(id, loaded, expected);
      const decide = (stored: Stored<S>): Change | null => {
        isExpected = hasGeneration(id, stored, expected);
        return isExpected && !(loaded && wouldRestore(id, change, loaded, stored)) ? change : null;
      };
      const written =
        (loaded && isExpected ? await this.#write(kv, id, change, loaded).catch(ignoreConflict) : null) ??
        (await this.#update(kv, id, decide));
      if (written !== null) await this.#finishSave(kv, id, session, written);
      return isExpected;
    });
  }

  /** Records the version of a saved session, and deletes the session if it continues one that has been revoked. */
  async #finishSave(kv: TextView, id: string, session: S, written: Version): Promise<void> {
    this.#track(session, written);
    const origin = this.#origins.get(session);
    if (origin?.user !== written.user) return;
    if (await this.#isRevoked(kv, origin)) await this.#update(kv, id, deleteIfOf(origin.user));
    this.#origins.delete(session);
  }

  /** Saves a session with one request, so that later calls need not wait for its reply. */
  async #saveDirectly(
    kv: TextView,
    id: string,
    session: S,
    { ttlMs, cookie, generation }: Change,
    [key, value]: [string, string],
  ): Promise<void> {
    if (this.#versionOf(id, session) !== undefined) {
      const operations = [
        { check: key, exists: true },
        { put: key, value, ttlMs },
      ];
      const written = await kv.atomic(operations).catch(ignoreConflict);
      if (written !== null) this.#track(session, { key, revision: written.revision, user: null, cookie, generation });
      return;
    }
    // From now on, another save of this object must not undo a `destroy` that was called in between.
    this.#track(session, { key, revision: 0n, ...NO_SESSION, generation });
    try {
      this.#track(session, { key, revision: await kv.put(key, value, { ttlMs }), user: null, cookie, generation });
    } catch (error) {
      for (const part of [session, session.cookie]) this.#versions.delete(part);
      throw error;
    }
  }

  /** Call it before `regenerate` destroys a session, and pass the new session to the function that it returns. */
  prepareRegeneration(id: string, session: S | undefined): (successor: S) => void {
    const origin = session && (this.#origins.get(session) ?? this.#originOf(id, session));
    return (successor) => void (origin && this.#origins.set(successor, origin));
  }

  #originOf(id: string, session: S): Origin | null {
    const user = this.#versionOf(id, session)?.user ?? null;
    if (user === null) return null;
    return { id, user, outlived: this.#inOrder(id, true, (kv) => this.#readOutlived(kv, id, user)).catch(() => 0n) };
  }

  /** Makes the stored session the origin of `successor`, which is about to replace it under the same ID. */
  async #recordOrigin(kv: TextView, id: string, successor: S): Promise<void> {
    const { user } = await this.#read(kv, id);
    if (user === null) return;
    this.#origins.set(successor, { id, user, outlived: Promise.resolve(await this.#readOutlived(kv, id, user)) });
  }

  async #readOutlived(kv: TextView, id: string, user: string): Promise<bigint> {
    const revocation = await this.#index?.readRevocation(kv, user, id);
    return revocation && (await this.#read(kv, id)).user === user ? revocation.revision : 0n;
  }

  /**
   * Returns true if `destroySessionsOf` has ended a session before its regeneration, or has overlapped with that. The
   * successor must already be stored, so that any later call finds it in the index.
   */
  async #isRevoked(kv: TextView, { id, user, outlived }: Origin): Promise<boolean> {
    const revocation = await this.#index?.readRevocation(kv, user, id);
    return revocation ? !revocation.isDone || revocation.revision !== (await outlived) : false;
  }

  /**
   * Renews the TTL. It rewrites the session only if the cookie has other settings, or if the index needs repair. Given
   * the generation `expected`, it renews only a session that has it, and returns whether there is one.
   */
  async touch(id: string, session: S, expected: string | null = null): Promise<boolean> {
    const ttlMs = this.#ttlOf(session);
    const loaded = this.#versionOf(id, session);
    const cookie = cookieSettingsOf(session);
    const isExpected = (version: Version): boolean => expected === null || hasGeneration(id, version, expected);
    if (ttlMs > 0 && loaded?.cookie === cookie && isExpected(loaded)) {
      const needsRevision = this.#index !== null || expected !== null;
      const renew = (kv: TextView): Promise<boolean> =>
        needsRevision ? this.#renew(kv, id, loaded, ttlMs) : kv.expire(loaded.key, ttlMs).then(() => true);
      if (await this.#inOrder(id, false, renew)) return true;
    }
    const replaceCookie = (stored: Stored<S>): Change | null =>
      stored.session && isExpected(stored)
        ? this.#changeTo({ ...stored.session, cookie: session.cookie }, ttlMs, expected ?? stored.generation)
        : null;
    const written = await this.#inOrder(id, true, (kv) => this.#update(kv, id, replaceCookie));
    const latest = this.#versionOf(id, session);
    if (latest !== undefined) this.#track(session, { ...latest, cookie });
    return written !== null;
  }

  async destroy(id: string): Promise<void> {
    await this.#inOrder<unknown>(id, this.#index !== null, (kv) =>
      this.#index === null
        ? kv.delete(this.#keys.keyOf(id))
        : this.#update(kv, id, ({ revision }) => (revision === 0n ? null : DELETION)),
    );
  }

  async *all(): AsyncGenerator<[string, S], void> {
    for await (const [id, json, ttlMs, revision] of this.#keys.entries(await this.#connection.open())) {
      const session = parseSession<S>(json, ttlMs);
      if (session === null) continue;
      this.#track(session, this.#toVersion(this.#keys.keyOf(id), revision, session));
      yield [id, session];
    }
  }

  async count(): Promise<number> {
    let count = 0;
    for await (const _ of this.all()) count += 1;
    return count;
  }

  /** The client can order the deletions only among single requests, so those that take several steps are ordered here. */
  async clear(): Promise<void> {
    const unfinished = [...this.#pending.keys()];
    const remove = (id: string): Promise<boolean> => this.destroy(id).then(() => true, skipEphemeralKey);
    if (this.#index === null) await awaitAllWrites<unknown>([this.#clearKeys(), ...unfinished.map(remove)]);
    else
      await deleteListed(this.#sweeps.start({ unfinished, includes: () => true, remove }), this.#idsToClear(), toName);
  }

  async #clearKeys(): Promise<void> {
    await this.#keys.clear(await this.#connection.open());
  }

  async *#ids(): AsyncGenerator<string, void> {
    yield* this.#keys.names(await this.#connection.open());
  }

  async *#idsToClear(): AsyncGenerator<string, void> {
    const kv = await this.#connection.open();
    kv.dispatcher.announcements.add('delete-prefix', this.#keys.prefix);
    yield* this.#keys.names(kv);
  }

  /** A store without `userOf` may have given an indexed session to another user, so each session is checked. */
  async sessionsOf(user: unknown): Promise<Record<string, S>> {
    const userId = toUserId(user, 'the argument of sessionsOf');
    const index = this.#requireIndex('sessionsOf');
    const found: [string, S][] = [];
    await forEachInBatches(index.entriesOf(userId).names(await this.#connection.open()), async (id) => {
      const session = await this.get(id);
      if (session !== null && index.userOf(session) === userId) found.push([id, session]);
    });
    return Object.fromEntries(found);
  }

  async destroySessionsOf(user: unknown, options: { readonly except?: string }): Promise<number> {
    validateOptions(destroyTable, options);
    const except = options.except && parseCookieId(options.except).id;
    const userId = toUserId(user, 'the argument of destroySessionsOf');
    const index = this.#requireIndex('destroySessionsOf');
    const entries = index.entriesOf(userId);
    const kv = await this.#connection.open();
    let count = 0;
    await index.writeRevocation(kv, userId, 'started', except);
    await forEachInBatches(entries.names(kv), async (id) => {
      if (id !== except && (await this.#inOrder(id, true, () => this.#update(kv, id, deleteIfOf(userId))))) count += 1;
    });
    await index.writeRevocation(kv, userId, 'done', except);
    return count;
  }

  async reindex(): Promise<void> {
    this.#requireIndex('reindex');
    const rewrite = ({ session, user, ttlMs, generation }: Stored<S>): Change | null =>
      session === null || user === null ? null : this.#changeTo(session, ttlMs, generation);
    await forEachInBatches(this.#ids(), (id) => this.#inOrder(id, true, (kv) => this.#update(kv, id, rewrite)));
  }

  close(): Promise<void> {
    return this.#connection.close();
  }

  /** Records that `copy` comes from the same version as `session`. */
  trackCopy(session: S, copy: S): void {
    const version = this.#versions.get(session);
    if (version !== undefined) this.#track(copy, version);
  }

  #track(session: S, version: Version): void {
    for (const part of [session, session.cookie]) {
      if (typeof part === 'object' && part !== null) this.#versions.set(part, version);
    }
  }

  /** Returns undefined for a new session, even if it has the data or the cookie of a session with another ID. */
  #versionOf(id: string, session: S): Version | undefined {
    const version = this.#versions.get(session) ?? this.#versions.get(session.cookie);
    return version?.key === this.#keys.keyOf(id) ? version : undefined;
  }

  #requireIndex(method: string): UserIndex<S> {
    if (this.#index !== null) return this.#index;
    const example = 'new KeyvalSessionStore(kv, { userOf: (session) => session.userId })';
    throw usage(`${method} requires the store's userOf option, as in ${example}`);
  }

  /**
   * Starts `work` in the order of the calls for one session. The client orders single requests itself, so only work
   * that may take several steps makes later calls wait.
   */
  #inOrder<T>(id: string, hasSteps: boolean, work: (kv: TextView) => Promise<T>): Promise<T> {
    const name = toName(id);
    if (this.#sweeps.isActive) this.#sweeps.beforeUse(name);
    const previous = this.#pending.get(name);
    const start = async (): Promise<T> => work(await this.#connection.open());
    const result = previous === undefined ? start() : previous.then(start);
    if (hasSteps || previous !== undefined) {
      const onSettled = (): unknown => this.#pending.get(name) === settled && this.#pending.delete(name);
      const settled: Promise<unknown> = result.then(onSettled, onSettled);
      this.#pending.set(name, settled);
    }
    return result;
  }

  async #read(kv: TextView, id: string): Promise<Stored<S>> {
    const key = this.#keys.keyOf(id);
    const entry = await kv.getEntry(key);
    const session = entry && parseSession<S>(decodeValue(entry.value).value, entry.ttlMs);
    const ttlMs = entry?.ttlMs ?? Number.POSITIVE_INFINITY;
    return { ...this.#toVersion(key, entry?.revision ?? 0n, session), session, ttlMs };
  }

  #toVersion(key: string, revision: bigint, session: S | null): Version {
    const user = session && (this.#index?.userOf(session) ?? null);
    return { key, revision, user, cookie: session && cookieSettingsOf(session), generation: generationOf(session) };
  }

  /** Reads the key and applies the change that `decide` returns, until no other write intervenes. */
  async #update(kv: TextView, id: string, decide: (stored: Stored<S>) => Change | null): Promise<Version | null> {
    for (let attempt = 1; ; attempt += 1) {
      const stored = await this.#read(kv, id);
      const change = decide(stored);
      if (change === null) return null;
      const writing = this.#write(kv, id, change, stored);
      const written = await (attempt < ATTEMPTS_MAX ? writing.catch(ignoreConflict) : writing);
      if (written !== null) return written;
    }
  }

  /**
   * Changes a session and its index entries.
   * @throws KeyvalError KV_CONFLICT if `expected` is given and is no longer the key's version.
   */
  async #write(kv: TextView, id: string, change: Change, expected: Version | null): Promise<Version> {
    const { ttlMs, user, cookie, generation } = change;
    const [key, value] = this.#keys.encode(id, change.json);
    const condition = expected === null ? {} : { ifRevision: expected.revision };
    const entry = ttlMs > 0 ? this.#entryOf(user, id) : null;
    const previousEntry = this.#entryOf(expected?.user ?? null, id);
    const operations: AtomicOperation<string>[] = [];
    if (entry !== null) operations.push({ put: entry, value: '', ttlMs });
    if (previousEntry !== null && previousEntry !== entry) operations.push({ delete: previousEntry });
    let revision = 0n;
    if (expected !== null && operations.length > 0 && Buffer.byteLength(value) <= INLINE_VALUE_BYTES_MAX) {
      operations.push(
        { check: key, revision: expected.revision },
        ttlMs > 0 ? { put: key, value, ttlMs } : { delete: key },
      );
      ({ revision } = await kv.atomic(operations));
    } else if (ttlMs > 0) {
      // A session that is too large for a transaction is written after its entry, so that the index never lacks it. The
      // entry is then renewed, so that it does not expire first. The entry of a previous user is left to expire.
      if (entry !== null) await kv.put(entry, '', { ttlMs });
      revision = await kv.put(key, value, { ttlMs, ...condition });
      if (entry !== null) await kv.expire(entry, ttlMs);
    } else await kv.delete(key, condition);
    return { key, revision, user, cookie, generation };
  }

  /** Sets the TTL of a session and its index entry. Returns false if the session has changed, or an entry is missing. */
  async #renew(kv: TextView, id: string, loaded: Version, ttlMs: number): Promise<boolean> {
    const entry = this.#entryOf(loaded.user, id);
    const renewals = await Promise.all([
      kv.expire(loaded.key, ttlMs, { ifRevision: loaded.revision }).catch(ignoreConflict),
      entry === null || kv.expire(entry, ttlMs),
    ]);
    return renewals.every(Boolean);
  }

  #entryOf(user: string | null, id: string): string | null {
    return user === null ? null : (this.#index?.entriesOf(user).keyOf(id) ?? null);
  }

  #changeTo(session: S, ttlMs: number, generation: string | null): Change {
    const json = serializeSession(withGeneration(session, generation));
    // `userOf` must see the same data when a session is saved as when it is loaded.
    const user = this.#index?.userOf(JSON.parse(json)) ?? null;
    return { json, ttlMs, user, cookie: cookieSettingsOf(session), generation };
  }

  /** An invalid date, which an endless `maxAge` produces, is stored as null and therefore counts as no expiry. */
  #ttlOf(session: S): number {
    const ttlMs = new Date(session.cookie?.expires || Number.NaN).getTime() - Date.now();
    return limitTtl(Number.isNaN(ttlMs) ? this.#defaultTtlMs : ttlMs);
  }
}

/** Returns true if the key held a session of this generation. */
function hasGeneration(id: string, version: Version, generation: string): boolean {
  return version.cookie !== null && Object.is(version.generation ?? id, generation);
}

/** Returns true if saving a loaded session would undo its deletion or regeneration, or the logout of its user. */
function wouldRestore(id: string, change: Change, loaded: Version, stored: Stored<AnySession>): boolean {
  return (
    !hasGeneration(id, stored, loaded.generation ?? id) ||
    (change.user !== null && change.user === loaded.user && change.user !== stored.user)
  );
}

function deleteIfOf(user: string): (stored: Stored<AnySession>) => Change | null {
  return (stored) => (stored.user === user ? DELETION : null);
}

function ignoreConflict(error: KeyvalError): null {
  if (error.code !== 'KV_CONFLICT') throw error;
  return null;
}

/** A stored expiry that is this close to the key's, and within a tenth of the TTL, differs only by latency. */
const LATENCY_MS_MAX = 1000;

/** @throws KeyvalError KV_USAGE if JSON cannot represent the session. */
export function serializeSession(session: object): string {
  try {
    return JSON.stringify(session);
  } catch (cause) {
    throw new KeyvalError('KV_USAGE', `JSON cannot represent the session: ${(cause as Error).message}`, { cause });
  }
}

/**
 * Returns the session with the expiry that its key's TTL implies, because `touch` renews only the TTL. Returns null for
 * an expired session, and for a value that is not a session: an error would lock the browser out until its cookie expires.
 */
function parseSession<S extends AnySession>(json: unknown, ttlMs: number | null): S | null {
  let session: S | null;
  try {
    session = JSON.parse(json as string);
  } catch {
    return null;
  }
  if (typeof session?.cookie !== 'object' || session.cookie === null) return null;
  if (!session.cookie.expires) return session;
  const storedTtlMs = new Date(session.cookie.expires).getTime() - Date.now();
  if (ttlMs !== null && Math.abs(ttlMs - storedTtlMs) > Math.min(LATENCY_MS_MAX, ttlMs / 10))
    Object.assign(session.cookie, { expires: new Date(Date.now() + ttlMs).toISOString() });
  return (ttlMs ?? storedTtlMs) <= 0 ? null : session;
}

/** Returns a text that changes with every property of a session's cookie, except for the dates of its expiry. */
function cookieSettingsOf(session: AnySession): string {
  return JSON.stringify(session.cookie ?? null, (name, value) => {
    if (name === 'originalExpires') return undefined;
    return name === 'expires' ? Boolean(value) : value;
  });
}
