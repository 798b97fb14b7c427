import test from 'ava';
import type { EncodedPolicyChange as PolicyChange } from '../../src/base/policies.ts';
import type { Applied, ClusterMap } from '../../src/cluster/cluster-map.ts';
import { decodeCommand, decodeMap, encodeCommand, encodeMap } from '../../src/cluster/cluster-map-codec.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import { mapOf } from '../helpers/cluster-maps.ts';
import fc from '../helpers/fast-check.ts';

const MIB = 2 ** 20;
const EMPTY = mapOf({ addresses: ['a:1', 'b:1', 'c:1'] });
const EXEMPT = { history: 'off', isExempt: true } as const;

function set(clusterMap: ClusterMap, prefix: string, change: PolicyChange, nowMs = 1000): Applied {
  return applyCommand(clusterMap, { kind: 'policy', prefix, nowMs, ...change });
}

test('a change retains the other fields of a policy, and removing the last rule restores the map without policies', (t) => {
  const withHistory = set(EMPTY, 'a/', { history: 3 }).clusterMap;
  const withBoth = set(withHistory, 'a/', { quotaBytes: MIB }, 2000).clusterMap;
  const expected = { prefix: 'a/', quotaBytes: MIB, history: 3, historyTtlMs: 30 * 86_400_000, historySinceMs: 1000 };
  t.deepEqual(withBoth.policies, [expected]);
  t.is(set(withBoth, 'a/', { history: 3, quotaBytes: MIB }, 3000).clusterMap, withBoth);
  t.like(set(withBoth, 'a/', { historyTtlMs: 5000 }, 3000).clusterMap.policies, [{ history: 3, historySinceMs: 3000 }]);
  const removed = set(withBoth, 'a/', { quotaBytes: 'off', history: 'off' }).clusterMap;
  t.deepEqual(removed, { ...EMPTY, version: EMPTY.version + 3 });
});

test('removing a history restarts the enclosing one, whose rules now apply to its keys', (t) => {
  const nested = ['a', 'a/', 'a/b/'].reduce((map, prefix) => set(map, prefix, { history: 3 }).clusterMap, EMPTY);
  const { policies } = set(nested, 'a/b/', { history: 'off' }, 2000).clusterMap;
  t.deepEqual(
    policies?.map(({ historySinceMs }) => historySinceMs),
    [1000, 2000],
  );
});

test('a changed history retains the weakest rules since its keys have been recorded', (t) => {
  const DAY = 86_400_000;
  const earlierAfter = (...changes: [string, PolicyChange, number][]) =>
    changes.reduce((map, change) => set(map, ...change).clusterMap, set(EMPTY, 'a/', { history: 3 }).clusterMap)
      .earlierHistories;
  const rules = { prefix: 'a/', history: 3, historyTtlMs: 30 * DAY, historySinceMs: 1000 };
  t.is(earlierAfter(['a/', { quotaBytes: MIB }, 2000]), undefined);
  t.deepEqual(earlierAfter(['a/', { history: 9 }, 2000], ['a/', { quotaBytes: MIB }, 3000]), [rules]);
  t.deepEqual(earlierAfter(['a/', { history: 1, historyTtlMs: DAY }, 2000], ['a/', { history: 9 }, 3000]), [
    { ...rules, history: 1, historyTtlMs: DAY },
  ]);
  t.deepEqual(earlierAfter(['a/', { history: 9 }, 2000], ['a/', { history: 20 }, 31 * DAY]), [
    { ...rules, history: 9, historySinceMs: 2000 },
  ]);
  t.deepEqual(earlierAfter(['a/b/', { history: 9 }, 2000]), [{ ...rules, prefix: 'a/b/' }]);
  t.deepEqual(earlierAfter(['a/b/', { history: 2 }, 2000], ['a/b/', { history: 'off' }, 3000]), [
    { ...rules, history: 2 },
  ]);
  for (const [prefix, pause] of [
    ['a/', { history: 'off' }],
    ['a/b/', EXEMPT],
  ] as const) {
    const resume = { history: prefix === 'a/' ? 3 : 'off' } as const;
    t.is(earlierAfter(['a/', { history: 9 }, 2000], [prefix, pause, 3000], [prefix, resume, 4000]), undefined);
  }
  const held = set({ ...EMPTY, settings: { ...EMPTY.settings, clusterVersion: 9 } }, 'a/', { history: 3 }).clusterMap;
  t.false('earlierHistories' in set(held, 'a/', { history: 9 }, 2000).clusterMap);
});

test('an exemption outlasts other changes, and its removal restarts the enclosing history', (t) => {
  const exempt = set(set(EMPTY, 'a/', { history: 3 }).clusterMap, 'a/b/', EXEMPT, 2000).clusterMap;
  t.like(exempt.policies, [{ historySinceMs: 1000 }, { history: 'off' }]);
  t.is(set(exempt, 'a/b/', EXEMPT).clusterMap, exempt);
  t.regex(set(exempt, 'a/b/', { historyTtlMs: 1000 }).refused ?? '', /has no history/);
  t.deepEqual(set(exempt, 'a/b/', { quotaBytes: MIB }).clusterMap.policies?.[1], {
    prefix: 'a/b/',
    quotaBytes: MIB,
    history: 'off',
  });
  t.deepEqual(set(exempt, 'a/', { history: 'off' }).clusterMap.policies, [{ prefix: 'a/b/', history: 'off' }]);
  t.like(set(exempt, 'a/b/', { history: 'off' }, 3000).clusterMap.policies, [{ historySinceMs: 3000 }, undefined]);
  t.like(set(exempt, 'a/b/', { history: 3 }, 3000).clusterMap.policies, [
    { historySinceMs: 1000 },
    { historySinceMs: 3000 },
  ]);
  const inner = set(exempt, 'a/b/c/', { history: 3 }).clusterMap;
  t.deepEqual(set(inner, 'a/b/c/', { history: 'off' }, 3000).clusterMap.policies, exempt.policies);
});

test('eviction needs a quota on the same prefix, and is removed together with it', (t) => {
  const cache = set(EMPTY, 'a/', { quotaBytes: MIB, eviction: 'lru' }).clusterMap;
  const policiesAfter = (change: PolicyChange) => set(cache, 'a/', change).clusterMap.policies;
  t.deepEqual(policiesAfter({ quotaBytes: 2 * MIB }), [{ prefix: 'a/', quotaBytes: 2 * MIB, eviction: 'lru' }]);
  t.deepEqual(policiesAfter({ eviction: 'ttl' }), [{ prefix: 'a/', quotaBytes: MIB, eviction: 'ttl' }]);
  t.deepEqual(policiesAfter({ eviction: 'inherit' }), [{ prefix: 'a/', quotaBytes: MIB }]);
  t.is(policiesAfter({ quotaBytes: 'off' }), undefined);
  t.regex(set(cache, 'a/b/', { eviction: 'lru' }).refused ?? '', /requires a quota on the same prefix/);
  t.regex(set(cache, 'a/', { quotaBytes: 'off', eviction: 'lru' }).refused ?? '', /requires a quota/);
});

test('cluster version 9 accepts no exemption and no eviction, in a command or in a map', (t) => {
  const atVersion9 = (map: ClusterMap): ClusterMap => ({ ...map, settings: { ...map.settings, clusterVersion: 9 } });
  for (const change of [EXEMPT, { quotaBytes: MIB, eviction: 'lru' } as const]) {
    t.is(set(atVersion9(EMPTY), 'a/', change).refused, 'the command requires cluster version 10');
    t.is(decodeMap(encodeMap(atVersion9(set(EMPTY, 'a/', change).clusterMap))), null);
  }
  t.not(decodeMap(encodeMap(atVersion9(set(EMPTY, 'a/', { history: 1 }).clusterMap))), null);
});

test('an invalid change names its cause and changes nothing', (t) => {
  const cases: [string, PolicyChange, RegExp][] = [
    ['a', {}, /is empty/],
    ['a', { quotaBytes: MIB - 1 }, /at least 1048576 bytes/],
    ['a', { quotaBytes: MIB + 0.5 }, /an integer/],
    ['a', { quotaBytes: MIB, eviction: 'none' as 'lru' }, /'lru', 'ttl' or 'inherit'/],
    ['a', { history: 0 }, /from 1 to 100, got 0/],
    ['a', { history: 101 }, /from 1 to 100, got 101/],
    ['a', { history: 1, historyTtlMs: 999 }, /from 1 second/],
    ['a', { historyTtlMs: 1000 }, /has no history/],
    ['a', { history: 'off', historyTtlMs: 1000 }, /cannot have a TTL/],
    ['', { history: 1 }, /empty prefix/],
    ['é'.repeat(129), { history: 1 }, /at most 256 bytes, got 258/],
    ['a\0', { history: 1 }, /zero byte/],
    ['a\ud800', { history: 1 }, /Unicode/],
    ['.schedules/a', { quotaBytes: MIB }, /rest of its name/],
    ['.keyval-history/', { quotaBytes: MIB }, /rest of its name/],
  ];
  for (const [prefix, change, cause] of cases) {
    const { clusterMap, refused } = set(EMPTY, prefix, change);
    t.is(clusterMap, EMPTY);
    t.regex(refused ?? '', cause);
  }
});

test('a map holds 64 policies, which can still be changed', (t) => {
  const full = Array.from({ length: 64 }).reduce<ClusterMap>(
    (map, _, at) => set(map, `${at}/`, { history: 1 }).clusterMap,
    EMPTY,
  );
  t.regex(set(full, 'more/', { history: 1 }).refused ?? '', /at most 64 policies/);
  t.is(set(full, '0/', { history: 2 }).refused, null);
  t.is(set(full, 'more/', { history: 'off' }).refused, null);
});

test('the frozen encodings of the command and of the policies in the map do not change', (t) => {
  const command = { kind: 'policy', prefix: 'a/', nowMs: 7, quotaBytes: 'off', history: 3 } as const;
  t.is(Buffer.from(encodeCommand(command)).toString(), '["policy","a/",7,0,3,""]');
  const overrides = { ...command, ...EXEMPT, quotaBytes: MIB, eviction: 'lru' } as const;
  t.is(Buffer.from(encodeCommand(overrides)).toString(), '["policy","a/",7,1048576,0,"",1,"lru"]');
  const clusterMap = set(applyCommand(EMPTY, command).clusterMap, '', { quotaBytes: MIB }).clusterMap;
  const items = JSON.parse(Buffer.from(encodeMap(clusterMap)).toString());
  t.is(JSON.stringify(items.at(-1)), '[["",0,1048576,"",""],["a/",7,"",3,2592000000]]');
  for (const damaged of [[], items.at(-1).toReversed(), [['a', 0, '', '', '']], [['a', 0, 5, '', '']]])
    t.is(decodeMap(Buffer.from(JSON.stringify(items.with(-1, damaged)))), null);
});

test('commands and the maps that they produce survive encoding', async (t) => {
  const command = fc.record(
    {
      kind: fc.constant('policy' as const),
      prefix: fc.constantFrom('', 'a', 'a/\n', '\uffee', '😀', '\ufeff"'),
      nowMs: fc.nat(),
      quotaBytes: fc.constantFrom('off' as const, MIB, 2 ** 50),
      history: fc.constantFrom('off' as const, 1, 100),
      isExempt: fc.constant(true),
      eviction: fc.constantFrom('lru' as const, 'ttl' as const, 'inherit' as const),
      historyTtlMs: fc.constantFrom(1000, 3650 * 86_400_000),
    },
    { requiredKeys: ['kind', 'prefix', 'nowMs'], noNullPrototype: true },
  );
  await fc.assert(
    fc.property(fc.array(command), (commands) => {
      for (const one of commands) t.deepEqual(decodeCommand(encodeCommand(one)), one);
      const clusterMap = commands.reduce((map, one) => applyCommand(map, one).clusterMap, EMPTY);
      t.deepEqual(decodeMap(encodeMap(clusterMap)), clusterMap);
    }),
  );
});
