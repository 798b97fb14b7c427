/**
 * Remembers the writes that a primary has rejected to pace them (H7), until their clients repeat them. A release or a
 * message may already be in flight behind such a write, so only the primary can keep it from overtaking (R29).
 */
import { readI32 } from '../../base/bytes.ts';
import { hashSlot } from '../../base/hash-slot.ts';
import { operationsIn } from '../../protocol/atomic-codec.ts';
import { WriteKind } from '../../protocol/operations.ts';
import * as write from '../../protocol/write.ts';
import type { NodeContext } from '../context.ts';

/** How long a rejected write is remembered. A client that has not repeated it by then has given it up. */
const FORGET_MS = 3000;

export class PacedWrites {
  /** The hash slot and the last attempt of each write, by the slot of its session and its sequence number. */
  readonly bySession: Map<number, Map<number, { readonly slot: number; readonly atMs: number }>> = new Map();
  readonly #context: NodeContext;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Records that the client must repeat the write at `bytes[start]`. */
  add(kind: number, attachment: number, bytes: Uint8Array, start: number): void {
    if (kind === WriteKind.putRows) return; // Bulk loads are not ordered.
    if (kind === WriteKind.release && !write.hasFlag(bytes, start, write.WriteFlag.store)) return;
    const writes = this.bySession.get(attachment) ?? new Map();
    this.bySession.set(attachment, writes);
    const sequence = readI32(bytes, start + write.WRITE_SEQUENCE);
    writes.set(sequence, { slot: this.#slotOf(bytes, start), atMs: this.#context.nowMs });
  }

  /** Returns whether the request in `bytes[start, end)` must wait for an earlier write of its session. */
  blocks(kind: number, attachment: number, bytes: Uint8Array, start: number, end: number): boolean {
    const writes = this.bySession.get(attachment);
    if (writes === undefined || !followsWrites(kind, bytes, start, end)) return false;
    const ownSlot = this.#slotOf(bytes, start);
    const ownSequence = readI32(bytes, start + write.WRITE_SEQUENCE);
    const lowestUnanswered = readI32(bytes, start + write.WRITE_LOWEST_UNANSWERED);
    for (const [sequence, { slot }] of writes) {
      if (((sequence - lowestUnanswered) | 0) < 0) writes.delete(sequence);
      else if (slot === ownSlot && ((sequence - ownSequence) | 0) < 0) return true;
    }
    return false;
  }

  forgetAbandoned(): void {
    for (const [attachment, writes] of this.bySession) {
      for (const [sequence, { atMs }] of writes) if (this.#context.nowMs - atMs > FORGET_MS) writes.delete(sequence);
      if (writes.size === 0) this.bySession.delete(attachment);
    }
  }

  #slotOf(bytes: Uint8Array, start: number): number {
    if (this.#context.partitionCount === 1) return 0;
    return hashSlot(bytes, start + write.WRITE_KEY, write.keyEndOf(bytes, start));
  }
}

/** Returns true for a message or a release. The release of a lost lock must overtake the writes that it fences. */
function followsWrites(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
  if (kind === WriteKind.release) return !write.hasFlag(bytes, start, write.WriteFlag.givenBack);
  if (kind !== WriteKind.atomic) return false;
  for (const step = operationsIn(bytes, write.keyEndOf(bytes, start), end); step.next();)
    if (step.isChannel) return true;
  return false;
}
