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
  for (const kind of [0, 2]) t.true(send(op.DLKS, 1, number(1, kind), number(4, 500)));
  t.true(send(op.DLKP, 1, number(1, 1)));
  t.true(send(op.DLKV, 1, verdict, JSON.stringify(cycle)));
});

for (const [title, opcode, body] of [
  ['a truncated list of lock waits (DLKP)', op.DLKP, bytes(number(1, 1), number(2, 1))],
  [
    'a list of lock waits (DLKP) that declares more entries than it contains',
    op.DLKP,
    bytes(number(1, 1), number(2, 1), number(1, 0), number(2, 0), number(2, 65_535)),
  ],
  ['a request for a page of locks (DLKS) whose type is unknown', op.DLKS, bytes(number(1, 3), number(4, 500))],
  [
    'a request for the lock waits of certain clients (DLKS) that lacks the list of clients',
    op.DLKS,
    bytes(number(1, 1), number(4, 500)),
  ],
  [
    'a request for the lock waits of certain clients (DLKS) with a client hash that is out of range',
    op.DLKS,
    bytes(number(1, 1), number(4, 500), number(1, 0), number(4, 2 ** 20)),
  ],
  ['a page of locks (DLKP) with an empty body', op.DLKP, bytes()],
  [
    'a page of lock holders (DLKP) whose bitmap of clients is truncated',
    op.DLKP,
    bytes(number(1, 9), number(1, 1), number(4, 0)),
  ],
  ['a command to abort a lock wait (DLKV) that does not describe the deadlock', op.DLKV, verdict],
  [
    'a command to abort a lock wait (DLKV) with an invalid description of the deadlock',
    op.DLKV,
    bytes(verdict, '[{}]'),
  ],
] as const) {
  test(`deadlock detection disconnects a node that sends ${title}`, (t) => t.false(send(opcode, 1, body)));
}
