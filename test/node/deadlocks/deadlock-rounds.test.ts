// L10: a cycle is a deadlock only if two consecutive rounds both report it.
import test from 'ava';
import { LockMode } from '../../../src/base/lock-mode.ts';
import { OwnerFilter } from '../../../src/base/owner-filter.ts';
import type { Deadlock } from '../../../src/lock/deadlock.ts';
import type { ReportedLock, ReportPage } from '../../../src/lock/messages.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import { DeadlockRounds, type Inquiry } from '../../../src/node/deadlocks/deadlock-rounds.ts';
import { SearchGaps } from '../../../src/node/deadlocks/search-gaps.ts';
import type { Report } from '../../../src/node/deadlocks/wait-reports.ts';
import { contextOf } from '../support/context.ts';

/** Flow `holder` holds the lock under `operation`, `waiter` waits for it. */
function held(partition: number, holder: number, waiter: number, waitsMs: number, operation = 1): ReportedLock {
  const mode = LockMode.exclusive;
  const session = 'ab'.repeat(16);
  const wait = {
    epoch: 1,
    operation: waiter,
    sequence: waiter,
    mode,
    converts: null,
    session,
    flow: waiter,
    name: 'c',
    waitsMs,
  };
  return { partition, key: 'key', grants: [{ epoch: 1, operation, mode, session, flow: holder }], waits: [wait] };
}

function pageOf(locks: readonly ReportedLock[], isLast = true): ReportPage {
  return { isLast, isPartial: false, continuesLock: false, holders: null, locks };
}

/** Returns the reply to the first round of a search, which names only the holders of the locks. */
function holdersPageOf(locks: readonly ReportedLock[]): ReportPage {
  const holders = new OwnerFilter();
  for (const grant of locks.flatMap(({ grants }) => grants)) holders.addOwner(grant);
  return { ...pageOf([]), holders };
}

class Scene implements Inquiry {
  isLeader = true;
  isConfirmed = true;
  readonly context: NodeContext;
  own: ReportedLock[] = [];
  members: number[] = [1];
  readonly asked: number[] = [];
  readonly condemned: { deadlock: Deadlock; by: number | null; round: number }[] = [];
  readonly rounds: DeadlockRounds;
  readonly logged: string[] = [];
  readonly gaps: SearchGaps = new SearchGaps({
    write: (_, event, fields) => void this.logged.push(`${event} ${fields?.reason ?? ''}`.trim()),
  });
  nextPages = 0;
  #asksForHolders = false;

  constructor() {
    const scene = this;
    const control = {
      get isCommander() {
        return scene.isLeader && scene.isConfirmed;
      },
      get isLeader() {
        return scene.isLeader;
      },
    };
    this.context = contextOf({
      nowMs: 10_000,
      control,
      settings: { deadlockPeriodMs: 1000, deadlockAfterMs: 500 },
    });
    this.rounds = new DeadlockRounds(this.context, this, this.gaps);
  }

  *report(_afterMs: number, owners: OwnerFilter | null): Report {
    yield owners === null ? holdersPageOf(this.own) : pageOf(this.own);
  }

  reachable(): number[] {
    return this.members;
  }

  request(_: number, round: number, _afterMs: number, owners: OwnerFilter | null): void {
    this.#asksForHolders = owners === null;
    if (this.asked.at(-1) !== round) this.asked.push(round);
  }

  requestNextPage(): void {
    this.nextPages += 1;
  }

  condemn(deadlock: Deadlock, by: number | null, round: number): void {
    this.condemned.push({ deadlock, by, round });
  }

  after(ms: number): this {
    this.context.nowMs += ms;
    this.rounds.tick();
    return this;
  }

  /** Delivers the reply of slot 1 to the last round. */
  answer(...locks: ReportedLock[]): void {
    this.rounds.onPage(1, this.asked.at(-1) as number, (this.#asksForHolders ? holdersPageOf : pageOf)(locks));
  }

  /** Starts a search and replies to its round of holders. */
  start(...locks: ReportedLock[]): this {
    this.after(1000).answer(...locks);
    return this;
  }
}

const mine = held(1, 1, 2, 900);
const theirs = held(2, 2, 1, 600);

test('a deadlock is resolved by failing its newest waiter only after a second search has confirmed the cycle', (t) => {
  const scene = new Scene();
  scene.own = [mine];
  scene.start(theirs).answer(theirs);
  t.deepEqual(scene.asked, [1, 2, 3], 'the confirmation starts immediately');
  t.deepEqual(scene.condemned, []);
  scene.answer(theirs);
  t.is(scene.condemned.length, 1);
  t.like(scene.condemned[0], { by: 1, round: 3 });
  t.is(scene.condemned[0]?.deadlock[0]?.wait.flow, 1);
  t.deepEqual([scene.rounds.found, scene.rounds.dropped], [1, 0]);
});

test('a suspected deadlock is dismissed if one of its requests stops waiting before a second search confirms it', (t) => {
  const scene = new Scene();
  scene.own = [mine];
  scene.start(theirs).answer(theirs);
  scene.answer();
  t.deepEqual(scene.condemned, []);
  t.is(scene.rounds.dropped, 1);
});

test('a suspected deadlock is dismissed if one of its locks is granted again before a second search confirms it', (t) => {
  const scene = new Scene();
  scene.own = [mine];
  scene.start(theirs);
  scene.own = [held(1, 1, 2, 900, 7)];
  scene.answer(theirs);
  scene.answer(theirs);
  t.deepEqual(scene.condemned, []);
});

test('deadlock detection polls the nodes only once per configured interval while no lock request is waiting', (t) => {
  const scene = new Scene();
  for (let ticks = 0; ticks < 21; ticks += 1) {
    scene.after(100);
    scene.answer();
  }
  t.deepEqual(scene.asked, [1, 2, 3]);
});

test('an unresponsive member delays a deadlock search only once', (t) => {
  const scene = new Scene();
  scene.members = [1, 2];
  scene.own = [mine];
  scene.start(theirs).after(900);
  t.deepEqual(scene.asked, [1]);
  scene.after(100);
  t.deepEqual(scene.asked, [1, 2]);
  scene.rounds.onPage(2, 2, pageOf([]));
  scene.rounds.onPage(1, 1, pageOf([]));
  scene.answer(theirs);
  t.deepEqual(scene.condemned, []);
  scene.answer(theirs);
  t.like(scene.condemned, [{ by: 1 }]);
});

test('a deadlock search does not time out while a node keeps sending pages of its waiting requests', (t) => {
  const scene = new Scene();
  scene.own = [mine];
  scene.start(theirs);
  for (let page = 0; page < 5; page += 1) scene.after(800).rounds.onPage(1, 2, pageOf([], false));
  t.deepEqual([scene.asked, scene.nextPages], [[1, 2], 5]);
  scene.answer(theirs);
  scene.answer(theirs);
  t.is(scene.condemned.length, 1);
});

test('a node logs once that deadlock detection is incomplete if several searches in a row get partial data', (t) => {
  const scene = new Scene();
  const search = (isPartial: boolean): void =>
    scene.after(1000).rounds.onPage(1, scene.asked.at(-1) as number, { ...pageOf([]), isPartial });
  for (const isPartial of [true, true, false]) search(isPartial);
  t.deepEqual([scene.gaps.total, scene.logged], [2, []]);
  for (const isPartial of [true, true, true, true, false, false]) search(isPartial);
  t.is(scene.gaps.total, 6);
  t.deepEqual(scene.logged, ['deadlock detection is incomplete unavailable', 'deadlock detection is complete again']);
});

test('a single-node cluster detects a deadlock within one timer tick', (t) => {
  const scene = new Scene();
  scene.members = [];
  scene.own = [mine, theirs];
  scene.after(0);
  t.is(scene.condemned.length, 1);
});

test('a Raft leader that was paused resolves no deadlock until a majority confirms its leadership', (t) => {
  for (const remainsLeader of [true, false]) {
    const scene = new Scene();
    scene.own = [mine];
    scene.start(theirs).answer(theirs);
    scene.isConfirmed = false;
    scene.after(300).answer(theirs);
    t.deepEqual(scene.after(100).condemned, []);
    scene.isLeader = remainsLeader;
    scene.after(100);
    scene.isLeader = true;
    scene.isConfirmed = true;
    t.is(scene.after(100).condemned.length, remainsLeader ? 1 : 0);
  }
});

test('only the Raft leader searches for deadlocks, and only while detection is enabled', (t) => {
  const scene = new Scene();
  scene.own = [mine];
  scene.after(100);
  scene.isLeader = false;
  scene.after(100).answer(theirs);
  t.deepEqual(scene.asked, [1]);
  scene.isLeader = true;
  scene.start(theirs).answer(theirs);
  scene.isLeader = false;
  scene.answer(theirs);
  t.deepEqual([scene.asked, scene.condemned], [[1, 2, 3, 4], []]);
  const off = new Scene();
  Object.assign(off.context.settings, { deadlockPeriodMs: 0 });
  off.after(5000);
  t.deepEqual(off.asked, []);
});
