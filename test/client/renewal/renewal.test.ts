/** L4: tests the main thread's side of renewal. The test plays the nodes, the clock and the renewal thread. */
import test from 'ava';
import type { ConnectOptions } from '../../../src/client/input/options.ts';
import type { LockLoss } from '../../../src/client/locks/held-lock.ts';
import type { Lock } from '../../../src/client/locks/lock.ts';
import { LeaseBoard } from '../../../src/client/renewal/lease-board.ts';
import { Pulse } from '../../../src/client/renewal/pulse.ts';
import type { LockBrokenListener, RenewalEnd, RenewalHost, RenewalWork } from '../../../src/client/renewal/work.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { leaseRejectionText } from '../../../src/protocol/error-texts.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { number } from '../../../tools/fuzz/world/frames.ts';
import { A, ATTACHMENT, B, C, ClientWorld, NOTHING_THERE, type NodeEnd } from '../support/world.ts';

const LEASE_MS = 3000;
const BUDGET_MS = 1000;
/** A time long after every heartbeat of these tests. */
const LATER_MS = 1_000_000;
/** The wire code of KV_BAD_REQUEST. */
const BAD_REQUEST = 4;

class ScriptedThread implements RenewalHost {
  readonly originMs = 500_000;
  readonly begun: RenewalWork[] = [];
  ended = 0;
  fail: (error: KeyvalError) => void = () => undefined;
  notify: LockBrokenListener = () => undefined;

  begin(work: RenewalWork, failed: (error: KeyvalError) => void, notify: LockBrokenListener): RenewalEnd {
    this.notify = notify;
    this.begun.push(work);
    this.fail = failed;
    return () => {
      this.ended += 1;
      return Promise.resolve();
    };
  }

  get work(): RenewalWork {
    return this.begun[0] as RenewalWork;
  }

  /** The shared board. Both threads use the same clock origin in these tests. */
  get board(): LeaseBoard {
    return new LeaseBoard(this.work.leases, this.originMs);
  }

  get pulse(): Pulse {
    return new Pulse(this.work.pulse, this.originMs);
  }

  /** Reports that the main thread's heartbeat is overdue by another `ms`. */
  stall(ms: number): void {
    this.pulse.ran(ms, LATER_MS);
  }
}

interface Holder {
  readonly world: ClientWorld;
  readonly thread: ScriptedThread;
  readonly lock: Lock;
  readonly losses: LockLoss[];
}

/** Acquires the lock of `key` in partition 0, whose primary is A. */
async function locked(world: ClientWorld, key: string, operation = 5n): Promise<Lock> {
  const taking = world.client.lock(key);
  await world.rest();
  const asked = world.end(A).only();
  await world.end(A).say(op.LKDK, asked.messageId, number(8, ATTACHMENT + operation), NOTHING_THERE);
  return taking;
}

async function holder(options: ConnectOptions = {}): Promise<Holder> {
  const thread = new ScriptedThread();
  const settings = { leaseMs: LEASE_MS, hangBudgetMs: BUDGET_MS, ...options };
  const world = await ClientWorld.connected({ version: 1, primaries: [0] }, settings, thread);
  await world.attach(A, 'key');
  const lock = await locked(world, 'key');
  const losses: LockLoss[] = [];
  lock.on('lost', (loss) => losses.push(loss));
  return { world, thread, lock, losses };
}

test("a client's first lock starts the lease renewal thread and passes it the endpoints and session ID", async (t) => {
  const thread = new ScriptedThread();
  const options = { leaseMs: LEASE_MS, hangBudgetMs: BUDGET_MS, name: 'me' };
  const world = await ClientWorld.connected({ version: 1, primaries: [0] }, options, thread);
  await world.attach(A, 'key');
  t.is(thread.begun.length, 0);
  await locked(world, 'key');
  await locked(world, 'other', 6n);
  t.is(thread.begun.length, 1);
  const { endpoints, login, session, leaseMs, hangBudgetMs } = thread.work;
  t.deepEqual(endpoints, [A, B, C]);
  t.deepEqual(
    { name: login.name, cluster: login.cluster, secret: login.secret },
    { name: 'me', cluster: 'keyval', secret: null },
  );
  t.deepEqual(session, world.client.dispatcher.session.id);
  t.deepEqual({ leaseMs, hangBudgetMs }, { leaseMs: LEASE_MS, hangBudgetMs: BUDGET_MS });
  t.true(thread.board.untilMs(0) > 0, 'the attached partition has a lease on the shared board');
});

test('the renewal thread starts only if the lease at the grant is below mainRenewalLeaseMs', async (t) => {
  const thread = new ScriptedThread();
  const world = await ClientWorld.connected({ version: 1, primaries: [0] }, { leaseMs: LEASE_MS }, thread);
  const { session } = world.client.dispatcher;
  session.mainRenewalLeaseMs = LEASE_MS;
  await world.attach(A, 'key');
  await locked(world, 'key');
  t.is(thread.begun.length, 0);
  session.mainRenewalLeaseMs = LEASE_MS + 1;
  await locked(world, 'other', 6n);
  t.is(thread.begun.length, 1);
});

test("renewal: 'main' starts no renewal thread", async (t) => {
  const { thread } = await holder({ renewal: 'main' });
  t.is(thread.begun.length, 0);
});

test("a lock's expiry is extended as soon as the background thread renews its lease", async (t) => {
  const { world, thread, lock } = await holder();
  const { board } = thread;
  board.renew(0, board.stamp(0), 2 * LEASE_MS);
  await world.pass(LEASE_MS + 100);
  t.true(lock.held);
  t.false(lock.signal.aborted);
  await world.pass(LEASE_MS);
  t.false(lock.held);
  t.true(lock.signal.aborted);
});

test('the main thread tells the lease renewal thread when a lease is renewed or a session is lost', async (t) => {
  const { world, thread, lock } = await holder();
  await world.pass(LEASE_MS / 3);
  await world.end(A).kept(world.end(A).only(), [0], []);
  t.true(thread.board.untilMs(0) > LEASE_MS);
  const stamp = thread.board.stamp(0);
  await world.pass(LEASE_MS / 3);
  await world.end(A).kept(world.end(A).only(), [], []);
  t.is(thread.board.untilMs(0), 0);
  thread.board.renew(0, stamp, 9 * LEASE_MS);
  t.is(thread.board.untilMs(0), 0, 'a late renewal does not revive the lost attachment');
  t.false(lock.held);
});

test('a lock is lost when the renewal thread learns that the node no longer knows the session', async (t) => {
  const { thread, lock, losses } = await holder();
  const { board } = thread;
  board.forget(0, board.stamp(0));
  t.false(lock.held, 'the loss is visible without an event-loop turn');
  t.is(losses[0]?.cause, 'session');
});

test("after a main-thread hang, the client releases its lock before it sends a write with that lock's token", async (t) => {
  const { world, thread, lock, losses } = await holder();
  thread.stall(BUDGET_MS);
  t.true(lock.held, 'a stall of exactly the budget is allowed');
  thread.stall(1);
  const write = world.client.put('key', 'late', { fence: { key: 'key', token: lock.token } });
  t.deepEqual(
    losses.map(({ cause }) => cause),
    ['hang'],
  );
  t.false(lock.held);
  t.true(lock.signal.aborted);
  t.regex(losses[0]?.error.message ?? '', /the main thread was blocked for 1001 ms, longer than hangBudgetMs \(1000\)/);
  await world.rest();
  const asked = world.end(A).asked();
  t.deepEqual(
    asked.map(({ opcode }) => opcode),
    ['ULKK', 'PUTK'],
  );
  await world.end(A).fail(asked[1] as never, 32);
  await t.throwsAsync(write);
});

test('a main-thread hang invalidates the locks already held, but not a lock granted right afterwards', async (t) => {
  const { world, thread, lock, losses } = await holder();
  const taking = world.client.lock('other');
  await world.rest();
  const asked = world.end(A).only();
  await world.pass(1);
  thread.stall(BUDGET_MS + 1);
  await world.end(A).say(op.LKDK, asked.messageId, number(8, ATTACHMENT + 9n), NOTHING_THERE);
  const other = await taking;
  t.is(losses[0]?.cause, 'hang');
  t.false(lock.held);
  t.true(other.held);
  await world.pass(BUDGET_MS / 2);
  t.true(other.held);
});

test('a periodic timer reports held locks as lost after the main thread has been blocked for too long', async (t) => {
  const { world, thread, losses } = await holder();
  thread.stall(BUDGET_MS + 1);
  await world.pass(BUDGET_MS / 10);
  t.is(losses[0]?.cause, 'hang');
  t.is(thread.pulse.stalledMs, 0);
});

test('a main thread with regular heartbeats is never considered hung', async (t) => {
  const { world, thread, lock } = await holder();
  for (let passed = 0; passed < 20 * BUDGET_MS; passed += 100) {
    thread.stall(100);
    thread.board.renew(0, thread.board.stamp(0), passed + LEASE_MS);
    await world.pass(100);
  }
  t.true(lock.held);
});

test('if the renewal thread fails, the client warns once and the main thread continues to renew', async (t) => {
  const { world, thread, lock } = await holder();
  const warnings: KeyvalError[] = [];
  world.client.on('warning', (error) => warnings.push(error));
  thread.fail(new KeyvalError('KV_INTERNAL', 'it failed'));
  t.deepEqual(
    warnings.map(({ message }) => message),
    ['it failed'],
  );
  await world.pass(LEASE_MS / 3);
  await world.end(A).kept(world.end(A).only(), [0], []);
  await world.pass(LEASE_MS - 100);
  t.true(lock.held);
});

test('the client emits a warning if the renewal thread fails for a lock with a custom leaseMs', async (t) => {
  const thread = new ScriptedThread();
  const table = { version: 1, primaries: [0] };
  const world = await ClientWorld.connected(table, { leaseMs: LEASE_MS, hangBudgetMs: BUDGET_MS }, thread);
  const warnings: KeyvalError[] = [];
  world.client.on('warning', (warning) => warnings.push(warning));
  const taking = world.client.lock('key', { leaseMs: 2 * LEASE_MS });
  await world.rest();
  const node = world.end(A); // This is the connection of the session with the lock's lease.
  await node.welcome(table);
  await node.done(node.only(), ATTACHMENT);
  await node.say(op.LKDK, node.only().messageId, number(8, ATTACHMENT + 5n), NOTHING_THERE);
  const lock = await taking;
  const failure = new KeyvalError('KV_INTERNAL', 'out of order');
  thread.fail(failure);
  t.deepEqual(warnings, [failure]);
  t.true(lock.held);
});

test("if the cluster is recreated with a maximum lease duration below the client's current lease, the client switches to a shorter lease", async (t) => {
  const thread = new ScriptedThread();
  const world = await ClientWorld.connected({ version: 1, primaries: [0] }, {}, thread);
  const node = world.end(A);
  await world.attach(A, 'key');
  await locked(world, 'key');
  world.client.dispatcher.attachmentLost(0, 'the cluster was bootstrapped again');
  const taking = world.client.lock('key');
  await world.rest();
  await node.say(op.FAIL, node.only().messageId, number(2, BAD_REQUEST), leaseRejectionText(10_000, 2000));
  await node.done(node.only(), ATTACHMENT + 10n);
  await node.say(op.LKDK, node.only().messageId, number(8, ATTACHMENT + 11n), NOTHING_THERE);
  const lock = await taking;
  t.deepEqual(
    thread.begun.map(({ leaseMs, hangBudgetMs }) => [leaseMs, hangBudgetMs]),
    [
      [10_000, 5000],
      [2000, 1000],
    ],
  );
  t.is(thread.ended, 1);
  thread.board.renew(0, thread.board.stamp(0), world.time.monotonicMs() + 10_000);
  await world.pass(1900);
  t.true(lock.held);
  await world.pass(100);
  t.false(lock.held, 'a late renewal under the previous lease does not count');
});

test('closing the client stops the renewal thread', async (t) => {
  const { world, thread } = await holder();
  const closing = world.client.close();
  await world.rest();
  for (let passed = 0; passed < 3000; passed += 50) await world.pass(50);
  await closing;
  t.is(thread.ended, 1);
});

/** Acquires the lock of `key` in a separate session with its own lease. `main` is the main session's connection. */
async function apart(): Promise<{ world: ClientWorld; thread: ScriptedThread; lock: Lock; main: NodeEnd }> {
  const thread = new ScriptedThread();
  const table = { version: 1, primaries: [0] };
  const world = await ClientWorld.connected(table, { leaseMs: 10 * LEASE_MS, hangBudgetMs: BUDGET_MS }, thread);
  await world.attach(A, 'key');
  const main = world.end(A);
  const taking = world.client.lock('key', { leaseMs: LEASE_MS });
  await world.rest();
  const node = world.end(A);
  await node.welcome(table);
  await node.done(node.only(), ATTACHMENT + 2n);
  await node.say(op.LKDK, node.only().messageId, number(8, ATTACHMENT + 5n), NOTHING_THERE);
  return { world, thread, lock: await taking, main };
}

const overrun: Readonly<Record<string, [run: (thread: ScriptedThread, world: ClientWorld) => void, text: RegExp]>> = {
  hang: [(thread) => thread.stall(BUDGET_MS + 1), /the main thread was blocked for 1001 ms/],
  lease: [
    (_, { time }) => {
      const nowMs = time.monotonicMs() + LEASE_MS;
      time.monotonicMs = () => nowMs;
    },
    /the lease expired without a renewal/,
  ],
};

for (const [cause, [run, text]] of Object.entries(overrun)) {
  test(`L4, L9: a fenced write is not sent after its lock with a custom leaseMs is lost (cause: ${cause})`, async (t) => {
    for (const fenceOf of [(lock: Lock) => lock, ({ key, token }: Lock) => ({ key, token })]) {
      const { world, thread, lock, main } = await apart();
      const fence = fenceOf(lock);
      const writing = world.client.put('key', 'in time', { fence });
      await world.rest();
      await main.done(main.only(), ATTACHMENT + 6n);
      await writing;
      run(thread, world);
      const late = world.client.put('key', 'late', { fence });
      await t.throwsAsync(late, { code: 'KV_FENCED', message: text });
      await world.rest();
      t.deepEqual(main.asked(), [], 'the write is not sent, because it could overtake the release');
      const asked = world
        .end(A)
        .asked()
        .map(({ opcode }) => opcode);
      t.true(asked.includes('ULKK'));
      t.false(lock.held);
    }
  });
}

test('L9: a write fenced by an already released lock with a custom leaseMs fails without being sent', async (t) => {
  const { world, lock, main } = await apart();
  await lock.release();
  const late = world.client.put('key', 'late', { fence: lock });
  await t.throwsAsync(late, { code: 'KV_FENCED', message: /was already released/ });
  t.deepEqual(main.asked(), []);
});

test("the client's limit on main-thread hangs (hangBudgetMs) also applies to a lock with a custom leaseMs", async (t) => {
  const thread = new ScriptedThread();
  const table = { version: 1, primaries: [0] };
  const world = await ClientWorld.connected(table, { hangBudgetMs: 5000 }, thread);
  const taking = world.client.lock('key', { leaseMs: 1000 });
  await world.rest();
  const node = world.end(A);
  await node.welcome(table);
  await node.done(node.only(), ATTACHMENT);
  await node.say(op.LKDK, node.only().messageId, number(8, ATTACHMENT + 5n), NOTHING_THERE);
  await taking;
  t.like(thread.work, { leaseMs: 1000, hangBudgetMs: 5000 });
});

test('the measured duration of a main-thread stall is accurate to within one heartbeat interval', async (t) => {
  for (const hangBudgetMs of [100, 730, 5000, 20_000])
    for (const phaseMs of [0, 7, 19, 130, 249, 499]) {
      const { world, thread } = await holder({ leaseMs: 60_000, hangBudgetMs });
      await world.pass(phaseMs);
      const startMs = world.time.monotonicMs();
      // The renewal thread's previous check preceded the stall by 500 ms.
      thread.pulse.ran(500 + hangBudgetMs, startMs + hangBudgetMs);
      t.true(thread.pulse.stalledMs <= hangBudgetMs);
      t.true(thread.pulse.stalledMs >= hangBudgetMs - Math.max(20, hangBudgetMs / 20) - 1);
    }
});

test('maxHoldMs takes effect without timers while the renewal thread serves a blocked main thread', async (t) => {
  const { world, thread, lock, losses } = await holder();
  await world.client.lock('key', { within: lock, maxHoldMs: 500, fetch: false });
  const startMs = world.time.monotonicMs();
  thread.board.renew(0, thread.board.stamp(0), startMs + 3 * LEASE_MS);
  world.time.monotonicMs = () => startMs + 500;
  t.true(lock.signal.aborted && lock.held);
  world.time.monotonicMs = () => startMs + 500 + LEASE_MS;
  t.false(lock.held);
  t.is(losses[0]?.cause, 'max-hold');
});

test("the renewal thread knows a re-entry's maxHoldMs only until that handle is released", async (t) => {
  const { world, thread, lock } = await holder();
  const nowMs = world.client.dispatcher.ports.clock.monotonicMs();
  const inner = await world.client.lock('key', { within: lock, fetch: false, maxHoldMs: 5000 });
  t.deepEqual(
    [4999, 6000].map((ms) => thread.pulse.isPastLimit(nowMs + ms)),
    [false, true],
  );
  await inner.release();
  t.false(thread.pulse.isPastLimit(nowMs + 6000));
});

test('a notice from the renewal thread ends a stall of the main thread, but does not excuse a hang', async (t) => {
  const { world, thread, lock, losses } = await holder();
  await world.pass(1);
  thread.stall(BUDGET_MS);
  thread.notify(0, 1n);
  thread.stall(BUDGET_MS);
  t.true(lock.held, 'the work that the notice causes is not added to the stall');
  thread.stall(1);
  thread.notify(0, 1n);
  await world.rest();
  t.like(losses, [{ cause: 'hang' }]);
});

test('the renewal thread is told which cluster the client uses', async (t) => {
  const { thread } = await holder();
  t.is(thread.work.clusterId, 'c1');
});
