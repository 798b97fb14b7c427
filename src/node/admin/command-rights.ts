/**
 * Checks a user's permissions for administrative cluster requests (CLUS). A command that is not listed here requires
 * the `admin` right on all keys.
 */
import type { Policy } from '../../base/policies.ts';
import { KeyvalError } from '../../errors.ts';
import type { ClusterRequest } from '../../protocol/cluster-facts.ts';
import type { LockRequest } from '../../protocol/lock-facts.ts';
import { ALL_KEYS, forbiddenText, type User } from '../access/user.ts';
import { keyBytesOf } from './lock-facts.ts';

/** The most grants of a user that are compared with the prefixes of the policies. */
const GRANTS_MAX = 1000;

/**
 * Returns the request if the user may execute it. A caller without a user account is unrestricted.
 * @throws KeyvalError KV_FORBIDDEN otherwise.
 */
export function authorize<R extends ClusterRequest | LockRequest>(user: User | null | undefined, request: R): R {
  const rejection = user ? rejectionOf(user, request) : null;
  if (rejection !== null) throw new KeyvalError('KV_FORBIDDEN', rejection);
  return request;
}

/** Returns the policies that apply to keys which the user may read. */
export function visiblePolicies<T extends Policy>(user: User | null | undefined, policies: readonly T[]): readonly T[] {
  if (!user || policies.length === 0) return policies;
  const granted = user.permissions.prefixes('read', GRANTS_MAX);
  return policies.filter(
    ({ prefix }) => user.may('read', Buffer.from(prefix)) || granted.some((own) => own.startsWith(prefix)),
  );
}

function rejectionOf(user: User, request: ClusterRequest | LockRequest): string | null {
  const checkView = (key: Uint8Array): string | null =>
    user.maySeeLocks(key) ? null : forbiddenText(user, 'lock', key);
  const checkAdmin = (key: Uint8Array): string | null =>
    user.may('admin', key) ? null : forbiddenText(user, 'admin', key);
  switch (request.command) {
    case 'status':
    case 'members':
    case 'partitions':
    case 'policies':
      return null;
    case 'erase':
      return user.mayAnywhere('write') ? null : `user '${user.name}' needs the permission 'write' for at least one key`;
    case 'locks':
      return checkView(keyBytesOf(request.prefix) ?? ALL_KEYS);
    case 'lock':
      return checkView(keyBytesOf(request.name) ?? ALL_KEYS);
    case 'break-lock':
      return checkAdmin(keyBytesOf(request.name) ?? ALL_KEYS);
    default:
      return checkAdmin(ALL_KEYS);
  }
}
