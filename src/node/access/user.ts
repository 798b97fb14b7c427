/** An authenticated user and its rights by key prefix. Anything not granted is denied, and no right implies another. */

import { hashBytes } from '../../base/bytes.ts';
import { hasHistoryPrefix, ownerNameAt } from '../../base/history-keys.ts';
import { HISTORY_PREFIX } from '../../base/protected-keys.ts';
import { RELAY_PREFIX } from '../../base/redis-databases.ts';
import { finish, StepCounter } from '../../base/steps.ts';
import { displayKey, failText, splitFailText } from '../../protocol/deadlock-cycle.ts';
import { type Grants, Permissions, type Right, WILDCARD_ADVICE } from './permissions.ts';

export { type Grants, RIGHTS, type Right } from './permissions.ts';

/** The empty prefix, which matches every key. A right for this prefix applies to the entire cluster. */
export const ALL_KEYS: Uint8Array = new Uint8Array(0);

const NO_PERMISSIONS = new Permissions();
const encoder = new TextEncoder();
const HIDDEN = { key: '(hidden)', name: 'somebody', session: '0'.repeat(32) } as const;

export class User {
  readonly name: string;
  /** Identifies the user in the shares of limits (base/shares.ts). It is positive, and the same on every node. */
  readonly id: number;
  /**
   * False once the user has been removed or its password or certificate name has changed. An invalid user has no
   * rights.
   */
  isValid = true;
  /** The user's current rights, which are replaced when the users file is reloaded. */
  permissions: Permissions;

  constructor(name: string, grants?: Grants) {
    this.name = name;
    const bytes = encoder.encode(name);
    this.id = hashBytes(bytes, 0, bytes.length) >>> 2 || 1;
    this.permissions = grants === undefined ? NO_PERMISSIONS : finish(Permissions.build(grants, new StepCounter()));
  }

  /** Returns whether the user has `right` for a key. The result also applies to all keys that start with that key. */
  may(right: Right, keyOrPrefix: Uint8Array, start = 0, end: number = keyOrPrefix.length): boolean {
    if (this.permissions.allows(right, keyOrPrefix, start, end)) return true;
    const nameStart = ownerNameAt(keyOrPrefix, start, end);
    return nameStart > start && this.permissions.allows(right, keyOrPrefix, nameStart, end);
  }

  /** Returns whether the user may list the records with a prefix, because it may read the keys that they belong to. */
  mayListRecords(prefix: Uint8Array, start: number, end: number): boolean {
    return hasHistoryPrefix(prefix, start, end) && this.may('read', prefix, start + HISTORY_PREFIX.length, end);
  }

  mayAnywhere(right: Right): boolean {
    return this.permissions.allowsAnywhere(right);
  }

  /** Returns whether the user may see the holders and waiters of the locks with this key or prefix. */
  maySeeLocks(keyOrPrefix: Uint8Array): boolean {
    return this.may('lock', keyOrPrefix) || this.may('admin', keyOrPrefix);
  }

  revoke(): void {
    this.isValid = false;
    this.permissions = NO_PERMISSIONS;
  }
}

/** Returns the KV_FORBIDDEN message for a user that lacks `right` for a key, a channel or a prefix. */
export function forbiddenText(user: User, right: Right, name: Uint8Array, noun?: 'channel'): string {
  const label = noun === undefined ? '' : `the ${noun} `;
  const what = name.length === 0 ? `all ${noun ?? 'key'}s (the prefix "")` : `${label}'${displayKey(name)}'`;
  const hint = user.permissions.hasWildcardFor(right, name) ? `; ${WILDCARD_ADVICE}` : '';
  return `user '${user.name}' lacks the permission '${right}' for ${what}; permissions are granted in the nodes' --users file${hint}`;
}

/** Returns the KV_FORBIDDEN message for a channel or prefix that `Permissions.allowsRelayed` has rejected. */
export function forbiddenRelayText(user: User, right: Right, name: Uint8Array): string {
  const missing = forbiddenText(user, right, name.subarray(RELAY_PREFIX.length), 'channel');
  return `'${RELAY_PREFIX}' carries the channels of Redis clients, and ${missing}`;
}

/**
 * Returns the text of a KV_DEADLOCK error without the keys and waiters of the locks that `user` has no permission to
 * see.
 */
export function deadlockTextFor(user: User, text: string): string {
  const { cycle } = splitFailText(text);
  if (cycle === undefined) return text;
  return failText(cycle.map((step) => (user.maySeeLocks(encoder.encode(step.key)) ? step : { ...step, ...HIDDEN })));
}
