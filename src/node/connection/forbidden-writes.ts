/**
 * Remembers the writes that a connection's user was not permitted to make, so that a write pipelined behind one of them
 * can take its position (R29). The client would otherwise repeat that write, after a release or close that it has sent.
 */
import { readI32 } from '../../base/bytes.ts';
import { hashSlot } from '../../base/hash-slot.ts';
import * as write from '../../protocol/write.ts';

/** If a write is forgotten, its successor is only repeated. */
const REMEMBERED_MAX = 256;

interface ForbiddenWrite {
  /** With the attachment, the hash slot identifies the partition in which the sequence number counts. */
  readonly slot: number;
  readonly attachEpoch: number;
  readonly attachOperation: number;
  readonly predecessor: number | null;
}

/** The methods take a write at `bytes[start]` that may have the flag `follows` and whose key is complete. */
export class ForbiddenWrites {
  readonly #bySequence: Map<number, ForbiddenWrite> = new Map();

  add(bytes: Uint8Array, start: number): void {
    this.bypass(bytes, start);
    if (this.#bySequence.size === REMEMBERED_MAX)
      this.#bySequence.delete(this.#bySequence.keys().next().value as number);
    this.#bySequence.set(readI32(bytes, start + write.WRITE_SEQUENCE), {
      slot: slotOf(bytes, start),
      attachEpoch: readI32(bytes, start + write.WRITE_ATTACH_EPOCH),
      attachOperation: readI32(bytes, start + write.WRITE_ATTACH_OPERATION),
      predecessor: write.hasFlag(bytes, start, write.WriteFlag.follows) ? write.takePredecessor(bytes, start) : null,
    });
  }

  /** Forgets an earlier attempt of a write, because the permissions may have changed since then. */
  forget(bytes: Uint8Array, start: number): void {
    const sequence = readI32(bytes, start + write.WRITE_SEQUENCE);
    if (this.#find(sequence, bytes, start) !== null) this.#bySequence.delete(sequence);
  }

  /** Makes a write whose predecessor was forbidden follow the predecessor of that write instead, if it has one. */
  bypass(bytes: Uint8Array, start: number): void {
    this.forget(bytes, start);
    if (!write.hasFlag(bytes, start, write.WriteFlag.follows)) return;
    const forbidden = this.#find(write.predecessorIn(bytes, start), bytes, start);
    if (forbidden === null) return;
    write.takePredecessor(bytes, start);
    const { predecessor } = forbidden;
    if (predecessor === null || ((predecessor - readI32(bytes, start + write.WRITE_LOWEST_UNANSWERED)) | 0) < 0) return;
    bytes[start + write.WRITE_FLAGS] = (bytes[start + write.WRITE_FLAGS] as number) | write.WriteFlag.follows;
    write.setPredecessor(bytes, start, predecessor);
  }

  /** Returns the forbidden write with this sequence number in the attachment of the write at `bytes[start]`. */
  #find(sequence: number, bytes: Uint8Array, start: number): ForbiddenWrite | null {
    const found = this.#bySequence.get(sequence);
    const isSame =
      found !== undefined &&
      found.attachEpoch === readI32(bytes, start + write.WRITE_ATTACH_EPOCH) &&
      found.attachOperation === readI32(bytes, start + write.WRITE_ATTACH_OPERATION) &&
      found.slot === slotOf(bytes, start);
    return isSame ? found : null;
  }
}

function slotOf(bytes: Uint8Array, start: number): number {
  return hashSlot(bytes, start + write.WRITE_KEY, write.keyEndOf(bytes, start));
}
