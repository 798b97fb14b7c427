/** Lists the keys that a request writes. */
import { AtomicKind } from '../../protocol/atomic-codec.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { changesKey } from '../../protocol/request-keys.ts';
import { WriteFlag } from '../../protocol/write.ts';
import { type Key, keyText } from '../input/key-buffer.ts';

/** The fields of an `Operation` that determine what it writes. */
export interface KeyRequest {
  readonly opcode: number;
  readonly row: OperationRow;
  readonly key: Key;
  readonly payload: Uint8Array | null;
  readonly flags: number;
}

export interface KeyWrite {
  readonly key: string;
  readonly isTtlOnly: boolean;
}

/** Returns the keys that a request may change, each as its `keyText`. */
export function writesOf({ row, key, payload, flags }: KeyRequest): KeyWrite[] {
  if (row.writesKey === 'never' || (row.writesKey !== 'always' && (flags & WriteFlag.store) === 0)) return [];
  const writes: KeyWrite[] = [];
  if (row.keys === null || payload === null) {
    // The sender rejects an invalid key, so this must not throw.
    const isKey = typeof key === 'string' || key instanceof Uint8Array;
    return isKey ? [{ key: Buffer.from(key).toString('latin1'), isTtlOnly: row.memory === 'deadline' }] : [];
  }
  for (const step = row.keys.keysIn(payload, 0, payload.length); step.next();) {
    const isTtlOnly = 'kind' in step && step.kind === AtomicKind.expire;
    if (changesKey(step)) writes.push({ key: keyText(payload.subarray(step.keyStart, step.keyEnd)), isTtlOnly });
  }
  return writes;
}
