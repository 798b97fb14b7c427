/** Text and JSON formatting helpers that the `keyval locks` actions share. */

import { counted } from '../../base/counted.ts';
import type { LockHolder, LockInfo, LockList, LockWaiter, PastLoss } from '../../client/admin/lock-admin.ts';
import type { Key } from '../../client/input/key-buffer.ts';
import { lockFields, missingNodes, lossDocument as plainLossDocument } from '../../documents/lock-json.ts';
import { orDash, timestampText } from '../cluster/text.ts';
import { keyField } from '../shared/key.ts';
import { type Document, oneLine } from '../shared/output.ts';
import { durationText } from '../shared/table.ts';

const SECOND_MS = 1000;
const encoder = new TextEncoder();

/** Formats a duration, such as `350ms`, `4s` or `3m 4s`. */
export function timeText(ms: number): string {
  return ms < SECOND_MS ? `${Math.round(ms)}ms` : durationText(ms);
}

/** Formats a lock's key on one line, without quotes. Appends `…` if the node sent only the start of the key. */
export function keyText({ key, keyBytes = 0 }: { readonly key: Key; readonly keyBytes?: number }): string {
  const bytes = typeof key === 'string' ? encoder.encode(key) : key;
  return bytes.length < keyBytes ? `${oneLine(bytes)}…` : oneLine(bytes);
}

/**
 * Escapes control characters in client-supplied text, such as a session name or lock label. Returns `-` for empty text.
 */
export function shownText(text: string): string {
  return orDash(oneLine(encoder.encode(text)));
}

/** Formats the mode of a holder or waiter. For a semaphore, formats its permits and its limit instead. */
export function modeText(request: LockHolder | LockWaiter, lock: Pick<LockInfo, 'limit'>): string {
  const { mode, permits, limit = lock.limit } = request;
  return permits === undefined ? mode : `${permits} of ${counted(limit ?? permits, 'permit')}`;
}

export function flowText(flow: number): string {
  return flow === 0 ? '-' : `${flow}`;
}

/** Formats the remaining lease time of a holder. If the holder was lost, formats the remaining lock-delay instead. */
export function leaseText({ leaseLeftMs, abandonedForMs }: LockHolder): string {
  if (abandonedForMs !== null) return `lost; free in ${timeText(abandonedForMs)}`;
  return leaseLeftMs === null ? '-' : timeText(leaseLeftMs);
}

export function holderName({ name, abandonedForMs }: Pick<LockHolder, 'name' | 'abandonedForMs'>): string {
  return abandonedForMs === null ? shownText(name) : '(nobody)';
}

export function lockDocument(lock: LockInfo): Document {
  const { permitsHeld: _, ...fields } = lockFields(lock);
  return { ...reusableKeyField(lock.key), ...fields };
}

/**
 * Returns the JSON field for a key, as `keyval scan` does. A key with control characters also gets `keyBase64`, because
 * it cannot be passed back reliably as a command-line argument.
 */
function reusableKeyField(key: Key): Document {
  if (typeof key !== 'string' || !/\p{Cc}/u.test(key)) return keyField(key);
  return { ...keyField(key), keyBase64: Buffer.from(key).toString('base64') };
}

/** Converts the record of a lost lock to JSON. The `lostAt` timestamp is computed from the local time `nowMs`. */
export function lossDocument(loss: PastLoss, nowMs: number): Document {
  return { ...plainLossDocument(loss), lostAt: timestampText(nowMs - loss.lostMs) };
}

/** Formats the record of a lost lock as one line: when it was lost, by which holder, and why. */
export function lossText(loss: PastLoss, nowMs: number): string {
  const { lostMs, name, mode, token, label, heldMs } = loss;
  const what = `${mode}, token ${token}${label === '' ? '' : `, ${shownText(label)}`}, held ${timeText(heldMs)}`;
  const who =
    loss.cause === 'delay-ended' ? `the holder was already lost (${what})` : `${shownText(name)} lost it (${what})`;
  return `${timeText(lostMs)} ago, ${timestampText(nowMs - loss.lostMs)}: ${who}: ${reasonOf(loss)}`;
}

function reasonOf({ cause, by, delayMs }: PastLoss): string {
  const actor = by === '' ? 'an operator' : shownText(by);
  switch (cause) {
    case 'expired':
      return `its session lease expired${delayMs > 0 ? `; the key stayed locked for ${timeText(delayMs)}` : ''}`;
    case 'closed':
      return 'its session was closed while it held the lock';
    case 'given-back':
      return 'the client gave the lock up, because the lease expired on the client, or its program hung, exited or exceeded maxHoldMs';
    case 'broken':
      return `broken by ${actor}`;
    case 'delay-ended':
      return `the lock-delay was ended by ${actor}`;
    default:
      return cause;
  }
}

/**
 * Returns one line for each node that did not reply to a lock listing, plus a line that states whether the listing is
 * still complete. Returns an empty array if every node replied.
 */
export function missingLines({ silentPartitions, errors }: LockList): string[] {
  if (silentPartitions === 0 && errors.length === 0) return [];
  const verdict =
    silentPartitions === 0
      ? 'the list is still complete, because every partition replied'
      : `the list is incomplete: ${counted(silentPartitions, 'partition')} had no reachable primary`;
  return [...errorLines({ errors }), verdict];
}

export function errorLines({ errors }: Pick<LockList, 'errors'>): string[] {
  return errors.map(({ endpoint, error }) => `${endpoint} does not reply: ${error.code}: ${error.message}`);
}

export function missingDocument(list: LockList): Document {
  return { matching: list.matching, truncated: list.truncated, ...missingNodes(list) };
}
