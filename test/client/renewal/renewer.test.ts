/**
 * L4: tests which renewals the renewal thread sends when the main thread is late. The test plays the nodes and the
 * clock.
 */
import test, { type ExecutionContext } from 'ava';
import { LeaseBoard } from '../../../src/client/renewal/lease-board.ts';
import { Pulse } from '../../../src/client/renewal/pulse.ts';
import { checkIntervalMs, Renewer } from '../../../src/client/renewal/renewer.ts';
import { A, type Asked, B, C, ClientWorld } from '../support/world.ts';

const LEASE_MS = 3000;
const LATE_MS = (LEASE_MS * 5) / 12;
const BUDGET_MS = 2000;
const LOOK_MS = 200;
const primaryA = { version: 1, primaries: [0, 1] };
const primaryB = { version: 2, primaries: [1, 1] };

/** A Renewer on a client whose own session is not attached, so that the client sends no renewals itself. */
class Thread {
  readonly world: ClientWorld;
  readonly board: LeaseBoard = LeaseBoard.of(2, 1_000_000);
  readonly pulse: Pulse = Pulse.create(1_000_000);
  readonly renewer: Renewer;

  constructor(world: ClientWorld, hangBudgetMs: number) {
    this.world = world;
    const { dispatcher } = world.client;
    this.pulse.tick(this.nowMs);
    this.renewer = new Renewer({ dispatcher, board: this.board, pulse: this.pulse, hangBudgetMs });
  }

  static async on(t: ExecutionContext, hangBudgetMs: number = BUDGET_MS): Promise<Thread> {
    const thread = new Thread(await ClientWorld.connected(primaryA, { leaseMs: LEASE_MS }), hangBudgetMs);
    t.teardown(() => void thread.renewer.close());
    return thread;
  }

  get nowMs(): number {
    return this.world.time.monotonicMs();
  }

  attach(partition: number): void {
    this.board.begin(partition, this.nowMs + LEASE_MS);
  }

  /** Advances time one check interval at a time, with or without main-thread heartbeats. */
  async pass(ms: number, ticks = true): Promise<void> {
    for (let passed = 0; passed < ms; passed += LOOK_MS) {
      if (ticks) this.pulse.tick(this.nowMs);
      await this.world.pass(LOOK_MS);
    }
  }

  keep(endpoint: string): Asked {
    return this.world.end(endpoint).only();
  }
}

test('the lease renewal thread wakes up more often if the lease or the allowed main-thread hang is short', (t) => {
  t.is(checkIntervalMs(10_000, 5000), 500);
  t.is(checkIntervalMs(60_000, Number.POSITIVE_INFINITY), 500);
  t.is(checkIntervalMs(3000, 60_000), 250);
  t.is(checkIntervalMs(3000, 500), 50);
  t.is(checkIntervalMs(100, 100), 20);
});

test('the renewal thread sends nothing while the main thread renews on time', async (t) => {
  const thread = await Thread.on(t);
  thread.attach(0);
  for (let round = 0; round < 6; round += 1) {
    await thread.pass(1000);
    thread.board.affirm(0, thread.nowMs + LEASE_MS);
  }
  for (const node of [A, B, C]) t.deepEqual(thread.world.end(node).asked(), []);
});

test('the renewal thread renews a lease that the main thread has not renewed on time', async (t) => {
  const thread = await Thread.on(t);
  thread.attach(0);
  thread.attach(1);
  await thread.pass(LATE_MS);
  const askedAtMs = thread.nowMs;
  const [toA, toB] = [thread.keep(A), thread.keep(B)];
  t.deepEqual([toA.opcode, toB.opcode], ['KEEP', 'KEEP']);
  await thread.world.pass(LOOK_MS);
  t.deepEqual(thread.world.end(A).asked(), [], 'no retry is sent while a reply may be in flight');
  await thread.world.end(A).kept(toA, [0], []);
  const untilMs = thread.board.untilMs(0);
  t.true(
    untilMs <= askedAtMs + LEASE_MS && untilMs > askedAtMs + LEASE_MS - 2 * LOOK_MS,
    'the delay of the reply does not extend the lease',
  );
  t.true(thread.board.untilMs(1) < untilMs, 'only the partition in the reply is renewed');
});

test('L3: the renewal thread retries an unanswered renewal well before the lease expires', async (t) => {
  const thread = await Thread.on(t);
  thread.attach(0);
  await thread.pass(LATE_MS);
  const firstAtMs = thread.nowMs;
  const lost = thread.keep(A);
  await thread.pass(2 * LOOK_MS);
  const secondAtMs = thread.nowMs;
  t.true(secondAtMs - firstAtMs <= LEASE_MS / 3);
  const second = thread.keep(A);
  await thread.pass(2 * LOOK_MS);
  const third = thread.keep(A);
  await thread.world.end(A).kept(second, [0], []);
  const untilMs = thread.board.untilMs(0);
  t.true(
    untilMs <= secondAtMs + LEASE_MS && untilMs > secondAtMs + LEASE_MS - LOOK_MS,
    'the lease counts from the second request, not the third',
  );
  await thread.world.end(A).kept(lost, [0], []);
  t.is(thread.board.untilMs(0), untilMs, 'the late reply to the first request changes nothing');
  await thread.world.end(A).kept(third, [0], []);
  t.is(thread.board.untilMs(0), untilMs + 2 * LOOK_MS);
  await thread.pass(LATE_MS - LEASE_MS / 12 - LOOK_MS);
  t.deepEqual(thread.world.end(A).asked(), [], 'no further renewal is due');
});

test('when a lease has ended and a new one has started, the renewal thread ignores a late reply to a renewal of the old lease', async (t) => {
  const thread = await Thread.on(t);
  thread.attach(0);
  await thread.pass(LATE_MS + LOOK_MS);
  const keep = thread.keep(A);
  thread.board.end(0);
  thread.board.begin(0, thread.nowMs + 1);
  await thread.world.end(A).kept(keep, [0], []);
  t.true(thread.board.untilMs(0) <= thread.nowMs + 1);
});

test('the renewal thread contacts a new primary as soon as the routing table names it', async (t) => {
  const thread = await Thread.on(t);
  thread.attach(0);
  await thread.pass(LATE_MS + LOOK_MS);
  thread.keep(A);
  await thread.world.end(C).push(primaryB);
  await thread.pass(LOOK_MS);
  const keep = thread.keep(B);
  t.is(keep.opcode, 'KEEP');
  await thread.world.end(B).kept(keep, [], [0]);
  await thread.pass(LOOK_MS);
  const again = thread.keep(B);
  await thread.world.end(B).kept(again, [0], []);
  t.true(
    thread.board.untilMs(0) > thread.nowMs + LEASE_MS - 2 * LOOK_MS,
    'the thread retried until the primary was serving',
  );
});

test('the renewal thread gives up a lease only if the current primary reports it as unknown', async (t) => {
  const thread = await Thread.on(t);
  thread.attach(0);
  thread.attach(1);
  await thread.pass(LATE_MS + LOOK_MS);
  const [toA, toB] = [thread.keep(A), thread.keep(B)];
  await thread.world.end(C).push(primaryB);
  await thread.world.end(A).kept(toA, [], []);
  t.false(thread.board.isForgotten(0));
  await thread.world.end(B).kept(toB, [], []);
  t.true(thread.board.isForgotten(1));
});

test('the renewal thread stops renewing leases while the main thread hangs, and resumes afterwards', async (t) => {
  const thread = await Thread.on(t);
  await thread.pass(BUDGET_MS + 2 * LOOK_MS, false);
  t.true(thread.pulse.stalledMs > BUDGET_MS);
  thread.board.begin(0, thread.nowMs);
  await thread.pass(1000, false);
  t.deepEqual(thread.world.end(A).asked(), []);
  await thread.pass(LOOK_MS);
  t.is(thread.keep(A).opcode, 'KEEP');
});

test('a pause of the entire process does not count as a main-thread hang', async (t) => {
  const thread = await Thread.on(t);
  await thread.pass(LOOK_MS);
  const { time } = thread.world;
  const monotonicMs = time.monotonicMs.bind(time);
  time.monotonicMs = (): number => monotonicMs() + 60_000; // No timer fires during the jump.
  await thread.world.pass(LOOK_MS);
  t.true(thread.pulse.stalledMs <= BUDGET_MS / 2);
});

test('the renewal thread reports a main-thread hang as soon as it exceeds hangBudgetMs', async (t) => {
  const thread = await Thread.on(t);
  await thread.world.pass(LOOK_MS / 4);
  thread.pulse.tick(thread.nowMs);
  await thread.world.pass(BUDGET_MS);
  t.true(thread.pulse.stalledMs <= BUDGET_MS);
  await thread.world.pass(2);
  t.true(thread.pulse.stalledMs > BUDGET_MS);
});

test('the renewal thread renews nothing while a lock is past its maxHoldMs', async (t) => {
  const thread = await Thread.on(t);
  thread.attach(0);
  thread.pulse.setLimit(thread.nowMs + 1);
  await thread.pass(LATE_MS);
  t.deepEqual(thread.world.end(A).asked(), []);
  thread.pulse.setLimit(Number.POSITIVE_INFINITY);
  await thread.pass(LOOK_MS);
  t.is(thread.keep(A).opcode, 'KEEP');
});
