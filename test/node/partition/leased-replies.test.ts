/** R12: a reply to a lease read is sent only if the lease still holds at the end of the event-loop turn. */
import { setImmediate as turnOfLoop } from 'node:timers/promises';
import test from 'ava';
import { Connection } from '../../../src/node/connection/connection.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import { EpochLease } from '../../../src/node/partition/epoch-lease.ts';
import { LeasedReplies } from '../../../src/node/partition/leased-replies.ts';
import { DONE } from '../../../src/protocol/opcode.ts';
import { decodeChunks } from '../../helpers/decode.ts';
import { FakeChannel } from '../../helpers/fake-channel.ts';
import { ManualTurn } from '../../helpers/manual-turn.ts';
import { Caller } from '../support/caller.ts';
import { contextOf } from '../support/context.ts';

class World {
  /** `context.nowMs` is the time at the start of the turn, and `clockMs` is the current time. */
  readonly context: NodeContext = contextOf({
    nowMs: 100,
    log: { write: (_level: string, event: string): void => void this.logged.push(event) },
  });
  clockMs = 100;
  untilMs = 600;
  readonly logged: string[] = [];
  readonly lease: EpochLease = new EpochLease(
    contextOf({ touch: () => this.clockMs, members: { leaseUntilMs: () => this.untilMs } }),
  );
  readonly answers: LeasedReplies = new LeasedReplies(this.context, this);

  constructor() {
    this.lease.setGrantors([1]);
  }

  /** Simulates a clock jump, after which the node voids its pending replies. */
  jumped = false;

  checkClocks(): void {
    this.context.nowMs = this.clockMs;
    if (this.jumped) this.answers.void();
  }
}

test('R12: a read reply is sent if the read lease is still valid at the end of the event-loop iteration', (t) => {
  const world = new World();
  const caller = new Caller();
  t.true(world.answers.may(world.lease, caller));
  world.clockMs = 599;
  world.answers.endOfTurn();
  t.false(caller.closed);
  t.is(caller.frames.beforeFlush, null);
});

test('R12: a node closes a connection if the read lease expires before its read reply is sent', (t) => {
  const world = new World();
  const asked = new Caller();
  const other = new Caller();
  t.true(world.answers.may(world.lease, asked));
  t.true(world.answers.may(world.lease, asked));
  world.clockMs = 600;
  world.answers.endOfTurn();
  t.true(asked.closed);
  t.regex(asked.failure, /stalled for longer than its read lease/);
  t.false(other.closed);
  t.deepEqual(world.logged, ['this process slept past its leases']);
  world.answers.endOfTurn();
  t.is(world.logged.length, 1, 'the next turn is another');
});

test('R12: read replies are not sent if any read lease that they relied on has expired', (t) => {
  const world = new World();
  const longer = new EpochLease(contextOf({ members: { leaseUntilMs: () => 2000 } }));
  longer.setGrantors([1]);
  const caller = new Caller();
  t.true(world.answers.may(longer, caller));
  t.true(world.answers.may(world.lease, caller));
  world.clockMs = 700;
  world.answers.endOfTurn();
  t.true(caller.closed);
});

test('R12: when the clock jumps, a node discards the read replies that it prepared in the current event-loop iteration, but serves later reads', (t) => {
  const world = new World();
  const asked = new Caller();
  t.true(world.answers.may(world.lease, asked));
  world.jumped = true;
  world.answers.endOfTurn();
  t.true(asked.closed);
  world.jumped = false;
  world.answers.void();
  const next = new Caller();
  t.true(world.answers.may(world.lease, next));
  world.answers.endOfTurn();
  t.false(next.closed);
});

test('R12: when its read lease is about to expire, a primary checks the clock before every read', (t) => {
  const world = new World();
  world.context.nowMs = 500;
  world.clockMs = 590;
  const caller = new Caller();
  t.true(world.answers.may(world.lease, caller));
  world.clockMs = 600;
  t.false(world.answers.may(world.lease, new Caller()));
  world.answers.endOfTurn();
  t.false(caller.closed);
});

test('R12: no read is served if the read lease expired before the event-loop iteration began', (t) => {
  const world = new World();
  world.untilMs = 100;
  t.false(world.answers.may(world.lease, new Caller()));
});

/** A real connection whose event-loop turn never ends, so that only an early flush sends its replies. */
function connectionOf(world: World) {
  const channel = new FakeChannel();
  const handler = { frame: () => undefined, badLength: () => undefined, closed: () => undefined };
  const connection = new Connection(1, channel, new ManualTurn().turn, handler, () => world.clockMs);
  channel.handler = connection;
  const read = (): void => {
    if (world.answers.may(world.lease, connection)) connection.frames.write(DONE, 1);
  };
  const sendLarge = (): void => connection.sendLarge(2, { value: new Uint8Array(10), isStored: () => true }, 1, 1, 0);
  const sent = (): string[] => decodeChunks([channel.sent]).map(({ opcode }) => opcode);
  return { channel, connection, read, sendLarge, sent };
}

for (const [clockMs, outcome] of [
  [599, 'sends a read reply whose lease is valid'],
  [600, 'discards a read reply whose lease has expired'],
] as const) {
  const isValid = clockMs < 600;

  test(`R12: a socket that drains before the end of the turn ${outcome}`, (t) => {
    const world = new World();
    const { connection, read, sent } = connectionOf(world);
    read();
    world.clockMs = clockMs;
    connection.drained();
    t.deepEqual(sent(), [isValid ? 'DONE' : 'FAIL']);
  });

  test(`R12: a large value that starts before the end of the turn ${outcome}`, async (t) => {
    const world = new World();
    const { channel, read, sendLarge, sent } = connectionOf(world);
    read();
    sendLarge();
    world.clockMs = clockMs;
    await turnOfLoop();
    t.deepEqual([sent().includes('DONE'), sent().includes('GOTK'), channel.destroyed], [isValid, isValid, !isValid]);
  });

  test(`R12: a large value that ends before the end of the turn ${outcome}`, async (t) => {
    const world = new World();
    const { channel, read, sendLarge, sent } = connectionOf(world);
    sendLarge();
    channel.holds = true;
    await turnOfLoop();
    channel.drain();
    await turnOfLoop();
    read();
    world.clockMs = clockMs;
    channel.holds = false;
    channel.drain();
    await turnOfLoop();
    t.deepEqual([sent().includes('DONE'), channel.destroyed], [isValid, !isValid]);
  });
}
