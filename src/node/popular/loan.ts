/** One key that its primary has lent: who holds copies of it, and the COPY that shows it as it is now. */
import { GotFlag } from '../../protocol/client-codec.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { COPY } from '../../protocol/opcode.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';

/** In place of a slot of the key table, where −1 is a key that is absent: too large for a frame (P3), or due (R23). */
export const UNFIT = -2;
/** The same: it is not in the store yet (S11). */
export const UNSETTLED = -3;
/** P5: members that one answer names. */
const NAMED_MAX = 8;
/** No copy is sent over a connection that has more than this unsent. */
const QUEUED_BYTES_MAX: number = 256 * 1024;

export function isBackedUp(to: ReplyTarget): boolean {
  return to.closed || to.frames.queuedBytes > QUEUED_BYTES_MAX;
}

export class Loan {
  readonly key: Uint8Array;
  readonly primary: PartitionPrimary;
  /** Who is sent new values, and until when. */
  readonly holders: Map<ReplyTarget, number> = new Map();
  /** Slots of the other members that hold a copy. */
  nodes: readonly number[] = [];
  /** It waits for its new value to be sent. */
  isChanged = false;
  #stampEpoch = 0;
  #stampOperation = 0;
  #nextNamed = 0;

  constructor(key: Uint8Array, primary: PartitionPrimary) {
    this.key = key;
    this.primary = primary;
    this.stamp();
  }

  /** The entry that was applied last may have changed the key. */
  stamp(): void {
    this.#stampEpoch = this.primary.state.appliedEpoch;
    this.#stampOperation = this.primary.state.appliedOperation;
  }

  /** The slot of the key, −1, UNFIT or UNSETTLED. */
  find(): number {
    const { key, primary } = this;
    const { keys } = primary.state;
    const slot = keys.find(key, 0, key.length);
    if (primary.kept.gate?.isKeyUnsettled(slot, key, 0, key.length)) return UNSETTLED;
    if (slot < 0) return slot;
    const isDue = keys.deadlineMs(slot) !== 0 && keys.deadlineMs(slot) <= primary.logTimeMs();
    return isDue || keys.valueLength(slot) > INLINE_VALUE_BYTES_MAX ? UNFIT : slot;
  }

  /** Answers a GETK, and names by turns the members that answer the next ones: the holders and `self`. */
  answer(frames: FrameWriter, messageId: number, slot: number, lentMs: number, self: number): void {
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

  /** A COPY that names its key. What cannot be lent is lent for no time. */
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
