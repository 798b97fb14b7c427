/**
 * Splits a byte stream into frames, without doing I/O and without allocating per frame.
 *
 *   ┌────────────┬──────────────────┬────────────────┬────────┐
 *   │ length u32 │ opcode 4 letters │ message id u32 │ body … │
 *   └────────────┴──────────────────┴────────────────┴────────┘
 *
 * Numbers are big-endian, and the length counts all bytes that follow it. A frame that is contained in one chunk is
 * read in place. A frame that spans chunks is assembled in `#carry`, which grows only as data arrives, so a peer cannot
 * consume memory by merely announcing a large frame. The length is validated as soon as its four bytes have arrived,
 * or with the opcode if only a transaction may be that long.
 */
import { returnBuffer, takeBuffer } from './buffer-pool.ts';
import { FRAME_HEADER_BYTES, FRAME_LENGTH_MAX, FRAME_LENGTH_MIN, TRANSACTION_FRAME_LENGTH_MAX } from './limits.ts';
import { ATOM, MGET, MGTL } from './request-opcodes.ts';

export const DecodeStatus = { needMore: 0, frame: 1, badLength: 2 } as const;

const CARRY_BYTES_MIN = 1024;
/** The largest reassembly buffer that a decoder retains. A larger one returns to the pool after its frame. */
const CARRY_REUSED_BYTES_MAX = 256 * 1024;
/** Once this much of a frame has arrived, the buffer grows to its final size, which saves copying megabytes. */
const CARRY_DOUBLED_BYTES_MAX = 896 * 1024;
const LENGTH_BYTES = 4;
const OPCODE_END = 8;
const EMPTY: Uint8Array = new Uint8Array(0);

export class FrameDecoder {
  /** The largest frame length that is currently accepted. It is raised after a successful login. */
  lengthMax: number;
  /** True if a transaction may exceed `lengthMax`, up to TRANSACTION_FRAME_LENGTH_MAX. */
  acceptsLongFrames = false;

  // These fields describe the current frame. They are valid until the next call to `next` or `push`.
  opcode = 0;
  messageId = 0;
  /** The buffer that holds the current frame's body, at `buffer[bodyStart, bodyEnd)`. */
  buffer: Uint8Array = EMPTY;
  bodyStart = 0;
  bodyEnd = 0;
  /** The rejected frame length, after `next` has returned `DecodeStatus.badLength`. */
  badLength = 0;

  #chunk: Uint8Array = EMPTY;
  #at = 0;
  #carry: Uint8Array = EMPTY;
  #carried = 0; // The number of bytes of an incomplete frame in #carry.
  #ownsChunk = false; // True if #chunk is the decoder's private copy.

  constructor(lengthMax: number = FRAME_LENGTH_MAX) {
    this.lengthMax = lengthMax;
  }

  /** The number of buffered bytes that belong to an incomplete frame. */
  get heldBytes(): number {
    return this.#carried;
  }

  /** The number of bytes in the current chunk that `next` has not consumed yet. */
  get restBytes(): number {
    return this.#chunk.length - this.#at;
  }

  /** The total size of the decoder's own buffers, including unused capacity. */
  get memoryBytes(): number {
    return this.#carry.length + (this.#ownsChunk ? this.#chunk.length : 0);
  }

  /**
   * Supplies the next chunk of input. The caller must first consume the previous chunk with `next`, or save its
   * remainder with `retainRest`.
   */
  push(chunk: Uint8Array): void {
    if (this.#ownsChunk && this.#at < this.#chunk.length) return this.#append(chunk);
    this.#chunk = chunk;
    this.#at = 0;
    this.#ownsChunk = false;
  }

  #append(chunk: Uint8Array): void {
    const rest = this.#chunk.length - this.#at;
    const joined = new Uint8Array(rest + chunk.length);
    joined.set(this.#chunk.subarray(this.#at));
    joined.set(chunk, rest);
    this.#chunk = joined;
    this.#at = 0;
  }

  /**
   * Copies the unread part of the current chunk, so that the caller can reuse the chunk's memory and resume decoding
   * later.
   */
  retainRest(): void {
    if (this.acceptsLongFrames && this.#carried === 0 && this.#carry.length > this.lengthMax) {
      this.#replaceCarry(EMPTY);
      this.buffer = EMPTY;
    }
    if (this.#ownsChunk) return;
    this.#chunk = this.#chunk.slice(this.#at);
    this.#at = 0;
    this.#ownsChunk = true;
  }

  /**
   * Treats the current frame as a batch: `next` returns the frames inside its body and then continues after it. The
   * caller must have checked that the body consists of complete frames.
   */
  enter(): void {
    if (this.buffer === this.#chunk) {
      this.#at = this.bodyStart;
      return;
    }
    const body = this.buffer.subarray(this.bodyStart, this.bodyEnd);
    const joined = new Uint8Array(body.length + this.restBytes);
    joined.set(body);
    joined.set(this.#chunk.subarray(this.#at), body.length);
    this.#chunk = joined;
    this.#at = 0;
    this.#ownsChunk = true;
  }

  /**
   * Advances to the next complete frame and returns a `DecodeStatus`. After `badLength`, the rest of the stream cannot
   * be decoded.
   */
  next(): number {
    if (this.#carried > 0) return this.#nextCarried();
    const chunk = this.#chunk;
    const at = this.#at;
    const available = chunk.length - at;
    if (available < LENGTH_BYTES) return this.#bufferRemainder(chunk, at, available);
    const length = lengthAt(chunk, at);
    if (length < FRAME_LENGTH_MIN || (length > this.lengthMax && !this.#mayBeLong(chunk, at, available)))
      return this.#rejectLength(length);
    if (available < LENGTH_BYTES + length) return this.#bufferRemainder(chunk, at, available);
    this.#at = at + LENGTH_BYTES + length;
    this.#setFrame(chunk, at, length);
    return DecodeStatus.frame;
  }

  #setFrame(buffer: Uint8Array, at: number, length: number): void {
    this.buffer = buffer;
    this.opcode = wordAt(buffer, at + 4);
    this.messageId = wordAt(buffer, at + 8) >>> 0;
    this.bodyStart = at + FRAME_HEADER_BYTES;
    this.bodyEnd = at + LENGTH_BYTES + length;
  }

  /** Returns whether the `available` bytes at `bytes[at]` can be the start of an acceptable long frame. */
  #mayBeLong(bytes: Uint8Array, at: number, available: number): boolean {
    if (!this.acceptsLongFrames || lengthAt(bytes, at) > TRANSACTION_FRAME_LENGTH_MAX) return false;
    if (available < OPCODE_END) return true;
    const opcode = wordAt(bytes, at + LENGTH_BYTES);
    return opcode === ATOM || opcode === MGET || opcode === MGTL;
  }

  #rejectLength(length: number): number {
    this.badLength = length;
    return DecodeStatus.badLength;
  }

  /** Continues assembling an incomplete frame with bytes from the current chunk. */
  #nextCarried(): number {
    if (!this.#fill(LENGTH_BYTES)) return this.#releaseChunk();
    const length = lengthAt(this.#carry, 0);
    this.#fill(OPCODE_END);
    if (length < FRAME_LENGTH_MIN || (length > this.lengthMax && !this.#mayBeLong(this.#carry, 0, this.#carried)))
      return this.#rejectLength(length);
    if (!this.#fill(LENGTH_BYTES + length)) return this.#releaseChunk();
    this.#setFrame(this.#carry, 0, length);
    this.#carried = 0;
    return DecodeStatus.frame;
  }

  /**
   * Copies bytes from the current chunk until the reassembly buffer holds `wanted` bytes. Returns false if the chunk
   * ends first.
   */
  #fill(wanted: number): boolean {
    const missing = wanted - this.#carried;
    if (missing <= 0) return true;
    const taken = Math.min(missing, this.#chunk.length - this.#at);
    this.#carryMore(this.#chunk, this.#at, taken);
    this.#at += taken;
    return taken === missing;
  }

  #bufferRemainder(chunk: Uint8Array, at: number, available: number): number {
    if (this.#carry.length > CARRY_REUSED_BYTES_MAX) this.#replaceCarry(EMPTY);
    if (available > 0) this.#carryMore(chunk, at, available);
    return this.#releaseChunk();
  }

  /** Drops the references to consumed input, so that an idle connection does not retain it, and returns `needMore`. */
  #releaseChunk(): number {
    this.buffer = EMPTY;
    this.#chunk = EMPTY;
    this.#at = 0;
    this.#ownsChunk = false;
    return DecodeStatus.needMore;
  }

  #carryMore(chunk: Uint8Array, at: number, bytes: number): void {
    const wanted = this.#carried + bytes;
    if (wanted > this.#carry.length) {
      const isLong = this.#carried >= CARRY_DOUBLED_BYTES_MAX;
      const larger = takeBuffer(isLong ? LENGTH_BYTES + lengthAt(this.#carry, 0) : Math.max(CARRY_BYTES_MIN, wanted));
      larger.set(this.#carry.subarray(0, this.#carried));
      this.#replaceCarry(larger);
    }
    this.#carry.set(chunk.subarray(at, at + bytes), this.#carried);
    this.#carried = wanted;
  }

  #replaceCarry(carry: Uint8Array): void {
    if (this.#carry !== EMPTY) returnBuffer(this.#carry);
    this.#carry = carry;
  }
}

function wordAt(bytes: Uint8Array, at: number): number {
  return (
    ((bytes[at] as number) << 24) |
    ((bytes[at + 1] as number) << 16) |
    ((bytes[at + 2] as number) << 8) |
    (bytes[at + 3] as number)
  );
}

function lengthAt(bytes: Uint8Array, at: number): number {
  return wordAt(bytes, at) >>> 0;
}
