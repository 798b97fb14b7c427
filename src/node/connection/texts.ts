/** Error messages that several kinds of replies share. */
import type { Code } from '../../errors.ts';

export const NO_COMMANDER_TEXT = 'this node has heard no commander for 25 s; others may have gone on without it';
export const BUSY_TEXT = 'the lock is held in a conflicting mode; `keyval locks show KEY` lists its holders';
export const CONVERSION_DEADLOCK_TEXT =
  'another holder waits to convert the same lock: each waits for the other to let go; release one of the two';
export const FORGOTTEN_TEXT = 'the answer to this request was already received once and is no longer kept';
export const NO_SESSION_TEXT = 'the session is not attached to the partition, or has run out';
export const NOT_HELD_TEXT = 'this session does not hold the lock with this token';
export const FENCED_TEXT =
  'the lock that guards the write is not held under that token, or in a mode that only reads; nothing was written';
export const NOT_INTEGER_TEXT = 'the value, or the sum, is not a 64-bit decimal integer';

/** Returns the error message for a write that was rejected with `code` before it was appended to the log. */
export function refusalText(code: Code): string {
  if (code === 'KV_OUT_OF_MEMORY') return 'a replica of the partition has reached --max-memory';
  return 'too many requests of this session, or of this partition, are under way';
}

/** Returns the error message for a partition that cannot accept another session. */
export function sessionsText(partition: number, sessions: number): string {
  return `partition ${partition} has ${sessions} sessions, and no room for one more now`;
}
