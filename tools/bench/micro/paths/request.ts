/**
 * Microbenchmarks for the work that a node does for every request: decoding it, hashing its key and writing the reply.
 */
import { readU32, writeU32 } from '../../../../src/base/bytes.ts';
import { hashSlot, SLOTS } from '../../../../src/base/hash-slot.ts';
import type { Channel } from '../../../../src/base/ports.ts';
import { Turn } from '../../../../src/base/turn.ts';
import { GOT_VALUE, GotFlag, READ_KEY } from '../../../../src/protocol/client-codec.ts';
import { DecodeStatus, FrameDecoder } from '../../../../src/protocol/frame-decoder.ts';
import { FRAME_HEADER_BYTES } from '../../../../src/protocol/limits.ts';
import { DONE, GETK, GOTK } from '../../../../src/protocol/opcode.ts';
import { WriterQueue } from '../../../../src/protocol/writer-queue.ts';
import { KEY_BYTES, keysOf, VALUE_BYTES, writeValue } from '../keyspace.ts';
import { check, type HotPath } from './path.ts';

const FRAMES = 1000;
const BODY_BYTES = READ_KEY + KEY_BYTES;
const FRAME_BYTES = FRAME_HEADER_BYTES + BODY_BYTES;
/** This is not a multiple of the frame size, so each chunk boundary splits a frame at a different offset. */
const PIECE_BYTES = 1001;

/** Decodes the smallest common request, a get with a 16-byte key, in complete frames and split across chunks. */
export function decoderPaths(): HotPath[] {
  const chunk = requests();
  return [
    { name: 'decode a frame', operations: FRAMES, run: decoding([chunk]) },
    { name: `decode a frame, cut every ${PIECE_BYTES} bytes`, operations: FRAMES, run: decoding(pieces(chunk)) },
  ];
}

function decoding(chunks: readonly Uint8Array[]): () => void {
  const decoder = new FrameDecoder();
  const expected = (FRAMES * (FRAMES - 1)) / 2 + FRAMES * BODY_BYTES;
  return () => {
    let sum = 0;
    for (const chunk of chunks) {
      decoder.push(chunk);
      while (decoder.next() === DecodeStatus.frame) {
        if (decoder.opcode === GETK) sum += decoder.messageId + decoder.bodyEnd - decoder.bodyStart;
      }
    }
    check(sum, expected, 'message ids and bytes of all frames');
  };
}

function requests(): Uint8Array {
  const chunk = new Uint8Array(FRAMES * FRAME_BYTES);
  for (let id = 0; id < FRAMES; id++) {
    writeU32(chunk, id * FRAME_BYTES, FRAME_BYTES - 4);
    writeU32(chunk, id * FRAME_BYTES + 4, GETK);
    writeU32(chunk, id * FRAME_BYTES + 8, id);
  }
  return chunk;
}

function pieces(chunk: Uint8Array): Uint8Array[] {
  const count = Math.ceil(chunk.length / PIECE_BYTES);
  return Array.from({ length: count }, (_, i) => chunk.slice(i * PIECE_BYTES, (i + 1) * PIECE_BYTES));
}

const KEYS = 1000;

export function hashSlotPaths(): HotPath[] {
  const plain = keysOf(Uint32Array.from({ length: KEYS }, (_, i) => i));
  const tagged = plain.slice();
  for (let at = 0; at < tagged.length; at += KEY_BYTES) {
    tagged[at] = 0x7b;
    tagged[at + 9] = 0x7d;
  }
  return [
    { name: 'slot of a key', operations: KEYS, run: hashing(plain, 0, KEY_BYTES) },
    { name: 'slot of a key with a tag of 8 bytes', operations: KEYS, run: hashing(tagged, 1, 9) },
  ];
}

/** Returns a benchmark of `hashSlot`, which is expected to hash the bytes `[from, to)` of each key. */
function hashing(keys: Uint8Array, from: number, to: number): () => void {
  let expected = 0;
  for (let at = 0; at < keys.length; at += KEY_BYTES) expected += plainCrc(keys.subarray(at + from, at + to)) % SLOTS;
  return () => {
    let sum = 0;
    for (let at = 0; at < keys.length; at += KEY_BYTES) sum += hashSlot(keys, at, at + KEY_BYTES);
    check(sum, expected, 'sum of the slots');
  };
}

/** Computes CRC16/XMODEM bit by bit, as an independent reference for the expected slots. */
function plainCrc(bytes: Uint8Array): number {
  let crc = 0;
  for (const byte of bytes) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) crc = (crc & 0x8000) === 0 ? crc << 1 : (crc << 1) ^ 0x1021;
    crc &= 0xffff;
  }
  return crc;
}

const REPLIES = 500;
const GOT_BYTES = FRAME_HEADER_BYTES + GOT_VALUE + VALUE_BYTES;
const DONE_BYTES = FRAME_HEADER_BYTES + 9;

/** Encodes the replies of one event-loop turn into one buffer, and flushes it to a channel without backpressure. */
export function writerPaths(): HotPath[] {
  const value = new Uint8Array(VALUE_BYTES);
  writeValue(value, 0, 1);
  return [
    {
      name: 'write a reply with a value',
      operations: REPLIES,
      run: writing(GOT_BYTES, (queue, id) => writeGot(queue, id, value)),
    },
    { name: 'write a reply without a value', operations: REPLIES, run: writing(DONE_BYTES, writeDone) },
  ];
}

function writeGot({ frames }: WriterQueue, id: number, value: Uint8Array): void {
  frames.begin(GOTK, id);
  frames.u8(GotFlag.value);
  frames.u32(1);
  frames.u32(id);
  frames.u48(0);
  frames.bytes(value, 0, value.length);
  frames.end();
}

function writeDone({ frames }: WriterQueue, id: number): void {
  frames.begin(DONE, id);
  frames.u8(1);
  frames.u32(1);
  frames.u32(id);
  frames.end();
}

function writing(frameBytes: number, write: (queue: WriterQueue, id: number) => void): () => void {
  const sink = new Sink();
  const turn = new Turn(() => undefined);
  const queue = new WriterQueue(sink, turn);
  return () => {
    sink.bytes = 0;
    for (let id = 0; id < REPLIES; id++) write(queue, id);
    turn.end();
    check(sink.bytes, REPLIES * frameBytes, 'bytes written');
    check(readU32(sink.last, sink.bytes - frameBytes + 8), REPLIES - 1, 'last message id');
  };
}

class Sink implements Channel {
  readonly remoteAddress = '';
  bytes = 0;
  last: Uint8Array = new Uint8Array(0);

  write(bytes: Uint8Array): boolean {
    this.bytes += bytes.length;
    this.last = bytes;
    return true;
  }

  pause(): void {}
  resume(): void {}
  end(): void {}
  destroy(): void {}
}
