import test from 'ava';
import { machineTime, parseMachineTime } from '../../tools/proc.ts';
import { needs } from '../helpers/needs.ts';

test('parseMachineTime reads the busy and steal time of all CPUs from /proc/stat', (t) => {
  const text = 'cpu  100 20 3 5000 7 4 5 60 0 0\ncpu0 1 1 1 1 1 1 1 1 0 0\n';
  t.deepEqual(parseMachineTime(text), { busyMs: 1320, stolenMs: 600 });
});

test('parseMachineTime reports zero steal time if the kernel omits that column', (t) => {
  t.deepEqual(parseMachineTime('cpu  1 2 3 4'), { busyMs: 60, stolenMs: 0 });
});

needs('linux')('machineTime returns a positive busy time that never decreases', (t) => {
  const before = machineTime();
  const after = machineTime();
  t.true(before.busyMs > 0);
  t.true(after.busyMs >= before.busyMs && after.stolenMs >= before.stolenMs);
});
