import test from 'ava';
import { forbiddenText, User } from '../../../src/node/access/user.ts';

test('a key cannot add lines to an error message or reverse its text', (t) => {
  const key = Buffer.from('a\n\x1b\u2028\u2029\u202e\u2066b');
  t.regex(forbiddenText(new User('app'), 'read', key), /for 'a\ufffd{6}b';/);
});

test('a * in a prefix is literal, and a rejection says so only if it was meant to cover the key', (t) => {
  const user = new User('app', { read: ['shöp/*', 'eu/*/orders'], lock: ['*'] });
  t.true(user.may('read', Buffer.from('shöp/*1')));
  for (const [right, key, hasHint] of [
    ['read', 'shöp/1', true],
    ['read', 'eu/7/orders', true],
    ['lock', 'any', true],
    ['read', 'other/1', false],
    ['write', 'shöp/1', false],
  ] as const) {
    t.false(user.may(right, Buffer.from(key)));
    t.is(forbiddenText(user, right, Buffer.from(key)).includes('matches only a literal *'), hasHint, `${right} ${key}`);
  }
});
