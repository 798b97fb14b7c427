import test from 'ava';
import { KeyQueues } from '../../src/base/key-queues.ts';
import fc from '../helpers/fast-check.ts';

interface Member {
  readonly keys: readonly number[];
}

test('when items wait in FIFO queues for several keys, an item can proceed as soon as no earlier item needs any of its keys', async (t) => {
  const steps = fc.array(fc.oneof(fc.uniqueArray(fc.nat(4), { minLength: 1, maxLength: 3 }), fc.nat(20)));
  const property = fc.property(steps, (list) => {
    const queues = new KeyQueues<number, Member>();
    const members: Member[] = [];
    const reported: Member[] = [];
    for (const step of list) {
      if (typeof step === 'number') {
        for (const member of members.splice(step % (members.length || 1), 1)) reported.push(...queues.leave(member));
      } else {
        const member = { keys: step };
        members.push(member);
        if (queues.join(member)) reported.push(member);
      }
      for (const [index, member] of members.entries()) {
        const isBlocked = members.slice(0, index).some(({ keys }) => keys.some((key) => member.keys.includes(key)));
        t.is(reported.filter((one) => one === member).length, isBlocked ? 0 : 1);
      }
    }
  });
  await t.notThrowsAsync(() => fc.assert(property));
});
