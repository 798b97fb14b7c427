/**
 * Fuzzes the frame decoder against a simple reference parser. The result must be the same whether the stream arrives in
 * one chunk, byte by byte, split at any offset, or with a pause. Consumed chunks are overwritten, because a real socket
 * reuses its buffer.
 */
import { hashBytes } from '../../../src/base/bytes.ts';
import { DecodeStatus, FrameDecoder } from '../../../src/protocol/frame-decoder.ts';
import { FRAME_LENGTH_MAX, LOGIN_FRAME_LENGTH_MAX } from '../../../src/protocol/limits.ts';
import { mustHold, STATELESS, type Target } from '../target.ts';
import { type PlainFrame, type PlainStream, readStream } from '../world/frames.ts';

const SCRIBBLE = 0xa5;

export function decoderTarget(seeds: readonly Uint8Array[]): Target {
  return {
    ...STATELESS,
    name: 'decoder',
    framesFrom: 0,
    inputBytesMax: 256,
    seeds,
    run,
  };
}

function run(input: Uint8Array): undefined {
  const hash = hashBytes(input, 0, input.length) >>> 0;
  const lengthMax = hash % 2 === 0 ? LOGIN_FRAME_LENGTH_MAX : FRAME_LENGTH_MAX;
  const expected = readStream(input, lengthMax);
  check('in one chunk', expected, input, lengthMax, () => input.length);
  check('byte by byte', expected, input, lengthMax, () => 1);
  let state = hash | 1;
  const randomSize = (): number => {
    state = Math.imul(state, 0x9e3779b1) ^ (state >>> 15);
    return 1 + ((state >>> 8) % (input.length < 64 ? 16 : 100));
  };
  check('split anywhere', expected, input, lengthMax, randomSize);
  check('with pauses', expected, input, lengthMax, randomSize, true);
}

function check(
  how: string,
  expected: PlainStream,
  input: Uint8Array,
  lengthMax: number,
  chunkBytes: () => number,
  pauses = false,
): void {
  const decoder = new FrameDecoder(lengthMax);
  let seen = 0;
  for (let at = 0; at < input.length;) {
    const chunk = input.slice(at, at + chunkBytes());
    at += chunk.length;
    decoder.push(chunk);
    for (let status = decoder.next(); status !== DecodeStatus.needMore; status = decoder.next()) {
      if (status === DecodeStatus.badLength) {
        mustHold(seen === expected.frames.length, `${how}: frame ${seen} is followed by a bad length too early`);
        mustHold(
          decoder.badLength === expected.badLength,
          `${how}: the reported bad length is not the one in the stream`,
        );
        return;
      }
      sameFrame(how, decoder, expected.frames[seen]);
      seen += 1;
      if (!pauses) continue;
      decoder.retainRest();
      chunk.fill(SCRIBBLE);
    }
    chunk.fill(SCRIBBLE);
    mustHold(
      decoder.heldBytes <= Math.min(at, lengthMax + 4),
      `${how}: the decoder buffers more bytes than it received`,
    );
  }
  mustHold(seen === expected.frames.length, `${how}: ${seen} frames instead of ${expected.frames.length}`);
  mustHold(expected.badLength === -1, `${how}: a bad length was accepted`);
  mustHold(
    decoder.heldBytes === expected.restBytes,
    `${how}: ${decoder.heldBytes} bytes held of ${expected.restBytes}`,
  );
}

function sameFrame(how: string, decoder: FrameDecoder, frame: PlainFrame | undefined): void {
  mustHold(frame !== undefined, `${how}: the decoder returned a frame that is not in the stream`);
  mustHold(decoder.opcode >>> 0 === frame.opcode >>> 0, `${how}: wrong opcode`);
  mustHold(decoder.messageId === frame.messageId, `${how}: wrong message ID`);
  const { buffer, bodyStart, bodyEnd } = decoder;
  mustHold(bodyEnd <= buffer.length && bodyEnd - bodyStart === frame.body.length, `${how}: wrong body length`);
  for (let at = 0; at < frame.body.length; at += 1)
    mustHold(buffer[bodyStart + at] === frame.body[at], `${how}: wrong body`);
}
