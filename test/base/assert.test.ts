import test from 'ava';
import { AssertionError, assert, unreachable } from '../../src/base/assert.ts';

test('assert passes for a true condition and narrows the type', (t) => {
  const value: string | null = Math.random() < 2 ? 'x' : null;
  assert(value !== null, 'value is there');
  t.is(value.length, 1);
});

test('assert throws an AssertionError with the given message for a false condition', (t) => {
  const error = t.throws(() => assert(1 + 1 === Number('3'), 'sums add up'), { instanceOf: AssertionError });
  t.is(error?.message, 'sums add up');
  t.is(error?.name, 'AssertionError');
});

test('unreachable throws an error that names the unexpected value', (t) => {
  t.throws(() => unreachable('surprise' as never), { instanceOf: AssertionError, message: 'unreachable: surprise' });
});
