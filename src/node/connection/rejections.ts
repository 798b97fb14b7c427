/**
 * Checks that reject a request before it has any effect, for example because it is malformed, has an empty key, exceeds
 * a limit, has passed its deadline or arrives while the node is stopping.
 */

import { readU32 } from '../../base/bytes.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { blockingHolds } from '../../cluster/upgrade.ts';
import type { Code } from '../../errors.ts';
import { ATOMIC_LIMITS, isBulk } from '../../protocol/atomic-codec.ts';
import { displayKey } from '../../protocol/deadlock-cycle.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import { LOCK_DELAY_MS_MAX } from '../../protocol/limits.ts';
import { opcodeName } from '../../protocol/opcode.ts';
import { requestedDelay, WRITE_KEY } from '../../protocol/write.ts';
import { type ReplyTarget, replyFail } from './reply.ts';

/** Returned by a check that has rejected the request and already sent the error reply. */
export const REJECTED = -1;

/** The error code and message with which a request is rejected. */
export type Rejection = readonly [code: Code, text: string];

export const STOPPING: Rejection = ['KV_STOPPING', 'this node is stopping'];
const LATE: Rejection = ['KV_DEADLINE', 'the deadline passed before the request was started'];

export function malformedText(what: string): string {
  return `malformed ${what} request`;
}

export function malformed(to: ReplyTarget, messageId: number, what: string): typeof REJECTED {
  replyFail(to, messageId, 'KV_BAD_REQUEST', malformedText(what));
  return REJECTED;
}

export function emptyKey(to: ReplyTarget, messageId: number): typeof REJECTED {
  replyFail(to, messageId, 'KV_BAD_KEY', 'the key is empty; a key has 1 to 65,535 bytes');
  return REJECTED;
}

/**
 * Rejects a lock request (LCKK) and returns true if its lock-delay exceeds the maximum (L13). The request is
 * `bytes[start, end)`, and its key ends at `keyEnd`.
 */
export function rejectIfDelayTooLong(
  to: ReplyTarget,
  messageId: number,
  bytes: Uint8Array,
  start: number,
  keyEnd: number,
  end: number,
): boolean {
  const delayMs = requestedDelay(bytes, start, keyEnd, end);
  if (delayMs <= LOCK_DELAY_MS_MAX) return false;
  const key = displayKey(bytes.subarray(start + WRITE_KEY, keyEnd));
  const text = `the lock-delay for '${key}' must be from 0 to ${LOCK_DELAY_MS_MAX} ms, got ${delayMs} ms`;
  replyFail(to, messageId, 'KV_BAD_REQUEST', text);
  return true;
}

export function unknownOpcode(to: ReplyTarget, messageId: number, opcode: number): void {
  replyFail(to, messageId, 'KV_UNKNOWN_OPCODE', `this node does not know ${opcodeName(opcode)}`);
}

/** Rejects a transaction and returns true if its operations in `bytes[start, end)` are too large for its sender. */
export function rejectIfTooManySteps(
  to: ReplyTarget & { readonly decoder: FrameDecoder },
  messageId: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): boolean {
  if (to.decoder.acceptsLongFrames || !isBulk(bytes, start, end)) return false;
  const limits = `${ATOMIC_LIMITS.operations} reads and checks, as many writes and ${ATOMIC_LIMITS.bytes} bytes`;
  replyFail(to, messageId, 'KV_BAD_REQUEST', `a transaction may have at most ${limits}; split it`);
  return true;
}

/** Rejects a request and returns true if the cluster version is below the `version` that `feature` requires. */
export function rejectIfOlder(
  clusterMap: ClusterMap | null,
  to: ReplyTarget,
  messageId: number,
  feature: string,
  version: number,
): boolean {
  if (clusterMap === null || clusterMap.settings.clusterVersion >= version) return false;
  const text = `${feature} requires cluster version ${version}; upgrade all nodes first (keyval cluster status lists their versions)`;
  replyFail(to, messageId, 'KV_VERSION', text + blockingHolds(clusterMap, version));
  return true;
}

/**
 * Returns the error for a request that must not start because the node is stopping or the deadline has passed,
 * otherwise null. The request body at `start` begins with the remaining time.
 */
export function lateness(stopping: boolean, bytes: Uint8Array, start: number): Rejection | null {
  if (stopping) return STOPPING;
  return readU32(bytes, start) === 0 ? LATE : null;
}

/** Rejects a request and returns true if the node is stopping or the request's deadline has passed. */
export function rejectIfLate(
  stopping: boolean,
  to: ReplyTarget,
  messageId: number,
  bytes: Uint8Array,
  start: number,
): boolean {
  const rejection = lateness(stopping, bytes, start);
  if (rejection !== null) replyFail(to, messageId, rejection[0], rejection[1]);
  return rejection !== null;
}

/** The command that restarts the lost partitions of a cluster without a store (R9). */
export const RESTART_LOST_COMMAND = 'keyval cluster settings on-loss=empty';

/**
 * Returns an error message that explains why a partition has no primary and what to do about it (R9). `whyNotLoaded` is
 * the reason why the partition has not been loaded from the durable store, if the cluster has one.
 */
export function noPrimaryText(clusterMap: ClusterMap | null, partition: number, whyNotLoaded?: string): string {
  if (clusterMap === null) return 'the cluster has not been bootstrapped yet, or this node has not joined it yet';
  if (whyNotLoaded !== undefined) return `partition ${partition} has no primary: ${whyNotLoaded}`;
  const lost = clusterMap.partitions[partition]?.lost ?? null;
  if (lost === null)
    return `partition ${partition} has no primary because the nodes that hold its in-sync replicas are unavailable`;
  // Restarting the partition empty would delete its keys from the store.
  if (clusterMap.store !== undefined)
    return `partition ${partition} is lost from memory and has not been loaded from the store yet`;
  const keepers = lost.keepers.length === 0 ? '' : ` (${lost.keepers.join(', ')})`;
  return `partition ${partition} is lost because all of its in-sync replicas are gone${keepers}; to restart it without its keys, run: ${RESTART_LOST_COMMAND}`;
}
