/** A name that cannot fit in a key is rejected before any work that grows with its length. */
import test from 'ava';
import { KeySpace } from '../../src/adapters/key-space.ts';
import { describeValue } from '../../src/base/option-table.ts';
import { FileNode } from '../helpers/node.ts';

const file = new FileNode();
const LONG = '/'.repeat(70_000);

test.serial(
  'an oversized lock, barrier or key name is rejected before the client spends time escaping it',
  async (t) => {
    const kv = await file.client();
    const calls: Record<string, () => unknown> = {
      consume: () => kv.rateLimiter('limit', { limit: 1, windowMs: 1000 }).consume(LONG),
      countDown: () => kv.latch('latch', 1).countDown(LONG),
      barrier: () => kv.barrier(LONG, 1),
      lockManager: () => kv.lockManager(LONG),
      lock: () => kv.lock(LONG),
      register: () => kv.register(LONG, ''),
      'cached get': () => kv.get(LONG, { reads: 'cached' }),
    };
    const { replace } = String.prototype;
    t.teardown(() => void Object.assign(String.prototype, { replace }));
    String.prototype.replace = function (this: string, ...given: unknown[]): string {
      if (this.length >= LONG.length) t.fail('the name was transformed');
      return Reflect.apply(replace, this, given);
    };
    for (const [name, call] of Object.entries(calls))
      await t.throwsAsync(async () => call(), { code: 'KV_BAD_KEY' }, name);
    t.true(new KeySpace('cache/').keyOf(LONG).length < 1000, 'an adapter shortens the name instead');
    const error = await kv.locks.request(LONG, () => t.fail()).catch((reason) => reason);
    t.like(error, { name: 'NotSupportedError' });
  },
);

test.serial('describeValue() does not reveal the credentials in a very long URL', (t) => {
  t.is(describeValue(`keyval://anna:secret@host${LONG}`), "'keyval…'");
});
