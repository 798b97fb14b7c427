/**
 * Names the keys that index sessions by user. An entry is the empty key `PREFIX.users/USER/{PREFIXID}/.keep`. Its hash
 * tag is the key of its session, so one transaction writes both, and it is not evicted before its session.
 */
import type { SessionData } from 'express-session';
import { describeValue } from '../base/option-table.ts';
import { tagOf } from '../client/transactions/shared-tag.ts';
import { KeyvalError } from '../errors.ts';
import { KEEP_SUFFIX } from '../protocol/limits.ts';
import { escapeName, KeySpace } from './key-space.ts';

export class UserIndex {
  readonly #prefix: string;
  readonly #userOf: (session: SessionData) => unknown;

  /** @throws KeyvalError KV_USAGE if the braces of `prefix` would separate an entry from its session. */
  constructor(prefix: string, userOf: (session: SessionData) => unknown) {
    this.#prefix = prefix;
    this.#userOf = userOf;
    if (tagOf(this.entriesOf('user').keyOf('id')) !== tagOf(`${prefix}id`)) {
      const text = `with userOf, braces in the prefix must enclose a hash tag, as in '{shop}/session/', got ${describeValue(prefix)}`;
      throw new KeyvalError('KV_USAGE', text);
    }
  }

  /** Returns the ID of a session's user as a string, or null if it has none. */
  userOf(session: SessionData): string | null {
    const user = this.#userOf(session) ?? null;
    return user === null ? null : toUserId(user, 'the result of userOf');
  }

  /** Returns the entries of one user. Their names are the IDs of the sessions. */
  entriesOf(user: string): KeySpace {
    return new KeySpace(`${this.#prefix}.users/${escapeName(user)}/{${this.#prefix}`, `}${KEEP_SUFFIX}`);
  }
}

/** @throws KeyvalError KV_USAGE unless `user` is a string or a number. */
export function toUserId(user: unknown, subject: string): string {
  if (typeof user === 'string' || typeof user === 'number') return String(user);
  throw new KeyvalError('KV_USAGE', `${subject} must be a user ID as a string or a number, got ${describeValue(user)}`);
}
