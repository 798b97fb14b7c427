import test from 'ava';
import type { Policy, PolicyChange } from '../../../src/base/policies.ts';
import { remarksOn } from '../../../src/cli/policy/remarks.ts';

test('policy set remarks on changes that start or stop recording or evicting other keys', (t) => {
  const policies: Policy[] = [
    { prefix: 'app/', history: 3, historyTtlMs: 1000, historySinceMs: 1 },
    { prefix: 'app/tokens/', history: 'off' },
    { prefix: 'cache/', quotaBytes: 2 ** 20, eviction: 'lru' },
    { prefix: 'cache/holds/', quotaBytes: 2 ** 20 },
  ];
  const cases: [string, PolicyChange, RegExp][] = [
    ['app/keys/', { history: 'off' }, /remain until they expire/],
    ['app/tokens/', { history: 'inherit' }, /history of 'app\/' now applies, .* cannot reach back/],
    ['other/', { history: 'off' }, /has no exemption/],
    ['cache/holds/', { quotaBytes: 'off' }, /quota of 'cache\/', which evicts/],
    ['app/tokens/', { history: 'off' }, /^$/],
    ['app/keys/', { history: 'inherit' }, /^$/],
    ['app/keys/', { quotaBytes: 2 ** 20 }, /^$/],
  ];
  for (const [prefix, change, remark] of cases) t.regex(remarksOn(prefix, change, policies).join(), remark, prefix);
});
