/** R24: a rejection is final, even if an earlier attempt of the same request arrives afterwards. */
import test from 'ava';
import { IF_REVISION } from '../../helpers/bodies.ts';
import { PartitionWorld } from '../support/partition.ts';
import { TestSession, type WriteOptions } from '../support/session.ts';

/** The retry overtakes the first attempt, which its client had marked as the only one when it sent it. */
const retry: WriteOptions = { sequence: 1, onlyAttempt: false };
const delayed: WriteOptions = { sequence: 1, onlyAttempt: true };

interface Scenario {
  /** Makes the request fail. */
  block(other: TestSession): void;
  /** Makes it possible for the request to succeed. */
  unblock(other: TestSession): void;
  send(session: TestSession, options: WriteOptions): string[];
  readonly rejection: RegExp;
}

const scenarios: Record<string, Scenario> = {
  'a put with ifAbsent': {
    block: (other) => other.put('k', 'first'),
    unblock: (other) => other.del('k'),
    send: (session, options) => session.cas('k', '0.0', 'late', options),
    rejection: /DONE refused 9\.4$/,
  },
  'a conditional delete': {
    block: (other) => other.put('k', 'first'),
    unblock: (other) => other.del('k'),
    send: (session, options) => session.del('k', { ...options, flags: IF_REVISION }),
    rejection: /DONE refused 9\.4$/,
  },
  'a conditional expire': {
    block: (other) => other.put('k', 'first'),
    unblock: (other) => other.del('k'),
    send: (session, options) => session.expire('k', 1000, { ...options, flags: IF_REVISION }),
    rejection: /DONE refused 9\.4$/,
  },
  tryLock: {
    block: (other) => other.lock('k', 0),
    unblock: (other) => other.unlock('k', '9.4'),
    send: (session, options) => session.lock('k', 0, options),
    rejection: /FAIL KV_LOCK_BUSY$/,
  },
};

for (const [name, { block, unblock, send, rejection }] of Object.entries(scenarios)) {
  for (const failover of [false, true]) {
    test(`R24: when ${name} is delayed and its retry is rejected, the original request is also rejected on arrival${failover ? ', even at a new primary' : ''}`, (t) => {
      const world = new PartitionWorld({ backups: 2 });
      const [session, other] = [new TestSession(world, 'a'), new TestSession(world, 'b')];
      const replyTo = (options: WriteOptions): string => {
        const immediate = send(session, options);
        world.settle();
        return [...immediate, ...session.read()].join();
      };
      block(other);
      world.settle();
      t.regex(replyTo(retry), rejection);
      unblock(other);
      world.settle();
      if (failover) {
        world.elect(1, 10);
        world.settle();
      }
      t.regex(replyTo(delayed), rejection);
      t.is(world.primary.state.keys.size, 0);
      t.is(world.primary.state.locks.size, 0);
    });
  }

  test(`R24: rejecting ${name} needs no log entry if the client promises not to retry it`, (t) => {
    const world = new PartitionWorld();
    const [session, other] = [new TestSession(world, 'a'), new TestSession(world, 'b')];
    block(other);
    const { next } = world.primary.log;
    t.regex(send(session, { onlyAttempt: true }).join(), rejection);
    t.is(world.primary.log.next, next);
    t.regex(send(session, { onlyAttempt: false }).join(), rejection);
    t.is(world.primary.log.next, next + 1);
  });
}
