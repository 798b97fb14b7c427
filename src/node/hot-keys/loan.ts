/**
 * Tracks one key of which the primary has handed out cached copies. A `Loan` records which nodes and clients hold a
 * copy, and writes COPY frames with the key's current value.
 */
import { GotFlag } from '../../protocol/client-codec.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { COPY } from '../../protocol/opcode.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';

/**
 * Returned instead of a key table slot if the key cannot be cached, because its value is too large for one frame (P3)
 * or it is due to expire (R23).
 */
export const UNFIT = -2;
/** Returned instead of a key table slot if the key's latest write has not reached the durable store yet (S11). */
export const UNSETTLED = -3;
/** The maximum number of members that one reply lists as holders of a copy (P5). */
const NAMED_MAX = 8;
/** No copy is sent on a connection that has more than this many unsent bytes. */
const QUEUED_BYTES_MAX: number = 256 * 1024;

export function isBackedUp(to: ReplyTarget): boolean {
  return to.closed || to.frames.queuedBytes > QUEUED_BYTES_MAX;
}

export class Loan {
  readonly key: Uint8Array;
  readonly primary: PartitionPrimary;
  /** The connections that receive updates of the key, each with the time at which its subscription expires. */
  readonly holders: Map<ReplyTarget, number> = new Map();
  /** Slots of the other members that hold a copy. */
  nodes: readonly number[] = [];
  /** True while the key is queued for sending its new value to the holders of copies. */
  isChanged = false;
  #stampEpoch = 0;
  #stampOperation = 0;
  #nextNamed = 0;

  constructor(key: Uint8Array, primary: PartitionPrimary) {
    this.key = key;
    this.primary = primary;
    this.stamp();
  }

  /**
   * Records the last applied log entry as the point since which the key has not changed. Call it whenever an entry may
   * have changed the key.
   */
  stamp(): void {
    this.#stampEpoch = this.primary.state.appliedEpoch;
    this.#stampOperation = this.primary.state.appliedOperation;
  }

  /**
   * Returns the key's slot in the key table, −1 if the key does not exist, or UNFIT or UNSETTLED if it cannot be cached
   * now.
   */
  find(): number {
    const { key, primary } = this;
    const { keys } = primary.state;
    const slot = keys.access(key, 0, key.length);
    if (primary.replica.gate?.isKeyUnsettled(slot, key, 0, key.length)) return UNSETTLED;
    if (slot < 0) return slot;
    const isDue = keys.deadlineMs(slot) !== 0 && keys.deadlineMs(slot) <= primary.logTimeMs();
    return isDue || keys.valueLength(slot) > INLINE_VALUE_BYTES_MAX ? UNFIT : slot;
  }

  /**
   * Replies to a cached read with a COPY frame. The reply also lists, in rotation, the members that can serve further
   * reads: the holders of a copy and `self`.
   */
  reply(frames: FrameWriter, messageId: number, slot: number, lentMs: number, self: number): void {
    const { nodes } = this;
    const count = nodes.length === 0 ? 0 : Math.min(NAMED_MAX, nodes.length + 1);
    this.#begin(frames, messageId, slot, lentMs);
    frames.u8(count);
    frames.u16(0);
    for (let named = 0; named < count; named += 1) {
      this.#nextNamed = (this.#nextNamed + 1) % (nodes.length + 1);
      frames.u16(this.#nextNamed === nodes.length ? self : (nodes[this.#nextNamed] as number));
    }
    this.#end(frames, slot);
  }

  /** Writes a COPY frame that includes the key. If the key cannot be cached, the frame has a lifetime of 0. */
  send(frames: FrameWriter, messageId: number, slot: number, lentMs: number): void {
    this.#begin(frames, messageId, slot, slot <= UNFIT ? 0 : lentMs);
    frames.u8(0);
    frames.u16(this.key.length);
    frames.bytes(this.key, 0, this.key.length);
    this.#end(frames, slot);
  }

  #begin(frames: FrameWriter, messageId: number, slot: number, lentMs: number): void {
    const { keys } = this.primary.state;
    const deadlineMs = slot < 0 ? 0 : keys.deadlineMs(slot);
    frames.begin(COPY, messageId);
    frames.u8(slot < 0 ? 0 : GotFlag.value);
    frames.u32(slot < 0 ? 0 : keys.epoch(slot));
    frames.u32(slot < 0 ? 0 : keys.operation(slot));
    frames.u48(deadlineMs === 0 ? 0 : deadlineMs - this.primary.logTimeMs());
    frames.u32(0);
    frames.u32(this.#stampEpoch);
    frames.u32(this.#stampOperation);
    frames.u32(lentMs);
  }

  #end(frames: FrameWriter, slot: number): void {
    const { keys } = this.primary.state;
    if (slot >= 0) {
      const at = keys.valueOffset(slot);
      frames.bytes(keys.valueChunk(slot), at, at + keys.valueLength(slot));
    }
    frames.end();
  }
}
