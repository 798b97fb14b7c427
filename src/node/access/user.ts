/** A user that has logged in, and its rights by key prefix. What is not granted is denied; no right includes another. */
import { finish, StepCounter } from '../../base/steps.ts';
import { shown } from '../../protocol/deadlock-cycle.ts';
import { type Grants, Permissions, type Right } from './permissions.ts';

export { type Grants, RIGHTS, type Right } from './permissions.ts';

/** The prefix of every key. A right for it is one for the whole cluster. */
export const ALL_KEYS: Uint8Array = new Uint8Array(0);

const NO_PERMISSIONS = new Permissions();
const decoder = new TextDecoder();

export class User {
  readonly name: string;
  /** False once the user was removed, or its password or certificate name was changed: it may do nothing then. */
  isValid = true;
  /** Replaced when the users file is reloaded. */
  permissions: Permissions;

  constructor(name: string, grants?: Grants) {
    this.name = name;
    this.permissions = grants === undefined ? NO_PERMISSIONS : finish(Permissions.build(grants, new StepCounter()));
  }

  /** Whether the right holds for a key, and so for all keys that begin with it. */
  may(right: Right, keyOrPrefix: Uint8Array, start = 0, end: number = keyOrPrefix.length): boolean {
    return this.permissions.allows(right, keyOrPrefix, start, end);
  }

  mayAnywhere(right: Right): boolean {
    return this.permissions.allowsAnywhere(right);
  }

  /** Whether it may know who holds these locks and who waits for them. */
  maySeeLocks(keyOrPrefix: Uint8Array): boolean {
    return this.may('lock', keyOrPrefix) || this.may('admin', keyOrPrefix);
  }

  revoke(): void {
    this.isValid = false;
    this.permissions = NO_PERMISSIONS;
  }
}

/** The text of KV_FORBIDDEN. */
export function forbiddenText({ name }: User, right: Right, keyOrPrefix: Uint8Array): string {
  const what = keyOrPrefix.length === 0 ? 'all keys (the prefix "")' : `'${shown(decoder.decode(keyOrPrefix))}'`;
  return `user '${name}' lacks the right '${right}' for ${what}; rights are granted in the nodes' --users file`;
}
