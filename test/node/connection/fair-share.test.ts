import test from 'ava';
import {
  FairShare,
  IMMEDIATE_UNITS,
  ROUND_UNITS_MIN,
  type Sharer,
  TURN_UNITS,
  unitsOf,
} from '../../../src/node/connection/fair-share.ts';

/** Has a given number of work units, and records each allowance that it receives. */
class Eater implements Sharer {
  readonly served: number[] = [];
  left: number;

  constructor(units: number) {
    this.left = units;
  }

  serve(units: number): boolean {
    this.served.push(units);
    this.left -= units;
    return this.left > 0;
  }
}

function bench(): { share: FairShare; turns: (() => void)[]; endTurn: () => void } {
  const turns: (() => void)[] = [];
  const share = new FairShare((run) => turns.push(run));
  return { share, turns, endTurn: () => turns.shift()?.() };
}

test('the fair scheduler counts each frame as one unit of work, plus one unit per 256 bytes of its size', (t) => {
  t.deepEqual([0, 255, 256, 65_536].map(unitsOf), [1, 1, 2, 257]);
});

test('if no other connection is waiting, one connection can use all of the work that a node allows per event-loop iteration', (t) => {
  const { share, turns } = bench();
  t.is(share.allowance, TURN_UNITS);
  share.charge(10);
  t.is(share.allowance, TURN_UNITS - 10);
  t.is(turns.length, 0, 'little work needs no end of the turn');
  share.charge(TURN_UNITS);
  t.is(share.allowance, IMMEDIATE_UNITS);
  t.is(turns.length, 1);
});

test('the work budget for requests is refilled after each event-loop iteration', (t) => {
  const { share, endTurn } = bench();
  share.charge(TURN_UNITS);
  endTurn();
  t.is(share.allowance, TURN_UNITS);
});

test('a waiting connection is served in every event-loop iteration until its work is done', (t) => {
  const { share, turns, endTurn } = bench();
  const eater = new Eater(2.5 * TURN_UNITS);
  share.wait(eater);
  t.is(share.allowance, IMMEDIATE_UNITS, 'others get little at a time meanwhile');
  for (let turn = 0; turn < 5; turn += 1) endTurn();
  t.deepEqual(eater.served, [TURN_UNITS, TURN_UNITS, TURN_UNITS]);
  t.is(turns.length, 0, 'then nothing is scheduled any more');
});

test('waiting connections split the work budget of an event-loop iteration equally', (t) => {
  const { share, endTurn } = bench();
  const eaters = Array.from({ length: 4 }, () => new Eater(Number.POSITIVE_INFINITY));
  for (const eater of eaters) share.wait(eater);
  endTurn();
  t.deepEqual(
    eaters.map((eater) => eater.served),
    eaters.map(() => [TURN_UNITS / 4]),
  );
});

test('3000 waiting connections are all served without exceeding the work budget of any event-loop iteration', (t) => {
  const { share, endTurn } = bench();
  const eaters = Array.from({ length: 3000 }, () => new Eater(Number.POSITIVE_INFINITY));
  for (const eater of eaters) share.wait(eater);
  const spent = (): number => eaters.reduce((sum, eater) => sum + eater.served.reduce((a, b) => a + b, 0), 0);
  endTurn();
  t.is(spent(), TURN_UNITS);
  const turns = Math.ceil((3000 * ((eaters[0] as Eater).served[0] as number)) / TURN_UNITS);
  for (let turn = 1; turn < turns; turn += 1) endTurn();
  t.true(eaters.every((eater) => eater.served.length >= 1));
  t.true(eaters.every((eater) => eater.served.length <= 2));
});

test('while a node is congested, it serves throttled connections only on timer ticks instead of in every event-loop iteration', (t) => {
  const turns: (() => void)[] = [];
  let congested = false;
  const share = new FairShare(
    (run) => turns.push(run),
    () => congested,
  );
  const endTurn = () => turns.shift()?.();
  const eater = new Eater(4 * TURN_UNITS);
  share.wait(eater);
  endTurn();
  t.is(eater.served.length, 1);
  congested = true;
  endTurn();
  share.relieved();
  t.deepEqual([eater.served.length, turns.length], [1, 0], 'it neither serves nor spins');
  t.is(share.allowance, IMMEDIATE_UNITS, 'who sends little is still handled');
  share.tick();
  t.is(eater.served.length, 2, 'one turn now and then');
  const later = new Eater(TURN_UNITS);
  share.wait(later);
  t.is(turns.length, 0);
  congested = false;
  share.relieved();
  endTurn();
  t.is(eater.served.length, 3);
  t.is(later.served.length, 1);
});

test('a node lowers its work budget per event-loop iteration while requests take long to process', (t) => {
  const turns: (() => void)[] = [];
  const served: number[] = [];
  let [nowMs, msPerUnit, hurries] = [0, 1, 0];
  const share = new FairShare((run) => turns.push(run), undefined, {
    monotonicMs: () => nowMs,
    hurry: () => hurries++,
  });
  share.wait({
    serve(units) {
      served.push(units);
      nowMs += units * msPerUnit;
      return true;
    },
  });
  for (let round = 0; round < 12; round += 1) {
    if (round === 5) msPerUnit = 0.001;
    turns.shift()?.();
  }
  t.deepEqual(served, [1024, 512, 256, 128, ROUND_UNITS_MIN, ROUND_UNITS_MIN, 256, 512, 1024, 1024, 1024, 1024]);
  t.is(hurries, 12);
});
