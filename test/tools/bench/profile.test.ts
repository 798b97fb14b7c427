/** Tests the self times that are computed from CPU profiles. */
import test from 'ava';
import { type Profile, selfTimes, summaryText } from '../../../tools/bench/profile.ts';

const profile: Profile = {
  nodes: [
    { id: 1, callFrame: { functionName: '(idle)', url: '', lineNumber: -1 } },
    { id: 2, callFrame: { functionName: 'next', url: 'file:///home/x/src/protocol/frame-decoder.ts', lineNumber: 53 } },
    { id: 3, callFrame: { functionName: '', url: 'node:net', lineNumber: 9 } },
    // The same function, called from elsewhere.
    { id: 4, callFrame: { functionName: 'next', url: 'file:///home/x/src/protocol/frame-decoder.ts', lineNumber: 53 } },
  ],
  samples: [2, 3, 1, 4],
  timeDeltas: [1000, 300, 100, 500],
};

test('selfTimes sums the sampled CPU time of each function in a profile', (t) => {
  t.deepEqual(selfTimes([profile]), [
    { name: '(idle)', micros: 500 },
    { name: 'next src/protocol/frame-decoder.ts:54', micros: 300 },
    { name: '(anonymous) node:net:10', micros: 100 },
  ]);
});

test('selfTimes adds up several profiles', (t) => {
  t.is(selfTimes([profile, profile])[0]?.micros, 1000);
});

test('the profile summary gives percentages of busy time, excluding idle time', (t) => {
  const lines = summaryText(selfTimes([profile]), 1).split('\n');
  t.deepEqual(lines, ['busy 44.4 % of 1 ms', ' 75.0 %  next src/protocol/frame-decoder.ts:54']);
});
