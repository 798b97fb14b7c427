/**
 * Writes the reply for a granted lock, including the value of the lock's key if the request asked for it (L8).
 *
 * The value is read at the time of the grant, or later while the lock is still held, so it is never stale. If the key
 * is due to expire (R23) or the value does not fit in one frame, the reply omits the value and the client reads it
 * separately.
 *
 * The read needs no read lease, because the grant is a committed entry.
 */

import { GotFlag } from '../../protocol/client-codec.ts';
import { INLINE_VALUE_BYTES_MAX, KEY_BYTES_MAX } from '../../protocol/limits.ts';
import { LKDK } from '../../protocol/opcode.ts';
import { hasFlag, LOCK_TAKES_PERMITS, lockFlagsOf, WRITE_KEY, WriteFlag } from '../../protocol/write.ts';
import { requestStart } from '../../replication/entry-layout.ts';
import type { ReplicationLog } from '../../replication/replication-log.ts';
import { type ReplyTarget, replyLocked, replyLockedApart, replyLockedWith } from '../connection/reply.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';

/**
 * If more than this many bytes are queued for a client, grant replies omit values and the client reads them separately.
 * The limit matters because the end of one session can grant thousands of locks.
 */
const UNSENT_BYTES_MAX: number = 1024 * 1024;
/** A scratch buffer for the key of the lock that is being granted. */
const KEY: Uint8Array = new Uint8Array(KEY_BYTES_MAX);

/** Returns whether the lock request in the log entry at `position` asks for the value of its key. */
export function fetchesAt(log: ReplicationLog, position: number): boolean {
  return hasFlag(log.data(position), requestStart(log, position), WriteFlag.wantsValue);
}

export class GrantReplies {
  readonly #partition: PartitionPrimary;

  constructor(partition: PartitionPrimary) {
    this.#partition = partition;
  }

  /** Replies to the last applied entry, a lock request that was granted immediately. */
  replyToEntry(to: ReplyTarget, messageId: number): void {
    const { state } = this.#partition;
    const { data, request, keyEnd } = state.entry;
    if (lockFlagsOf(data, keyEnd, state.entry.end) === LOCK_TAKES_PERMITS) return this.#permitsAt(to, messageId);
    if (!state.entry.hasFlag(WriteFlag.wantsValue)) return replyLocked(to, messageId, state.epoch, state.operation);
    this.#granted(to, messageId, state.epoch, state.operation, data, request + WRITE_KEY, keyEnd);
  }

  /** Sends the grant reply for `request`, including the key's value if `fetches` is true. */
  reply(request: number, to: ReplyTarget, messageId: number, fetches: boolean): void {
    const { requests } = this.#partition.state.locks;
    if (requests.permits(request) > 0) return this.#withSlots(request, to, messageId);
    if (fetches) return this.#withValue(request, to, messageId);
    replyLocked(to, messageId, requests.tokenEpoch(request), requests.tokenOperation(request));
  }

  /** Replies to the last applied entry, a request for permits. A duplicate's permits may have been released already. */
  #permitsAt(to: ReplyTarget, messageId: number): void {
    const { locks, attachments, entry, epoch, operation } = this.#partition.state;
    const held = locks.heldFor(attachments.find(entry.attachEpoch, entry.attachOperation), entry.sequence);
    if (held < 0) replyLocked(to, messageId, epoch, operation);
    else this.reply(held, to, messageId, false);
  }

  #withSlots(request: number, to: ReplyTarget, messageId: number): void {
    if (to.closed) return;
    const { requests, permits } = this.#partition.state.locks;
    const { frames } = to;
    frames.begin(LKDK, messageId);
    frames.u32(requests.tokenEpoch(request));
    frames.u32(requests.tokenOperation(request));
    frames.u8(GotFlag.slots);
    for (let left = requests.permits(request), slot = -1; left > 0; left -= 1) {
      slot = permits.nextSlot(request, slot + 1);
      frames.u16(slot);
    }
    frames.end();
  }

  #withValue(request: number, to: ReplyTarget, messageId: number): void {
    const { locks } = this.#partition.state;
    const { requests } = locks;
    const slot = requests.lock(request);
    const length = locks.keyLength(slot);
    locks.copyKey(slot, KEY, 0);
    this.#granted(to, messageId, requests.tokenEpoch(request), requests.tokenOperation(request), KEY, 0, length);
  }

  /**
   * Writes the grant reply for the key `bytes[start, end)` with the fencing token (`epoch`, `operation`). The reply
   * includes the key's value if possible.
   */
  #granted(
    to: ReplyTarget,
    messageId: number,
    epoch: number,
    operation: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): void {
    const { keys } = this.#partition.state;
    const slot = keys.access(bytes, start, end);
    const deadlineMs = slot < 0 ? 0 : keys.deadlineMs(slot);
    const ttlMs = deadlineMs === 0 ? 0 : deadlineMs - this.#partition.logTimeMs();
    const isFull = to.frames.queuedBytes > UNSENT_BYTES_MAX;
    const isLarge = slot >= 0 && keys.valueLength(slot) > (isFull ? 0 : INLINE_VALUE_BYTES_MAX);
    const { gate } = this.#partition.replica;
    // In write-through mode, unpersisted values are not returned (S11).
    const isUnsettled = gate?.isKeyUnsettled(slot, bytes, start, end) === true;
    const isDue = deadlineMs > 0 && ttlMs <= 0;
    if (isUnsettled || isLarge || isDue)
      replyLockedApart(to, messageId, epoch, operation, isUnsettled || (isDue && gate !== null));
    else replyLockedWith(to, messageId, epoch, operation, keys, slot, ttlMs);
  }
}
