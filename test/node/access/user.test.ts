import test from 'ava';
import { forbiddenText, User } from '../../../src/node/access/user.ts';

test('a key cannot add lines to an error message or reverse its text', (t) => {
  const key = Buffer.from('a\n\x1b\u2028\u2029\u202e\u2066b');
  t.regex(forbiddenText(new User('app'), 'read', key), /for 'a\ufffd{6}b';/);
});
