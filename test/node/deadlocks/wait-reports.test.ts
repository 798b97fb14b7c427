// L10: which lock waits a primary reports for deadlock detection, and when.
import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { LockMode } from '../../../src/base/lock-mode.ts';
import { OwnerFilter } from '../../../src/base/owner-filter.ts';
import { LockTable } from '../../../src/lock/lock-table.ts';
import type { ReportedLock } from '../../../src/lock/messages.ts';
import { ReportRound } from '../../../src/node/deadlocks/report-round.ts';
import { entriesOf, holdersReport, PAGE_ENTRIES_MAX, waitsReport } from '../../../src/node/deadlocks/wait-reports.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';

const { exclusive, protectedRead, null: nullMode } = LockMode;
const EVERY_OWNER = { has: () => true } as unknown as OwnerFilter;

/** A partition with three sessions. Each request names its flow. */
class Scene {
  readonly locks: LockTable = new LockTable(new Arena());
  /** How often an attachment was looked up. Each lookup returns a new object, as in a node. */
  lookups = 0;
  leased = true;
  serving = true;
  nowMs = 10_000;
  #operation = 0;
  readonly #attachments = [0, 1, 2].map((slot) => ({
    slot,
    epoch: 1,
    operation: 100 + slot,
    session: `${slot}`.repeat(32),
    name: `client ${slot}`,
  }));

  /** Requests a lock and returns the request. `tag` is the flow number × 2, plus 1 if the flow holds a lock. */
  ask(key: string, session: number, tag: number, mode: number = exclusive): number {
    const { locks } = this;
    this.#operation += 1;
    const request = locks.requests.take(session, this.#operation, mode, tag);
    const bytes = Buffer.from(key, 'latin1');
    locks.acquire(bytes, 0, bytes.length, request, 1, this.#operation, this.nowMs, true);
    return request;
  }

  convert(request: number, mode: number): void {
    this.#operation += 1;
    this.locks.convert(request, mode, this.#operation, 1, this.#operation, this.nowMs, true);
  }

  after(ms: number): this {
    this.nowMs += ms;
    return this;
  }

  report(afterMs = 500): ReportedLock[] {
    const round = new ReportRound(1, [0], 0);
    for (const page of waitsReport(this.primaries(), afterMs, EVERY_OWNER)) round.add(0, page, 0);
    return round.locks;
  }

  primaries(): (PartitionPrimary | null)[] {
    const attachments = this.#attachments;
    const partition = {
      id: 3,
      serving: this.serving,
      lease: { holds: this.leased },
      logTimeMs: () => this.nowMs,
      state: {
        locks: this.locks,
        attachments: {
          [Symbol.iterator]: () => attachments.values(),
          epoch: (slot: number) => attachments[slot]?.epoch,
          operation: (slot: number) => attachments[slot]?.operation,
          atSlot: (slot: number) => {
            this.lookups += 1;
            return { ...attachments[slot] };
          },
        },
      },
    };
    return [null, null, null, partition as unknown as PartitionPrimary];
  }
}

function waiting(): Scene {
  const scene = new Scene();
  scene.ask('k', 0, 2);
  scene.ask('k', 1, 5);
  return scene.after(500);
}

test('deadlock detection reports a waiter that holds another lock, together with the holder that blocks it', (t) => {
  t.deepEqual(waiting().report(), [
    {
      partition: 3,
      key: 'k',
      grants: [{ epoch: 1, operation: 1, mode: exclusive, session: '0'.repeat(32), flow: 1 }],
      waits: [
        {
          epoch: 1,
          operation: 101,
          sequence: 2,
          mode: exclusive,
          converts: null,
          session: '1'.repeat(32),
          flow: 2,
          name: 'client 1',
          waitsMs: 500,
        },
      ],
    },
  ]);
});

test('a primary reports no waiting lock requests while it lacks a read lease or is not serving', (t) => {
  const scene = waiting();
  scene.leased = false;
  t.deepEqual(scene.report(), []);
  scene.leased = true;
  scene.serving = false;
  t.deepEqual(scene.report(), []);
});

test('deadlock detection ignores waiters that have only just queued, hold no lock, or have no async task ID', (t) => {
  t.deepEqual(waiting().report(501), []);
  for (const tag of [0, 4]) {
    const scene = new Scene();
    scene.ask('k', 0, 2);
    scene.ask('k', 1, tag);
    t.deepEqual(scene.after(5000).report(), []);
  }
});

test('deadlock detection ignores a lock holder that blocks no request, or whose client did not say which async task holds the lock', (t) => {
  const scene = new Scene();
  scene.ask('k', 0, 0, protectedRead);
  scene.ask('k', 0, 2, nullMode);
  scene.ask('k', 2, 2, protectedRead);
  scene.ask('k', 1, 5);
  t.deepEqual(
    scene
      .after(500)
      .report()[0]
      ?.grants.map(({ session }) => session),
    ['2'.repeat(32)],
  );
});

test("when a primary reports a lock's queue to the deadlock detector, it merges waiters that cannot be deadlocked into one entry per lock mode", (t) => {
  const scene = new Scene();
  scene.ask('k', 0, 2);
  for (const mode of [exclusive, protectedRead, exclusive]) scene.ask('k', 2, 6, mode);
  scene.ask('k', 1, 5);
  scene.ask('k', 2, 6);
  t.deepEqual(
    scene
      .after(500)
      .report()[0]
      ?.waits.map(({ flow, mode, sequence }) => [flow, mode, sequence]),
    [
      [0, exclusive, 2],
      [0, protectedRead, 3],
      [2, exclusive, 5],
    ],
  );
});

test("when a primary reports a lock's queue to the deadlock detector, a reader that waits to upgrade is listed ahead of new lock requests", (t) => {
  const scene = new Scene();
  const nothing = scene.ask('k', 0, 2, nullMode);
  const reader = scene.ask('k', 1, 4, protectedRead);
  scene.ask('k', 2, 6, protectedRead);
  scene.ask('k', 2, 7);
  scene.convert(nothing, exclusive);
  scene.convert(reader, exclusive);
  t.deepEqual(
    scene
      .after(500)
      .report()[0]
      ?.waits.map(({ flow, mode, converts }) => [flow, mode, converts]),
    [
      [2, exclusive, { epoch: 1, operation: 2 }],
      [3, exclusive, null],
      [1, exclusive, null],
    ],
  );
});

test('a report for deadlock detection shows keys as printable, truncated text', (t) => {
  const scene = new Scene();
  for (const key of ['\xff\n', 'x'.repeat(300)]) {
    scene.ask(key, 0, 2);
    scene.ask(key, 1, 5);
  }
  t.deepEqual(
    scene
      .after(500)
      .report()
      .map(({ key }) => key),
    ['\ufffd\ufffd', `${'x'.repeat(99)}…`],
  );
});

function ownersOf(session: number, flows: readonly number[]): OwnerFilter {
  const owners = new OwnerFilter();
  for (const flow of flows) owners.addOwner({ session: `${session}`.repeat(32), flow });
  return owners;
}

/** Flows 1 to `count` of session 0 read `long`, and as many flows of session 1 wait to write it. */
function crowded(count: number): { scene: Scene; flows: number[] } {
  const scene = new Scene();
  const flows = Array.from({ length: count }, (_, at) => at + 1);
  for (const flow of flows) scene.ask('long', 0, flow * 2, protectedRead);
  for (const flow of flows) scene.ask('long', 1, flow * 2 + 1);
  return { scene, flows };
}

test('when a primary reports its lock holders to the deadlock detector, it omits locks that have no waiters', (t) => {
  const scene = waiting();
  scene.ask('uncontended', 2, 8);
  t.deepEqual([...holdersReport(scene.primaries(), 500)].at(-1)?.holders?.buckets, ownersOf(0, [1]).buckets);
});

test('when the deadlock detector asks a primary about one waiter, the reply merges the thousands of waiters ahead of it into one entry', (t) => {
  const { scene } = crowded(5000);
  const pages = [...waitsReport(scene.after(500).primaries(), 500, ownersOf(1, [4000]))];
  t.deepEqual(
    pages.flatMap(({ locks }) => locks.flatMap(({ waits }) => waits.map(({ flow }) => flow))),
    [0, 4000],
  );
  t.is(scene.lookups, 2, 'each session is decoded once, not once per request');
});

test("a report for deadlock detection is reassembled intact when one lock's waiters span several pages", (t) => {
  const { scene, flows } = crowded(3000);
  scene.ask('short', 0, 2);
  scene.ask('short', 1, 3);
  const owners = ownersOf(0, flows);
  for (const bucket of ownersOf(1, flows).buckets) owners.add(bucket);
  const round = new ReportRound(1, [7], 0);
  const sizes: number[] = [];
  for (const page of waitsReport(scene.after(500).primaries(), 500, owners)) {
    sizes.push(page.locks.reduce((sum, lock) => sum + entriesOf(lock), 0));
    round.add(7, page, 0);
  }
  t.deepEqual(sizes, [PAGE_ENTRIES_MAX, PAGE_ENTRIES_MAX, 6002 - 2 * PAGE_ENTRIES_MAX]);
  t.true(round.isOver);
  t.deepEqual(
    round.locks.map(({ key, grants, waits }) => [key, grants.map(({ flow }) => flow), waits.map(({ flow }) => flow)]),
    [
      ['long', flows, flows],
      ['short', [1], [1]],
    ],
  );
});

test('a primary marks its report to the deadlock detector as partial if it steps down or loses its read lease', (t) => {
  const { scene, flows } = crowded(3000);
  scene.ask('short', 0, 2);
  scene.ask('short', 1, 3);
  const primaries = scene.after(500).primaries();
  const report = waitsReport(primaries, 500, ownersOf(1, flows));
  report.next();
  primaries[3] = null;
  const rest = [...report];
  t.deepEqual(
    rest.flatMap(({ locks }) => locks.map(({ key }) => key)),
    ['long'],
  );
  t.true(rest.at(-1)?.isPartial);
  scene.leased = false;
  t.like([...waitsReport(scene.primaries(), 500, ownersOf(1, flows))], [{ isLast: true, isPartial: true, locks: [] }]);
});
