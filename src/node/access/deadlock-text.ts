/**
 * Redacts deadlock errors. A deadlock cycle may include locks that the user has no permission to see, so their keys and
 * waiters are hidden.
 */
import { failText, splitFailText } from '../../protocol/deadlock-cycle.ts';
import type { User } from './user.ts';

const HIDDEN = { key: '(hidden)', name: 'somebody', session: '0'.repeat(32) } as const;
const utf8 = new TextEncoder();

/** Returns the text of a KV_DEADLOCK error without the details of locks that `user` may not see. */
export function deadlockTextFor(user: User, text: string): string {
  const { cycle } = splitFailText(text);
  if (cycle === undefined) return text;
  return failText(cycle.map((step) => (user.maySeeLocks(utf8.encode(step.key)) ? step : { ...step, ...HIDDEN })));
}
