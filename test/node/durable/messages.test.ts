/** The encodings of the watermarks that a replica reports to its primary. */
import test from 'ava';
import { decodeMessage, type StoreMessage, sendMessage } from '../../../src/node/durable/messages.ts';
import type { Peer } from '../../../src/node/peers/peer.ts';
import { FrameWriter } from '../../../src/protocol/frame-writer.ts';
import { FRAME_HEADER_BYTES } from '../../../src/protocol/limits.ts';
import { ManualTurn } from '../../helpers/manual-turn.ts';

const MARKS: StoreMessage = {
  kind: 'marks',
  rows: [
    [0, 1, 0, 0, 0],
    [255, 2 ** 32 - 1, 2 ** 47, 3_000_000_000, 2 ** 31],
  ],
};

function packedMarks(): Uint8Array {
  const frames = new FrameWriter(new ManualTurn().turn, { flush: () => undefined });
  sendMessage({ control: { frames } } as unknown as Peer, MARKS);
  return frames.buffer.slice(FRAME_HEADER_BYTES, frames.length);
}

test('the message in which a replica reports its persistence progress is binary', (t) => {
  t.is(packedMarks().length, 41);
  t.deepEqual(decodeMessage(packedMarks()), MARKS);
});

test('the binary message in which a replica reports its persistence progress fails to decode if it is truncated', (t) => {
  for (const length of [2, 20, 40]) t.is(decodeMessage(packedMarks().subarray(0, length)), null);
});
