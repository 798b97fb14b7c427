import test from 'ava';
import type { Policy, PolicyChange } from '../../../src/base/policies.ts';
import { remarksOn, remarksOnRollback } from '../../../src/cli/policy/remarks.ts';

test('policy set remarks on changes that start or stop recording or evicting other keys', (t) => {
  const policies: Policy[] = [
    { prefix: 'app/', history: 3, historyTtlMs: 1000, historySinceMs: 1 },
    { prefix: 'app/tokens/', history: 'off' },
    { prefix: 'cache/', quotaBytes: 2 ** 20, eviction: 'lru' },
    { prefix: 'cache/holds/', quotaBytes: 2 ** 20 },
  ];
  const cases: [string, PolicyChange, RegExp][] = [
    ['app/keys/', { history: 'off' }, /remain until they expire/],
    ['other/', { history: 'off' }, /has no exemption/],
    ['cache/holds/', { quotaBytes: 'off' }, /quota of 'cache\/', which evicts/],
    ['app/tokens/', { history: 'off' }, /^$/],
    ['app/keys/', { history: 'inherit' }, /^$/],
    ['app/keys/', { quotaBytes: 2 ** 20 }, /^$/],
  ];
  for (const [prefix, change, remark] of cases) t.regex(remarksOn(prefix, change, policies).join(), remark, prefix);
});

test('policy set says how far a rollback reaches back after it has restarted a history', (t) => {
  const old = { prefix: 'app/', history: 3, historyTtlMs: 1000, historySinceMs: 1 };
  const restarted = { bookVersion: 2, policies: [{ ...old, history: 9, historySinceMs: 2 }] };
  const before: Policy[] = [old, { prefix: 'app/tokens/', history: 'off' }];
  t.regex(remarksOnRollback('app/tokens/', before, restarted).join(), /'app\/', .* cannot reach back/);
  t.regex(remarksOnRollback('app/', before, { ...restarted, earlierHistories: [old] }).join(), /applies history=3 /);
  t.deepEqual(remarksOnRollback('app/', [], restarted), []);
  t.deepEqual(remarksOnRollback('app/', before, { bookVersion: 2, policies: before }), []);
});
