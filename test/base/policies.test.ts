import test from 'ava';
import { historyPolicyOf, type Policy } from '../../src/base/policies.ts';

test('the longest prefix with a history setting decides whether a key is recorded', (t) => {
  const policies: Policy[] = [
    { prefix: 'app/', history: 10 },
    { prefix: 'app/cache/', quotaBytes: 2 ** 20 },
    { prefix: 'app/tokens/', history: 'off' },
    { prefix: 'app/tokens/public/', history: 3 },
  ];
  const prefixOf = (key: string) => historyPolicyOf(policies, Buffer.from(key))?.prefix;
  t.is(prefixOf('app/cache/a'), 'app/');
  t.is(prefixOf('app/tokens'), 'app/');
  t.is(prefixOf('app/tokens/a'), undefined);
  t.is(prefixOf('app/tokens/public/a'), 'app/tokens/public/');
  t.is(prefixOf('other'), undefined);
});
