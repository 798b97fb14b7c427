/** R10: a strict read is served only after the other replicas have confirmed the primary's epoch. */
import test from 'ava';
import { DEFERRED_REPLY_BYTES_MAX } from '../../../src/node/partition/parked-requests.ts';
import { StrictReads } from '../../../src/node/partition/strict-reads.ts';
import { GETK, RNGE } from '../../../src/protocol/opcode.ts';
import * as bodies from '../../helpers/bodies.ts';
import { Caller } from '../support/caller.ts';
import { EpochSubject } from '../support/epoch.ts';
import { EPOCH, PARTITION } from '../support/partition.ts';
import { TestSession } from '../support/session.ts';

class Subject extends EpochSubject {
  readonly reads: StrictReads = new StrictReads(this.context, this.handleAgain);
  readonly caller: Caller = new Caller();
  #lastId = 0;

  get(timeLeftMs?: number): void {
    this.#lastId += 1;
    this.reads.add(PARTITION, this.caller, this.#lastId, GETK, bodies.getk('k', timeLeftMs));
  }

  scan(): void {
    this.#lastId += 1;
    this.reads.add(PARTITION, this.caller, this.#lastId, RNGE, bodies.range({ partitions: [PARTITION] }));
  }

  /** Returns the rounds that the member in `slot` was requested to confirm. */
  asked(slot: number): number[] {
    const frames = this.controls[slot]?.takeFrames() ?? [];
    return frames.map(({ opcode, messageId, body }) => {
      if (opcode !== 'CONF' || Buffer.from(body).readUInt16BE(0) !== PARTITION) throw new Error(opcode);
      return Buffer.from(body).readUInt32BE(2) === EPOCH ? messageId : -1;
    });
  }

  confirm(slot: number, round: number, epoch: number = EPOCH): void {
    this.reads.confirmed(this.peer(slot), PARTITION, epoch, round);
  }
}

test('R10: a strict read is served once all other in-sync replicas have confirmed the epoch', (t) => {
  const subject = new Subject();
  subject.get();
  subject.scan();
  subject.reads.endOfTurn();
  t.deepEqual([subject.asked(1), subject.asked(2)], [[1], [1]]);
  subject.confirm(1, 1);
  subject.confirm(1, 1);
  t.deepEqual(subject.caller.read(), []);
  subject.confirm(2, 1);
  t.deepEqual(subject.caller.read(), ['1 GOTK nothing', '2 RNGD done:']);
  t.is(subject.reads.rounds, 1);
});

test('a strict read fails with KV_OVERLOADED if its connection has too many unsent replies', (t) => {
  const subject = new Subject();
  Object.defineProperty(subject.caller.frames, 'queuedBytes', { value: DEFERRED_REPLY_BYTES_MAX + 1 });
  subject.scan();
  subject.reads.endOfTurn();
  subject.confirm(1, 1);
  subject.confirm(2, 1);
  t.deepEqual(subject.caller.read(), ['1 FAIL KV_OVERLOADED']);
});

test('R10: a strict read does not rely on a leadership check that started before the read arrived', (t) => {
  const subject = new Subject();
  subject.get();
  subject.reads.endOfTurn();
  subject.get();
  subject.reads.endOfTurn();
  t.deepEqual(subject.asked(1), [1]);
  subject.confirm(1, 1);
  subject.confirm(2, 1);
  t.deepEqual(subject.caller.read(), ['1 GOTK nothing']);
  t.true(subject.turn.isAwaited);
  subject.reads.endOfTurn();
  t.deepEqual(subject.asked(1), [2]);
  subject.confirm(1, 1);
  subject.confirm(2, 1);
  t.deepEqual(subject.caller.read(), []);
  subject.confirm(1, 2);
  subject.confirm(2, 2);
  t.deepEqual(subject.caller.read(), ['2 GOTK nothing']);
});

test('R10: a strict read returns the data that is committed when the backups have confirmed the primary', (t) => {
  const subject = new Subject();
  const session = new TestSession(subject.world);
  subject.get();
  subject.reads.endOfTurn();
  session.put('k', 'late');
  subject.world.settle();
  subject.confirm(1, 1);
  subject.confirm(2, 1);
  t.deepEqual(subject.caller.read(), ["1 GOTK 'late' 9.3"]);
});

test('R10: when a strict read waits for the backups to confirm the primary, confirmations for a different epoch (term) do not count', (t) => {
  const subject = new Subject();
  subject.get();
  subject.reads.endOfTurn();
  for (const epoch of [EPOCH - 1, EPOCH + 1]) for (const slot of [1, 2]) subject.confirm(slot, 1, epoch);
  t.deepEqual(subject.caller.read(), []);
});

test('R10: a late confirmation completes its own round, but serves no read that arrived after the round had started', (t) => {
  const subject = new Subject();
  subject.get();
  subject.reads.endOfTurn();
  subject.confirm(1, 1);
  subject.get();
  subject.world.nowMs += 201;
  subject.reads.tick();
  subject.reads.endOfTurn();
  subject.confirm(2, 1);
  t.deepEqual(subject.caller.read(), ['1 GOTK nothing']);
  subject.reads.endOfTurn();
  subject.confirm(1, 2);
  subject.confirm(2, 1);
  t.deepEqual(subject.caller.read(), []);
  subject.confirm(2, 2);
  t.deepEqual(subject.caller.read(), ['2 GOTK nothing']);
});

test('R10: the leadership check for strict reads starts again when the in-sync set changes', (t) => {
  const subject = new Subject();
  subject.get();
  subject.reads.endOfTurn();
  subject.confirm(1, 1);
  subject.primary.lease.setGrantors([2]);
  subject.reads.configured(PARTITION);
  subject.reads.endOfTurn();
  subject.confirm(2, 1);
  t.deepEqual(subject.caller.read(), []);
  subject.confirm(2, 2);
  t.deepEqual(subject.caller.read(), ['1 GOTK nothing']);
});

test('R10: a primary without backups serves strict reads without a leadership check', (t) => {
  const subject = new Subject({ others: 0, min: 1 });
  subject.get();
  subject.reads.endOfTurn();
  t.deepEqual(subject.caller.read(), ['1 GOTK nothing']);
});

test('R10: a strict read is routed again if the primary is deposed before the backups confirm it', (t) => {
  const subject = new Subject();
  subject.get();
  subject.reads.endOfTurn();
  subject.primary.end();
  subject.confirm(1, 1);
  subject.confirm(2, 1);
  t.deepEqual([subject.caller.read(), subject.again], [[], [1]]);
  subject.get();
  subject.reads.endOfTurn();
  t.deepEqual(subject.again, [1, 2]);
});

test('a strict read fails at its deadline if the backups have not confirmed the primary', (t) => {
  const subject = new Subject();
  subject.cut(1);
  subject.get(300);
  subject.get();
  subject.reads.endOfTurn();
  subject.world.nowMs += 301;
  subject.reads.tick();
  t.deepEqual(subject.caller.read(), ['1 FAIL KV_DEADLINE']);
  subject.caller.closed = true;
  subject.reads.endOfTurn();
  subject.confirm(1, 2);
  subject.confirm(2, 2);
  t.deepEqual(subject.caller.read(), []);
});
