/** The options that the stores for express-session and @fastify/session share. */
import { OptionTable, text } from '../base/option-table.ts';
import { type ConnectionOptions, connectionKinds } from '../client/input/options.ts';
import { validateOptions } from '../client/input/request-options.ts';
import { type AnyClient, type ClusterUrl, Connection } from './connection.ts';
import { normalizePrefix } from './key-space.ts';
import { type AnySession, SessionRecords } from './session-records.ts';
import { UserIndex } from './user-index.ts';

/** The options of a store whose sessions have the type `S`. With a URL, it also accepts the options of `connect`. */
export interface SessionStoreOptions<S> extends ConnectionOptions {
  /** The start of the store's keys. A slash is appended if it is missing. The default is `session/`. */
  readonly prefix?: string;
  /** How long an unused session lasts if its cookie has no expiry, in milliseconds. The default is one day. */
  readonly ttlMs?: number;
  /**
   * Returns the ID of a session's user, or null or undefined if no user is logged in. It receives the session as parsed
   * JSON. With this option, the store indexes sessions by user, so that it can list and end the sessions of one user.
   */
  readonly userOf?: (session: S) => string | number | null | undefined;
}

const ADAPTER = 'KeyvalSessionStore';
const DEFAULT_TTL_MS = 86_400_000;
const table = new OptionTable<SessionStoreOptions<never>>(ADAPTER, {
  prefix: text,
  ttlMs: { words: 'a number above 0', accepts: (value) => typeof value === 'number' && value > 0 },
  userOf: { words: 'a function', accepts: (value) => typeof value === 'function' },
  ...connectionKinds,
});

/**
 * @internal Returns the records of a store.
 * @throws KeyvalError KV_USAGE if an argument is invalid.
 */
export function openRecords<S extends AnySession>(
  target: AnyClient | ClusterUrl,
  options: SessionStoreOptions<S>,
): SessionRecords<S> {
  validateOptions(table, options);
  const connection = new Connection(ADAPTER, target, options);
  const prefix = normalizePrefix(ADAPTER, options.prefix ?? 'session/');
  const index = options.userOf === undefined ? null : new UserIndex(prefix, options.userOf);
  return new SessionRecords(connection, prefix, options.ttlMs ?? DEFAULT_TTL_MS, index);
}
