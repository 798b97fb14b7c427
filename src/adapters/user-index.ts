/**
 * Names the keys that index sessions by user. An entry is the empty key `PREFIX.users/USER/{PREFIXID}/.keep`. Its hash
 * tag is the key of its session, so one transaction writes both, and it is not evicted before its session.
 *
 * A session that is being regenerated has no entry until it is saved. `destroySessionsOf` therefore also writes a
 * *revocation*, the key `PREFIX.revoked/USER/.keep`, which that save checks afterwards.
 *
 * The tag is in the entry instead of the session's key, so that the session stays where released adapters read it.
 */
import { describeValue } from '../base/option-table.ts';
import type { TextView } from '../client/client.ts';
import { tagOf } from '../client/transactions/operations.ts';
import { type KeyvalError, usage } from '../errors.ts';
import { KEEP_SUFFIX } from '../protocol/limits.ts';
import { escapeName, KeySpace } from './key-space.ts';

/** A revocation must outlast the requests that were in flight when it was written. */
const REVOCATION_TTL_MS = 3_600_000;

type RevocationState = 'started' | 'done';

export class UserIndex<S> {
  readonly #prefix: string;
  readonly #revocations: KeySpace;
  readonly #userOf: (session: S) => unknown;

  /** @throws KeyvalError KV_USAGE if the braces of `prefix` would separate an entry from its session. */
  constructor(prefix: string, userOf: (session: S) => unknown) {
    this.#prefix = prefix;
    this.#revocations = new KeySpace(`${prefix}.revoked/`, KEEP_SUFFIX);
    this.#userOf = userOf;
    if (tagOf(this.entriesOf('user').keyOf('id')) !== tagOf(`${prefix}id`)) {
      const text = `with userOf, braces in the prefix must enclose a hash tag, as in '{shop}/session/', got ${describeValue(prefix)}`;
      throw usage(text);
    }
  }

  /** Returns the ID of a session's user as a string, or null if it has none. */
  userOf(session: S): string | null {
    const user = this.#userOf(session) ?? null;
    return user === null ? null : toUserId(user, 'the result of userOf');
  }

  /** Returns the entries of one user. Their names are the IDs of the sessions. */
  entriesOf(user: string): KeySpace {
    return new KeySpace(`${this.#prefix}.users/${escapeName(user)}/{${this.#prefix}`, `}${KEEP_SUFFIX}`);
  }

  /** Records that a user's sessions are being ended. A full node rejects that, but then it stores no session either. */
  async writeRevocation(kv: TextView, user: string, state: RevocationState, except: string | undefined): Promise<void> {
    const value = `${state} ${JSON.stringify(except ?? null)}`;
    await kv.put(this.#revocations.keyOf(user), value, { ttlMs: REVOCATION_TTL_MS }).catch((error: KeyvalError) => {
      if (error.code !== 'KV_OUT_OF_MEMORY') throw error;
    });
  }

  /** Returns a user's latest revocation, or null if there is none or if it spares the session `id`. */
  async readRevocation(kv: TextView, user: string, id: string): Promise<{ revision: bigint; isDone: boolean } | null> {
    const entry = await kv.getEntry(this.#revocations.keyOf(user));
    if (entry === null || entry.value.endsWith(` ${JSON.stringify(id)}`)) return null;
    return { revision: entry.revision, isDone: entry.value.startsWith('done ') };
  }
}

/** @throws KeyvalError KV_USAGE unless `user` is a string or a number. */
export function toUserId(user: unknown, subject: string): string {
  if (typeof user === 'string' || typeof user === 'number') return String(user);
  throw usage(`${subject} must be a user ID as a string or a number, got ${describeValue(user)}`);
}
