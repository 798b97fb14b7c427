// L10: a malformed deadlock frame closes the link between two nodes. An unsolicited verdict is ignored.
import test from 'ava';
import * as op from '../../../src/protocol/opcode.ts';
import { bytes, frame, number } from '../../../tools/fuzz/world/frames.ts';
import { PARTITION } from '../support/partition.ts';
import { Planes } from '../support/planes.ts';

/** Sends a frame from slot 0 to slot 1, and returns whether the link is still open. */
function send(opcode: number, round: number, ...body: readonly (Uint8Array | string)[]): boolean {
  return new Planes(2, 1).inject('control', 0, 1, frame(opcode, round, ...body));
}

const cycle = [{ session: '', name: '', flow: 1, key: 'k', mode: 'exclusive', waitsMs: 1, isBehind: false }];
const verdict = bytes(number(2, PARTITION), number(8, 1), number(4, 1));

test('well-formed deadlock frames are accepted', (t) => {
  t.true(send(op.DLKQ, 1, number(4, 500)));
  t.true(send(op.DLKA, 1));
  for (const kind of [0, 2]) t.true(send(op.DLKS, 1, number(1, kind), number(4, 500)));
  t.true(send(op.DLKP, 1, number(1, 1)));
  t.true(send(op.DLKV, 1, verdict, JSON.stringify(cycle)));
});

for (const [title, opcode, body] of [
  ['DLKQ that is truncated', op.DLKQ, number(2, 5)],
  ['DLKQ with trailing bytes', op.DLKQ, number(6, 5)],
  ['DLKA that is cut short', op.DLKA, number(2, 1)],
  [
    'DLKA with more waits than its body holds',
    op.DLKA,
    bytes(number(2, 1), number(1, 0), number(2, 0), number(2, 65_535)),
  ],
  ['DLKS of an unknown kind', op.DLKS, bytes(number(1, 3), number(4, 500))],
  ['DLKS for waits without owners', op.DLKS, bytes(number(1, 1), number(4, 500))],
  ['DLKS with a bucket out of range', op.DLKS, bytes(number(1, 1), number(4, 500), number(1, 0), number(4, 2 ** 20))],
  ['DLKP without flags', op.DLKP, bytes()],
  ['DLKP with a short bitmap', op.DLKP, bytes(number(1, 9), number(1, 1), number(4, 0))],
  ['DLKV without a cycle', op.DLKV, verdict],
  ['DLKV with an invalid cycle', op.DLKV, bytes(verdict, '[{}]')],
] as const) {
  test(`a node closes a peer connection on a malformed deadlock frame: ${title}`, (t) =>
    t.false(send(opcode, 1, body)));
}
