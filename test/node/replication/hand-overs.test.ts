/** R17: the planned hand-over of a partition to another primary. */
import test from 'ava';
import { HandOvers } from '../../../src/node/replication/hand-overs.ts';
import { EpochSubject } from '../support/epoch.ts';
import { EPOCH, PARTITION } from '../support/partition.ts';
import { TestSession } from '../support/session.ts';

function subject(): { primaryEpoch: EpochSubject; handOvers: HandOvers; session: TestSession } {
  const primaryEpoch = new EpochSubject();
  const session = new TestSession(primaryEpoch.world);
  return {
    primaryEpoch,
    handOvers: new HandOvers(
      primaryEpoch.context,
      primaryEpoch,
      { isStoring: () => false },
      { sendCommitPoint: () => undefined, closeBatches: () => undefined },
    ),
    session,
  };
}

function proposal(primaryEpoch: EpochSubject, to: number): object {
  return { kind: 'hand-over', partition: PARTITION, version: primaryEpoch.entry.version, epoch: EPOCH, by: 0, to };
}

test('R17: a primary rejects new writes once it starts to transfer its role to an up-to-date backup', (t) => {
  const { primaryEpoch, handOvers, session } = subject();
  t.is(handOvers.begin(PARTITION, 1), null);
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 1)]);
  handOvers.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  t.deepEqual(session.put('k', 'v'), ['2 FAIL KV_NO_QUORUM']);
  t.regex(session.caller.failure, /handed over/);
  t.true(primaryEpoch.primary.starting);
});

test('R17: a primary proposes to transfer its role only once all entries are committed and the successor has them', (t) => {
  const { primaryEpoch, handOvers, session } = subject();
  const { world } = primaryEpoch;
  session.put('k', 'v');
  t.is(handOvers.begin(PARTITION, 1), null);
  t.deepEqual(primaryEpoch.takeProposed(), []);
  world.send(0);
  world.acknowledge(0);
  handOvers.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  world.settle();
  t.deepEqual(session.read(), ['2 DONE applied 9.3']);
  handOvers.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 1)]);
});

test('R17: a transfer of the primary role is abandoned if the target does not catch up in time', (t) => {
  const { primaryEpoch, handOvers, session } = subject();
  primaryEpoch.world.silent.add(0);
  session.put('k', 'v');
  handOvers.begin(PARTITION, 1);
  primaryEpoch.world.nowMs += 2001;
  handOvers.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  t.is(handOvers.size, 0);
  t.true(primaryEpoch.primary.writable);
});

test('R17: a transfer of the primary role is complete when the epoch of the old primary ends', (t) => {
  const { primaryEpoch, handOvers } = subject();
  handOvers.begin(PARTITION, 1);
  primaryEpoch.primary.end();
  handOvers.tick();
  t.deepEqual([handOvers.size, handOvers.done], [0, 1]);
});

test('R17: writes resume after a transfer of the primary role fails to commit and is cancelled', (t) => {
  const { primaryEpoch, handOvers } = subject();
  handOvers.begin(PARTITION, 1);
  const [first] = primaryEpoch.takeProposed();
  primaryEpoch.world.nowMs += 301;
  handOvers.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [first]);
  primaryEpoch.world.nowMs += 701;
  handOvers.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [
    { kind: 'touch', partition: PARTITION, version: primaryEpoch.entry.version },
  ]);
  primaryEpoch.world.nowMs += 60_000;
  handOvers.tick();
  t.false(primaryEpoch.primary.writable);
  primaryEpoch.takeProposed();
  primaryEpoch.change({});
  handOvers.tick();
  t.true(primaryEpoch.primary.writable);
  t.true(primaryEpoch.turn.isAwaited);
  t.deepEqual([handOvers.size, handOvers.done], [0, 0]);
  t.deepEqual(primaryEpoch.takeProposed(), []);
});

test('R17: a transfer of the primary role is rejected with a reason if the primary or the target is not ready', (t) => {
  const { primaryEpoch, handOvers } = subject();
  t.regex(handOvers.begin(PARTITION - 1, 1) ?? '', /not the primary of the partition/);
  primaryEpoch.proposing = true;
  t.regex(handOvers.begin(PARTITION, 1) ?? '', /in-sync set/);
  primaryEpoch.proposing = false;
  primaryEpoch.change({ isr: [0, 2] });
  t.regex(handOvers.begin(PARTITION, 1) ?? '', /slot 1 is not in sync/);
  t.regex(handOvers.begin(PARTITION, 9) ?? '', /slot 9 is not in sync/);
  primaryEpoch.world.freeze();
  t.regex(handOvers.begin(PARTITION, 2) ?? '', /too few replicas/);
  primaryEpoch.world.thaw();
  t.is(primaryEpoch.primary.closedFor, null);
  t.is(handOvers.begin(PARTITION, 2), null);
  t.regex(handOvers.begin(PARTITION, 2) ?? '', /already/);
});

test('a primary can transfer the primary role to itself to start a new epoch', (t) => {
  const { primaryEpoch, handOvers } = subject();
  t.is(handOvers.begin(PARTITION, 0), null);
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 0)]);
});
