/** Errors in a users file report their line and column, and never show a value. */
import test from 'ava';
import { parseUsers } from '../../../src/node/access/users-document.ts';
import { refusal } from '../../helpers/refusal.ts';
import { HASH, usersText } from '../../helpers/users.ts';

for (const [users, expected] of [
  ['{"name":"a","password":"swordfish"}', /:2:24: a user must be an object with/],
  ['{"name":"a","passwordHash":"swordfish"}', /:2:28: "passwordHash" must be a hash/],
  ['{"name":"a","passwordHash":swordfish}', /unexpected text; strings .* need double quotes/],
  ['{"name":"a:swordfish"}', /"name" must be 1 to 64/],
  ['{"name":"a","read":"app/"}', /a right must be a list/],
  ['{"name":"a","read":["caf\ufffd"]}', /save the file as UTF-8/],
  ['{"name":"a","read":[],"read":[""]}', /duplicate property "read"/],
  ['{"name":"a"},{"name":"a"}', /the same "name"/],
  ['{"name":"a","certificate":"c"},{"name":"b","certificate":"c"}', /the same "certificate"/],
  [`{"name":"a","passwordHash":"${HASH}"}`, /must have a "seed"/],
] as const) {
  test(`an invalid users file is rejected with line and column: ${users.slice(0, 40)}`, (t) => {
    const text = refusal(() => parseUsers(`{"users":[\n${users}]}`, 'u.json'));
    t.regex(text, /^KV_USAGE: --users: u\.json:\d+:\d+: /);
    t.regex(text, expected);
    t.notRegex(text, /swordfish/);
  });
}

test('a users file that is truncated at any offset is rejected', (t) => {
  const text = usersText([{ name: 'a', read: [''] }]);
  t.like(parseUsers(text, 'u').users, [{ name: 'a', read: [''] }]);
  for (let end = 0; end < text.length; end += 1)
    t.throws(() => parseUsers(text.slice(0, end), 'u'), { code: 'KV_USAGE' });
});
