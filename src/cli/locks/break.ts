/** `keyval locks break` forcibly releases a lock that a client holds. */
import type { BrokenLock, LockInfo } from '../../client/admin/lock-admin.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { systemClock } from '../../io/process/clock.ts';
import type { Action } from '../shared/action-command.ts';
import { keyField, keyOf, quoted } from '../shared/key.ts';
import { type Document, printReport } from '../shared/output.ts';
import type { Values } from '../shared/values.ts';
import { holdersText } from './show.ts';
import { holderName, lockDocument, lossDocument, lossText } from './text.ts';

const WARNING = 'The holder may keep working until it is notified. Only its fenced writes are rejected immediately.';

export const breakAction: Action = {
  name: 'break',
  synopsis: 'break KEY [--token TOKEN] [--yes]',
  summary:
    'forcibly release a lock from all its holders, or only from the holder with TOKEN. Without --yes, only show who would lose it. The exit code is 3 if the lock is not held, and 6 if it is not held with that token',
  options: ['token', 'yes', 'base64-key'],
  takesOperand: true,
  check(values) {
    tokenOf(values);
  },
  async run({ client, values, format, operand }) {
    const key = keyOf(operand, values);
    const token = tokenOf(values);
    const admin = client.admin();
    if (values.flag('yes')) {
      const result = await admin.breakLock(key, token === undefined ? {} : { token });
      const nowMs = systemClock.unixMs();
      await printReport(format, brokenDocument(result, nowMs), brokenText(result, operand, nowMs));
      return;
    }
    const { lock } = await admin.lock(key);
    if (lock === null) throw new KeyvalError('KV_NOT_FOUND', `the lock on ${quoted(operand)} is not held`);
    const affected = token === undefined ? lock : filterByToken(lock, token);
    const trial = `${holdersText(affected)}\n\n${WARNING}\nNothing was changed. To break the lock, add --yes.`;
    await printReport(format, { ...keyField(key), lock: lockDocument(affected), broken: null }, trial);
  },
};

function filterByToken(lock: LockInfo, token: bigint): LockInfo {
  const holders = lock.holders.filter((holder) => holder.token === token);
  if (holders.length === 0) throw new KeyvalError('KV_NOT_HELD', `the lock is not held with token ${token}`);
  return { ...lock, holders, holderCount: holders.length };
}

function tokenOf(values: Values): bigint | undefined {
  const text = values.text('token');
  if (text === undefined) return undefined;
  if (/^\d{1,20}$/.test(text)) return BigInt(text);
  throw usage(`--token must be a fencing token as printed by \`keyval locks ls\`, got '${text}'`);
}

function brokenDocument({ key, broken, lock }: BrokenLock, nowMs: number): Document {
  return {
    ...keyField(key),
    broken: broken.map((loss) => lossDocument(loss, nowMs)),
    lock: lock === null ? null : lockDocument(lock),
  };
}

export function brokenText({ broken, lock }: BrokenLock, operand: string, nowMs: number): string {
  const what =
    broken.length === 0
      ? [`${quoted(operand)} was released before it could be broken`]
      : [...broken.map((loss) => lossText(loss, nowMs)), WARNING];
  return [...what, nextText(lock)].join('\n');
}

function nextText(lock: LockInfo | null): string {
  if (lock === null) return 'The lock is now free.';
  const { holders, holderCount } = lock;
  const names = holders.map((holder) => `${holderName(holder)} (${holder.mode}, token ${holder.token})`);
  const more = holderCount - holders.length;
  return `Held now by ${names.join(', ')}${more > 0 ? ` and ${more} more` : ''}.`;
}
