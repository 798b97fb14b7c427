/** The circle of a deadlock may pass through locks that a user has no right to see: their keys and waiters are left out. */
import { failText, splitFailText } from '../../protocol/deadlock-cycle.ts';
import type { User } from './user.ts';

const HIDDEN = { key: '(hidden)', name: 'somebody', session: '0'.repeat(32) } as const;
const utf8 = new TextEncoder();

/** The text of a KV_DEADLOCK as `user` may read it. */
export function deadlockTextFor(user: User, text: string): string {
  const { cycle } = splitFailText(text);
  if (cycle === undefined) return text;
  return failText(cycle.map((step) => (user.maySeeLocks(utf8.encode(step.key)) ? step : { ...step, ...HIDDEN })));
}
