/** Classifies request errors: whether the request can be retried, and whether it may have taken effect (R24). */
import { type Code, KeyvalError } from '../../errors.ts';
import * as op from '../../protocol/opcode.ts';
import { VINE_COMMAND, VineCommand } from '../../protocol/vine-codec.ts';
import type { Operation } from './operation.ts';

/** Creates the KV_AMBIGUOUS error for a request that may or may not have taken effect. */
export function ambiguous(operation: Operation, why: string): KeyvalError {
  const text = `the request may or may not have taken effect: ${why}`;
  return new KeyvalError('KV_AMBIGUOUS', text, { cause: operation.lastError });
}

/** Returns true if a request that fails with `code` is retried until its deadline. */
export function retried(code: Code): boolean {
  return (
    code === 'KV_NO_QUORUM' ||
    code === 'KV_OVERLOADED' ||
    code === 'KV_STOPPING' ||
    code === 'KV_UNREACHABLE' ||
    code === 'KV_MOVED'
  );
}

/** The requests that maintain sessions, connections and watches. They have their own ways to outlast an outage. */
const BACKGROUND_OPCODES: ReadonlySet<number> = new Set([
  op.ULKK,
  op.CNCL,
  op.WANT,
  op.KEEP,
  op.CLOS,
  op.PING,
  op.POLL,
  op.VINE,
]);

/** Returns true if the client's `failFast` option applies to the request. A lock's downgrade must always arrive. */
export function mayFailFast({ opcode, timeoutMs }: Operation): boolean {
  return !BACKGROUND_OPCODES.has(opcode) && !(opcode === op.LCKK && timeoutMs === 0);
}

/**
 * Returns true if `code` reports the committed outcome of a write. Such an error is definite even if an earlier attempt
 * got no reply.
 */
export function isFinalOutcome(code: Code): boolean {
  switch (code) {
    case 'KV_NOT_INTEGER':
    case 'KV_LOCK_BUSY':
    case 'KV_DEADLOCK':
    case 'KV_NOT_HELD':
    case 'KV_CONFLICT':
    case 'KV_FENCED':
      return true;
    default:
      return false;
  }
}

/**
 * Returns true if `error` claims that a write did nothing although it only describes the latest attempt, and an earlier
 * one got no reply. Lock requests are exempt, because the client cancels a failed one until the primary has logged the
 * cancellation (L5).
 */
export function leavesWriteInDoubt({ opcode, row, unknown }: Operation, { code, outcome }: KeyvalError): boolean {
  return unknown && outcome === 'not-done' && !isFinalOutcome(code) && row.mutates && opcode !== op.LCKK;
}

/** Returns true if an in-flight request can be resent transparently on a new connection to the same node. */
export function survivesNewConnection({ row, link, body, sink, source }: Operation): boolean {
  switch (row.resend) {
    case 'always':
      return true;
    case 'if-routed':
      return link === null && sink === null && source === null;
    case 'if-gossip-read':
      return body?.[VINE_COMMAND] !== VineCommand.set;
    case 'never':
      return false;
  }
}
