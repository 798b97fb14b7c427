/** Serves the GETs of a burst from this node's memory if it is their primary, and otherwise with one request (X29). */
import { readU32 } from '../../base/bytes.ts';
import { encodeSteps, plainStep, type Step } from '../../client/transactions/operations.ts';
import {
  ATOMIC_VALUE_BYTES_MAX,
  AtomicKind,
  ENTRY_SIZE,
  ENTRY_VALUE,
  FAILED_REASON,
} from '../../protocol/atomic-codec.ts';
import { MGET } from '../../protocol/opcode.ts';
import type { Call } from '../commands/command.ts';
import { latin1Of, type Reply, ReplyError } from '../reply.ts';
import type { NativeKeys } from './native-keys.ts';
import { stringOf } from './stored-values.ts';

/**
 * Returns the replies of the leading calls, up to the first large value. It returns null if that is the first.
 * @throws KeyvalError if the request fails.
 */
export async function readBurst(keys: NativeKeys, calls: readonly Call[]): Promise<Reply[] | null> {
  const replies: Reply[] = [];
  for (const { args } of calls) {
    const reply = orError(keys.tryGet, args[1] as string, '');
    if (reply === undefined) break;
    replies.push(reply);
  }
  if (replies.length > 0) return replies;
  const steps = calls.map(({ args }) => plainStep(AtomicKind.getEntry, args[1] as string));
  const bytes = await keys.client.transactionParts().send(MGET, steps[0] as Step, encodeSteps(steps));
  for (let at = FAILED_REASON; at < bytes.length;) {
    const size = readU32(bytes, at + ENTRY_SIZE);
    if (size > ATOMIC_VALUE_BYTES_MAX) break;
    const exists = (readU32(bytes, at) | readU32(bytes, at + 4)) !== 0;
    at += ENTRY_VALUE + size;
    replies.push(
      exists ? orError(stringOf, (steps[replies.length] as Step).key, latin1Of(bytes, at - size, at)) : null,
    );
  }
  return replies.length > 0 ? replies : null;
}

/** The error for a key of another type is the reply of its call. */
function orError<T>(read: (key: string, stored: string) => T, key: string, stored: string): T | ReplyError {
  try {
    return read(key, stored);
  } catch (error) {
    if (error instanceof ReplyError) return error;
    throw error;
  }
}
