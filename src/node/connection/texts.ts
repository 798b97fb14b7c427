/** Error messages that several kinds of replies share. */
import type { Code } from '../../errors.ts';
import { type FullCause, fullText } from '../../protocol/error-texts.ts';

export const NO_COMMANDER_TEXT =
  'this node has had no contact with a commander (Raft leader) for 25 s, so it has stopped serving';
export const BUSY_TEXT = 'the lock is held in a conflicting mode; `keyval locks show KEY` lists its holders';
export const CONVERSION_DEADLOCK_TEXT =
  'two holders are waiting to convert the same lock and block each other; one of them must release the lock';
export const FORGOTTEN_TEXT =
  'the client has already acknowledged the reply to this request, so the reply is no longer stored';
export const NO_SESSION_TEXT = 'the session is not attached to the partition, or has expired';
export const NOT_HELD_TEXT = 'this session does not hold the lock with this token';
export const FENCED_TEXT =
  'the lock that guards the write is not held with that fencing token, or is held in a read-only mode; nothing was written';
export const NOT_INTEGER_TEXT = 'the stored value is not a 64-bit decimal integer, or the sum would overflow';

/** Returns the error message for a write that was rejected with `code` before it was appended to the log. */
export function rejectionText(code: Code): string {
  if (code === 'KV_OUT_OF_MEMORY')
    return 'a replica of the partition has reached --max-memory; delete keys or raise the limit, or set eviction=lru if the keys are a cache';
  return 'this session or partition has too many requests in flight; retry later';
}

/** Returns the error message for a write that was rejected with `code` for lack of memory while eviction is on. */
export function evictionText(code: Code, cause: FullCause): string {
  if (code === 'KV_OVERLOADED') return 'a replica is evicting keys to free memory for the write; retry later';
  if (cause !== 'memory') return `too few keys have a TTL and can be evicted, so a replica ${fullText(cause)}`;
  return 'the write does not fit into the --max-memory of a replica, and not enough evictable keys are left to make room; only keys with a TTL are evicted, so delete other keys or raise the limit';
}

/** Returns the error message for a write without memory. `reserve` names the reserve that had no room for it either. */
export function memoryText(code: Code, isEvicting: boolean, reserve: string | null, cause: FullCause): string {
  const withoutEviction = cause === 'memory' ? rejectionText(code) : `a replica of the partition ${fullText(cause)}`;
  const text = isEvicting ? evictionText(code, cause) : withoutEviction;
  if (reserve === null) return text;
  return `${text}; the memory reserve for ${reserve}, or this user's share of it, is used up too, so having fewer ${reserve} also helps`;
}

/** Returns the error message for a partition that cannot accept another session. */
export function sessionsText(partition: number, sessions: number): string {
  return `partition ${partition} has ${sessions} sessions and cannot accept another one right now`;
}

export const NOT_HOLDER_TEXT =
  'the key is ephemeral, so only the holder of its lock can change it, with registration.update or lock.put; to remove it, break the lock';
export const IS_EPHEMERAL_TEXT =
  'the key is ephemeral and cannot become persistent or get a TTL; pass ephemeral: true to lock.put or to a put in kv.atomic, or delete it first';
