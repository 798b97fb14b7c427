/** What a restricted user can learn about other users from the routes that need no permission. */
import test from 'ava';
import { connect } from '../helpers/connect.ts';
import { httpOf } from '../helpers/http.ts';
import { readyNode } from '../helpers/node.ts';
import { secretFile } from '../helpers/secret-file.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

test('no report names another user to a restricted user, but /metrics names it to the scraper', async (t) => {
  const users = usersText([
    { name: 'shop', read: ['shop/'], lock: ['shop/'] },
    { name: 'payroll', read: ['pay/'], lock: ['pay/'] },
    { name: 'prometheus', read: ['.schedules/'] },
  ]);
  const { address } = await readyNode(t, { secret: 's', users: secretFile(t, users) });
  await using payroll = await connect(address, { user: 'payroll', password: PASSWORD });
  await using _lock = await payroll.lock('pay/run');
  await t.throwsAsync(payroll.get('shop/1'), { code: 'KV_FORBIDDEN' });
  const read = async (user: string, path: string): Promise<string> => {
    const { status, bytes } = await httpOf(address, { auth: `${user}:${PASSWORD}` })(`GET ${path}`);
    t.is(status, 200, path);
    return bytes.toString();
  };
  for (const path of ['/metrics', '/status', '/partitions', '/hot-keys', '/top?duration=100ms', '/locks?prefix=shop/'])
    t.notRegex(await read('shop', path), /payroll/, path);
  t.regex(await read('shop', '/metrics'), /^keyval_user_errors_total\{user="\(other\)"\} 1$/m);
  t.regex(await read('shop', '/metrics'), /^keyval_user_requests_total\{user="shop"\} [1-9]/m);
  t.regex(await read('prometheus', '/metrics'), /^keyval_user_errors_total\{user="payroll"\} 1$/m);
});
