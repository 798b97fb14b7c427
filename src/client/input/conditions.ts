/** Adds a compare-and-set condition on the key's revision to a write request. */

import { highU32, lowU32 } from '../../base/bytes.ts';
import { describeValue } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import { WriteFlag } from '../../protocol/write.ts';
import type { Operation } from '../requests/operation.ts';

/**
 * Makes the write conditional on the key having `revision`. The revision 0n requires that the key does not exist.
 * @throws KeyvalError KV_USAGE if `revision` is not an unsigned 64-bit bigint.
 */
export function requireRevision(operation: Operation, revision: bigint): void {
  if (typeof revision !== 'bigint' || BigInt.asUintN(64, revision) !== revision) {
    throw new KeyvalError('KV_USAGE', `revision must be an unsigned 64-bit bigint, got ${describeValue(revision)}`);
  }
  operation.flags |= WriteFlag.ifRevision;
  operation.epoch = highU32(revision);
  operation.operation = lowU32(revision);
}
