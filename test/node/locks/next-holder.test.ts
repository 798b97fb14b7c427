/** L5: what it costs to pass a lock to a waiter, and when that waiter is notified. */

import test from 'ava';
import { WriteKind } from '../../../src/protocol/operations.ts';
import { Planes } from '../support/planes.ts';
import { sessions, type TestSession } from '../support/session.ts';

test('a single log entry releases a lock and grants it to the next waiter', (t) => {
  const planes = new Planes(3, 2);
  const [anna, bert] = sessions(planes, 'a', 'b') as [TestSession, TestSession];
  anna.lock('l', 0);
  planes.settle();
  const [granted = ''] = anna.read();
  const token = /\d+\.\d+/.exec(granted)?.[0] ?? '';
  bert.lock('l', 1000);
  planes.settle();
  bert.read();

  const { log } = planes.primary;
  const { next } = log;
  planes.node(2).stopped = true;
  anna.unlock('l', token);
  planes.settle();
  t.deepEqual(bert.read(), [], 'one copy lacks it');
  planes.node(2).stopped = false;
  planes.settle();
  t.regex(bert.read().join(), /^\d+ LKDK /);
  t.is(log.next, next + 1);
  t.is(log.kind(next), WriteKind.release);
});
