/**
 * Makes a write conditional on a revision, or with the `fence` option on holding a lock. The partition checks the
 * fencing token when it applies the write, so a previous holder cannot modify data, however long it was paused.
 */
import { highU32, lowU32 } from '../../base/bytes.ts';
import { describeValue, bytes as keyKind } from '../../base/option-table.ts';
import { bytesToText } from '../../base/raw-text.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import { FENCE_TAIL_BYTES, GROUP_FENCE_FLAGS, WriteFlag } from '../../protocol/write.ts';
import type { Operation } from '../requests/operation.ts';
import type { Key } from './key-buffer.ts';
import { formatKey } from './key-in-errors.ts';

const INVALID_GROUP_TEXT = "fence.locks must be a list of { key, token } that starts with the fence's own lock";

/**
 * Identifies the lock that guards a write. A `Lock` or `LockGroup` can be used as a `Fence`. The lock's key and the
 * written key must be in the same partition, so use both through a namespace with a `{tag}`.
 */
export interface Fence {
  /** The key of the lock. */
  readonly key: Key;
  /** The fencing token with which the lock was granted. */
  readonly token: bigint;
  /** The locks of a group, all of which must be held. `key` and `token` are then those of the first. */
  readonly locks?: readonly Fence[];
}

/** @internal Returns the fence with its full keys. The keys of a namespace's locks are relative. */
export function fullFenceOf(fence: Fence): Fence {
  if (fence.locks === undefined) return (fence as { readonly unscoped?: Fence }).unscoped ?? fence;
  const locks = fence.locks.map(fullFenceOf);
  const first = locks[0] as Fence;
  // In a request, the token 0 marks a group.
  return locks.length === 1 ? first : { key: first.key, token: 0n, locks };
}

/** @internal Returns the `fullKey` of a handle whose lock has the absolute key `key`. */
export function fullKeyOf(key: Key): string {
  return typeof key === 'string' ? key : bytesToText(key);
}

/** @internal Returns a fence for the lock whose `key` is `name`, which may be relative to a namespace. */
export function fenceNamed(
  name: string,
  { key, token }: Fence,
): Fence & { readonly key: string; readonly fullKey: string } {
  return { key: name, fullKey: fullKeyOf(key), token, ...(name !== key && { unscoped: { key, token } }) };
}

/** @internal */
export function locksOf(fence: Fence): readonly Fence[] {
  return fence.locks ?? [fence];
}

/**
 * Makes the write conditional on the lock of `fence` still being held with its token. Does nothing if `fence` is
 * undefined.
 * @throws KeyvalError KV_USAGE if `fence` is invalid, or KV_TOO_LARGE if it is a group that does not fit into a
 *   request.
 */
export function applyFence(operation: Operation, fence: Fence | undefined): void {
  if (fence === undefined) return;
  const fault = fenceProblem(fence);
  if (fault !== null) throw usage(fault);
  operation.fence = fullFenceOf(fence);
  const { locks } = operation.fence;
  operation.flags |= locks === undefined ? WriteFlag.fenced : GROUP_FENCE_FLAGS;
  const bytes = locks?.reduce((sum, { key }) => sum + Buffer.byteLength(key) + FENCE_TAIL_BYTES, 0) ?? 0;
  if (bytes <= KEY_BYTES_MAX) return;
  const text = `the keys and tokens of the group in fence have ${bytes} bytes, but the limit is ${KEY_BYTES_MAX}; use fewer locks or shorter keys`;
  throw new KeyvalError('KV_TOO_LARGE', text);
}

/** Returns an error message if `fence` is invalid, or null if it is valid. */
export function fenceProblem(fence: Fence): string | null {
  if (fence === null) return 'fence is null; check the result of tryLock, which returns null if the lock is busy';
  if (typeof fence !== 'object') return `fence must be a lock or { key, token }, got ${describeValue(fence)}`;
  if ('then' in fence) return 'fence is a promise: await the lock first';
  if (Array.isArray(fence))
    return 'fence must be a lock or a group, got a list of locks; pass the result of lock(keys)';
  const { token, locks } = fence;
  if (typeof token === 'string')
    return `fence.token must be a bigint, got the string '${token}'; convert it with BigInt(token)`;
  if (typeof token !== 'bigint' || BigInt.asUintN(64, token) !== token || token === 0n)
    return `fence.token must be a positive 64-bit bigint, got ${describeValue(token)}`;
  if (locks === undefined) return null;
  if (!Array.isArray(locks) || locks[0]?.token !== token) return INVALID_GROUP_TEXT;
  for (const lock of locks) {
    const problem = keyKind.accepts(lock?.key) && lock.locks === undefined ? fenceProblem(lock) : INVALID_GROUP_TEXT;
    if (problem !== null) return problem;
  }
  return null;
}

/**
 * Creates the error for a fenced write whose lock is in a different partition than its key. No replica could check such
 * a fence.
 */
export function fencePartitionError(key: Key, fence: Fence): KeyvalError {
  const text =
    typeof key === 'string' && typeof fence.key === 'string'
      ? `the lock '${fence.key}' cannot guard '${key}', which is in another partition; use a tagged namespace like kv.namespace('{app}/'), or a key with the lock's tag, such as '${withLockTag(key, fence.key)}'`
      : 'the lock cannot guard a key in another partition; use one tagged namespace for both';
  return new KeyvalError('KV_FENCE_PARTITION', text);
}

/** Creates the warning for a fenced write whose key is in the partition of its lock only by chance. */
export function fenceByChanceWarning(key: Key, fence: Fence): KeyvalError {
  const example =
    typeof key === 'string' && typeof fence.key === 'string' ? `, such as '${withLockTag(key, fence.key)}'` : '';
  const text = `the lock ${formatKey(fence.key)} guards ${formatKey(key)} only because they happen to share a partition, and similar writes will fail; use a key with the lock's tag${example}`;
  return new KeyvalError('KV_FENCE_PARTITION', text);
}

/**
 * Returns `key` with the lock's hash tag, which places the key in the lock's partition. If both are in one directory,
 * the tag goes last, because the user's permissions may cover only that prefix.
 */
function withLockTag(key: string, lock: string): string {
  const tag = /^[^{]*\{([^}]+)\}/.exec(lock)?.[1] ?? lock;
  const untagged = key.replace(/^([^{]*)\{[^}]*\}/, '$1');
  const directory = /^[^/{]*\//.exec(lock)?.[0];
  // Only the first opening brace of a key can start its tag.
  const keepsPrefix = directory !== undefined && key.startsWith(directory) && !untagged.includes('{');
  return keepsPrefix ? `${untagged}{${tag}}` : `{${tag}}${untagged}`;
}

/**
 * Makes the write conditional on the key having `revision`. The revision 0n requires that the key does not exist.
 * @throws KeyvalError KV_USAGE if `revision` is not an unsigned 64-bit bigint.
 */
export function requireRevision(operation: Operation, revision: bigint): void {
  if (typeof revision !== 'bigint' || BigInt.asUintN(64, revision) !== revision) {
    throw usage(`revision must be an unsigned 64-bit bigint, got ${describeValue(revision)}`);
  }
  operation.flags |= WriteFlag.ifRevision;
  operation.epoch = highU32(revision);
  operation.operation = lowU32(revision);
}
