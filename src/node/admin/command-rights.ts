/**
 * Checks a user's permissions for administrative cluster requests (CLUS). A command that is not listed here requires
 * the `admin` right on all keys.
 */
import type { Policy } from '../../base/policies.ts';
import type { Purge } from '../../base/purges.ts';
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

/** Returns the purges that overlap the name `of`, or none unless the user may read all its keys. */
export function visiblePurges(user: User | null | undefined, purges: readonly Purge[], of: string): Purge[] {
  if (user && !user.may('read', Uint8Array.fromHex(of))) return [];
  return purges.flatMap(({ name, untilMs }) => (name.startsWith(of) || of.startsWith(name) ? { name, untilMs } : []));
}

/** Returns the shortest start of a purge's name under which the user may write every key, or null if there is none. */
export function writableScopeOf(user: User | null | undefined, name: string): string | null {
  const bytes = Uint8Array.fromHex(name);
  for (let end = 0; end <= bytes.length; end += 1)
    if (!user || user.may('write', bytes, 0, end)) return name.slice(0, 2 * end);
  return null;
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
    case 'purge': // The handler also checks the name.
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
