/**
 * The receipts of a rate limiter, and the keys of its reservations (C27). A receipt only names a key, which holds the
 * reserved cost. Clients and gateways of different releases accept each other's receipts, so neither form may change.
 *
 *   receipt        nonce (24 hex digits) | CRC16 of the nonce and the limiter's key (4 hex digits) | escaped ID (base64url)
 *   its key        NAME/KIND/ID%rNONCE…/.keep
 *   round's key    NAME/KIND/ID%w…/.keep
 */
import { crc16, inverseCrc16 } from '../../base/hash-slot.ts';
import { describeValue } from '../../base/option-table.ts';
import { KEEP_SUFFIX } from '../../base/protected-keys.ts';
import { usage } from '../../errors.ts';

export const NONCE_BYTES = 12;
const RECEIPT = /^([0-9a-f]{24})[0-9a-f]{4}([\w-]*)$/;

/** Returns the receipt of a reservation in the counter or bucket `key`. */
export function formatReceipt(key: string, nonce: string): string {
  const stem = key.slice(0, -KEEP_SUFFIX.length);
  const id = Buffer.from(stem.slice(stem.lastIndexOf('/') + 1)).toString('base64url');
  return (
    nonce +
    crcOf(Buffer.from(nonce + key))
      .toString(16)
      .padStart(4, '0') +
    id
  );
}

/**
 * Returns the key of the counter or bucket that a receipt belongs to. `prefix` is that of the limiter's keys.
 * @throws KeyvalError KV_USAGE unless a limiter with this prefix could have returned the receipt.
 */
export function parseReceipt(prefix: string, receipt: string): { readonly key: string; readonly nonce: string } {
  const [, nonce, id = ''] = (typeof receipt === 'string' && RECEIPT.exec(receipt)) || [];
  const key = prefix + Buffer.from(id, 'base64url').toString() + KEEP_SUFFIX;
  if (nonce !== undefined && formatReceipt(key, nonce) === receipt) return { key, nonce };
  const expected = 'the unchanged receipt of an allowed reservation in a limiter with this name and algorithm';
  throw usage(`rateLimiter.settle: receipt must be ${expected}, got ${describeValue(receipt)}`);
}

export function receiptKey(key: string, nonce: string): string {
  return siblingKey(key, `%r${nonce}`);
}

export function roundKey(key: string): string {
  return siblingKey(key, '%w');
}

/**
 * Returns the key with a label after its ID, which no escaped ID contains. The label ends with a number and two
 * characters, which give the result the key's CRC and hash slot. With a hash tag instead, namespaces would not recognize
 * the key as a recipe's state. About one number in 17 leads to two word characters.
 */
function siblingKey(key: string, label: string): string {
  const stem = key.slice(0, -KEEP_SUFFIX.length);
  // These two bytes have the stem's CRC, so they can stand for it.
  const pair = inverseCrc16(crcOf(Buffer.from(stem)));
  for (let number = 0; ; number += 1) {
    const last = pair ^ crcOf(Buffer.from(textOf(pair) + label + number, 'latin1'));
    if (/^\w\w$/.test(textOf(last))) return stem + label + number + textOf(last) + KEEP_SUFFIX;
  }
}

function textOf(pair: number): string {
  return String.fromCharCode(pair >>> 8, pair & 0xff);
}

function crcOf(bytes: Uint8Array): number {
  return crc16(bytes, 0, bytes.length);
}
