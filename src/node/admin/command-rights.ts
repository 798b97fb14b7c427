/**
 * Checks a user's permissions for administrative cluster requests (CLUS). A command that is not listed here requires
 * the `admin` right on all keys.
 */
import { KeyvalError } from '../../errors.ts';
import type { ClusterRequest } from '../../protocol/cluster-facts.ts';
import type { LockRequest } from '../../protocol/lock-facts.ts';
import { ALL_KEYS, forbiddenText, type User } from '../access/user.ts';
import { keyBytesOf } from './lock-facts.ts';

/**
 * Returns the request if the user may execute it. A caller without a user account is unrestricted.
 * @throws KeyvalError KV_FORBIDDEN otherwise.
 */
export function authorize<R extends ClusterRequest | LockRequest>(user: User | null | undefined, request: R): R {
  const rejection = user ? rejectionOf(user, request) : null;
  if (rejection !== null) throw new KeyvalError('KV_FORBIDDEN', rejection);
  return request;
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
      return null;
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
