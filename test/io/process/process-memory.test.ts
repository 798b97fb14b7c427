import test from 'ava';
import { SystemMemory } from '../../../src/io/process/process-memory.ts';

test('if the process has run out of file descriptors, SystemMemory.sample() returns its previous reading of memory usage', (t) => {
  const memory = new SystemMemory();
  const previous = memory.sample();
  t.true(previous.residentBytes > 0);
  const { memoryUsage } = process;
  t.teardown(() => Object.assign(process, { memoryUsage }));
  const fail = (): never => {
    throw Object.assign(new Error('too many open files'), { code: 'EMFILE' });
  };
  Object.assign(process, { memoryUsage: fail });
  t.is(memory.sample(), previous);
});
