/** Invalid frames on an authenticated peer link close that link, and the node survives. Fuzzing found these cases. */

import test from 'ava';
import * as op from '../../../src/protocol/opcode.ts';
import { WriteKind } from '../../../src/protocol/operations.ts';
import { EntryKind } from '../../../src/replication/entry-kind.ts';
import { bytes, frame, number } from '../../../tools/fuzz/world/frames.ts';
import { attach, write } from '../../helpers/bodies.ts';
import { PARTITION } from '../support/partition.ts';
import { type LinkKind, Planes } from '../support/planes.ts';

const ATTACH: Uint8Array = attach({ partition: PARTITION, session: new Uint8Array(16).fill(0xc0) }).subarray(4);

/** Slot 0 is the primary and sends invalid frames to slot 1. Its log contains only its committed barrier. */
class Links {
  readonly planes: Planes = new Planes(2, 1);
  readonly epoch: number = this.planes.entry.epoch;
  #operation = 1;

  send(kind: LinkKind, to: number, bytesSent: Uint8Array): boolean {
    return this.planes.inject(kind, 1 - to, to, bytesSent);
  }

  get #incarnation(): Uint8Array {
    return this.planes.node(0).incarnation;
  }

  /** Sends the next entry and commits all earlier ones. Returns whether the link is still open. */
  entry(kind: number, body: Uint8Array, epoch: number = this.epoch): boolean {
    this.#operation = kind === EntryKind.barrier ? 1 : this.#operation + 1;
    return this.record(this.epoch, epoch, this.#operation, this.#operation - 1, bytes(kind, number(6, 1000), body));
  }

  record(configuration: number, epoch: number, operation: number, commit: number, entry: Uint8Array): boolean {
    const numbers = [configuration, epoch, operation, commit].map((value) => number(4, value));
    const record = bytes(number(2, PARTITION), ...numbers, entry);
    return this.send('control', 1, frame(op.APND, 0, this.#incarnation, number(4, record.length), record));
  }

  begin(): this {
    this.entry(EntryKind.attach, ATTACH);
    return this;
  }

  get keys(): number | undefined {
    return this.planes.node(1).replica?.state.keys.size;
  }

  /** Encodes a put. Its attachment is the entry after the barrier. */
  put(
    parts: {
      readonly key?: string;
      readonly sequence?: number;
      readonly flags?: number;
      readonly payload?: string | Uint8Array;
    } = {},
  ): Uint8Array {
    const attachment = (BigInt(this.epoch) << 32n) | 2n;
    return write({ attachment, key: 'key', sequence: 1, lowestUnanswered: 1, payload: 'value', ...parts }).subarray(4);
  }
}

test('well-formed log entries from a peer are accepted', (t) => {
  const links = new Links().begin();
  t.true(links.entry(WriteKind.put, links.put()));
  t.true(links.entry(WriteKind.increment, links.put({ key: 'n', sequence: 2, payload: number(8, 1) })));
  t.true(links.entry(EntryKind.expireKey, bytes(number(8, 0), number(2, 1), 'k')));
  t.true(links.entry(EntryKind.cancel, new Uint8Array(13)));
  t.true(links.entry(EntryKind.detach, new Uint8Array(8)));
  t.is(links.keys, 2);
});

for (const [title, kind, make] of [
  ['a write without a key', WriteKind.put, (links) => links.put({ key: '' })],
  ['a write whose key is cut off', WriteKind.put, (links) => links.put().subarray(0, 34)],
  ['a write that is cut off before its key', WriteKind.remove, (links) => links.put().subarray(0, 20)],
  ['an increment without a number', WriteKind.increment, (links) => links.put({ payload: 'short' })],
  ['an expiry without a key', EntryKind.expireKey, () => bytes(number(8, 0), number(2, 0))],
  ['an attachment whose name is cut off', EntryKind.attach, () => ATTACH.subarray(0, -1)],
  ['a truncated cancel', EntryKind.cancel, () => new Uint8Array(12)],
  ['an unknown entry kind', 99, (links) => links.put()],
  ['a reference to a missing upload', WriteKind.put, (links) => links.put({ flags: 2, payload: number(8, 9) })],
] as const satisfies readonly (readonly [string, number, (links: Links) => Uint8Array])[]) {
  test(`a malformed log entry closes the peer connection: ${title}`, (t) => {
    const links = new Links().begin();
    t.false(links.entry(kind, make(links)));
  });
}

test('a peer cannot cancel the upload of a value that a log entry already refers to', (t) => {
  const links = new Links().begin();
  links.send('bulk', 1, frame(op.STGE, 9, number(4, 9), number(4, 4), number(4, 0), 'abcd'));
  t.true(links.entry(WriteKind.put, links.put({ flags: 2, payload: bytes(number(4, 9), number(4, 4)) })));
  links.send('bulk', 1, frame(op.DROP, 9));
  t.true(links.entry(WriteKind.put, links.put({ key: 'other', sequence: 2 })));
  t.true(links.entry(WriteKind.put, links.put({ key: 'third', sequence: 3 })));
  t.is(links.keys, 2);
});

test('R15: a peer is disconnected if its first entry of a new epoch would truncate committed entries', (t) => {
  const links = new Links().begin();
  links.entry(WriteKind.put, links.put());
  links.entry(WriteKind.put, links.put({ sequence: 2 }));
  t.false(links.entry(EntryKind.barrier, bytes(number(4, links.epoch), number(4, 1)), links.epoch + 1));
});

test("R15: a log entry from an older epoch that conflicts with committed entries does not truncate a backup's log", (t) => {
  const links = new Links().begin();
  const { epoch } = links;
  const barrier = bytes(EntryKind.barrier, number(6, 1000), number(4, epoch), number(4, 2));
  t.true(links.record(epoch, epoch + 1, 1, 1, barrier));
  const next = links.planes.node(1).replica?.log.next;
  t.true(links.record(epoch, epoch, 3, 0, bytes(WriteKind.remove, number(6, 1000), links.put())));
  t.deepEqual([links.planes.node(1).replica?.log.next, links.planes.node(1).replica?.core.commit], [next, next]);
});

test('R2: log entries from a primary of another epoch are ignored without closing the connection', (t) => {
  const links = new Links().begin();
  const { epoch } = links;
  const next = links.planes.node(1).replica?.log.next;
  const entry = bytes(WriteKind.put, number(6, 1000), links.put());
  for (const configuration of [0, epoch - 1, epoch + 1]) t.true(links.record(configuration, epoch, 3, 2, entry));
  t.is(links.planes.node(1).replica?.log.next, next);
});

function acknowledgement(
  links: Links,
  incarnation: Uint8Array,
  operation: number,
  configuration = links.epoch,
): Uint8Array {
  const numbers = [configuration, links.epoch, operation].map((value) => number(4, value));
  return frame(op.ACKN, 0, incarnation, number(2, PARTITION), 0, ...numbers);
}

test('a peer is disconnected if it acknowledges a log entry that was never sent', (t) => {
  const links = new Links();
  const { incarnation } = links.planes.node(1);
  t.true(links.send('control', 0, acknowledgement(links, incarnation, 1)));
  t.false(links.send('control', 0, acknowledgement(links, incarnation, 2)));
});

test('R2, R3: acknowledgements from another epoch or another run of the peer process are ignored', (t) => {
  const links = new Links();
  const { incarnation } = links.planes.node(1);
  t.true(links.send('control', 0, acknowledgement(links, new Uint8Array(8).fill(99), 2)));
  t.true(links.send('control', 0, acknowledgement(links, incarnation, 2, links.epoch + 1)));
});

for (const [title, kind, sent] of [
  ['a heartbeat that is cut off', 'control', frame(op.BEAT, 0, new Uint8Array(8).fill(16), 0)],
  ['a truncated confirmation request', 'control', frame(op.CONF, 1, number(4, 1))],
  ['a report that is cut off', 'control', frame(op.REPT, 0, number(2, PARTITION), number(4, 1), 2, number(2, 1))],
  ['a snapshot slice without a header', 'bulk', frame(op.SNAP, 0, number(4, 1))],
  ['a truncated reply to a snapshot slice', 'bulk', frame(op.SNPD, 0, number(4, 1))],
] as const) {
  test(`a malformed frame closes the peer connection: ${title}`, (t) => {
    t.false(new Links().send(kind, 1, sent));
  });
}

test('R21: invalid snapshot chunks are discarded, and nothing is installed', (t) => {
  const links = new Links().begin();
  const next = links.planes.node(1).replica?.log.next;
  const head = bytes(number(2, PARTITION), number(4, links.epoch), number(4, 77));
  for (const slice of [new Uint8Array(0), new Uint8Array(100), new Uint8Array(100).fill(255)]) {
    t.true(links.send('bulk', 1, frame(op.SNAP, 0, head, slice)));
  }
  t.is(links.planes.node(1).replica?.log.next, next);
  t.true(links.entry(WriteKind.put, links.put()));
});

test('S36: replica checksums from a peer are ignored if they were not requested or have an invalid length', (t) => {
  const links = new Links().begin();
  for (const partition of [PARTITION, 65_535]) {
    const head = bytes(number(2, partition), number(4, links.epoch), number(4, 0), 0);
    for (const length of [0, 3, 4, 4 + 63, 4 + 64])
      t.true(links.send('bulk', 1, frame(op.SNPD, 0, head, new Uint8Array(length).fill(255))));
  }
  t.true(links.entry(WriteKind.put, links.put()));
});
