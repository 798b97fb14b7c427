import { readFileSync } from 'node:fs';
import test from 'ava';
import { parseChange, parsePolicyFile } from '../../../src/cli/policy/changes.ts';

const MIB = 2 ** 20;

test('parseChange accepts sizes, durations, off and the empty prefix', (t) => {
  t.deepEqual(parseChange(['', 'quota=1.5g']), { prefix: '', change: { quotaBytes: 1536 * MIB } });
  t.deepEqual(parseChange(['A=b/', 'Quota = OFF', 'history=10', 'history-ttl=30d']), {
    prefix: 'A=b/',
    change: { quotaBytes: 'off', history: 10, historyTtlMs: 30 * 86_400_000 },
  });
});

test('parseChange names the cause of each invalid input', (t) => {
  const cases: [string[], RegExp][] = [
    [[], /missing PREFIX/],
    [['quota=1G'], /missing PREFIX/],
    [['quota=1G', 'history=3'], /missing PREFIX/],
    [['a/'], /missing NAME=VALUE/],
    [['a/', '1G'], /expected NAME=VALUE, got '1G'/],
    [['a/', 'qouta=1G'], /unknown setting 'qouta'; did you mean quota\?/],
    [['a/', 'constructor=1'], /expected one of quota, eviction, history, history-ttl/],
    [['a/', 'quota='], /quota must be a size/],
    [['a/', 'quota=-1G'], /quota must be a size .* got '-1G'/],
    [['a/', 'quota=1G', 'quota=2G'], /only once/],
    [['a/', 'quota=0'], /at least/],
    [['a/', 'eviction=none'], /eviction must be lru, ttl or inherit/],
    [['a/', 'history=inherit', 'history-ttl=1d'], /cannot have a TTL/],
    [['a/', 'history=1.5'], /history must be a number/],
    [['a/', 'history=101'], /100/],
    [['a/', 'history-ttl=off'], /history-ttl must be a duration/],
    [['é'.repeat(129), 'quota=1G'], /256/],
  ];
  for (const [operands, message] of cases) t.throws(() => parseChange(operands), { code: 'KV_USAGE', message });
});

test('parsePolicyFile puts longer prefixes first, and ignores the state of the listed cluster', (t) => {
  const policies = [
    { prefix: '', quotaBytes: MIB, use: { usedBytes: 7 } },
    { prefix: 'a/', history: 3, historyTtlMs: 86_400_000, historySinceMs: 1 },
  ];
  t.deepEqual(parsePolicyFile(JSON.stringify({ policies }), 'p.json'), [
    { prefix: 'a/', change: { history: 3, historyTtlMs: 86_400_000 } },
    { prefix: '', change: { quotaBytes: MIB } },
  ]);
});

test('parsePolicyFile gives the position and the cause of each error', (t) => {
  const second = (policy: string): string => `{"policies":[{"prefix":"a/","quotaBytes":${MIB}},\n${policy}]}`;
  const cases: [string, RegExp][] = [
    ['', /^p\.json:1:1: expected a value/],
    ['[]', /^p\.json:1:1: expected an object with the list "policies"/],
    [second('null'), /^p\.json:2:1: a policy must be an object/],
    [second('{"prefix":"b/","quota":1}'), /^p\.json:2:\d+: the field "quota" is unknown; a policy must be an object/],
    [second('{"prefix":"b/","quotaBytes":"1G"}'), /^p\.json:2:29: "quotaBytes" must be a number/],
    [second('{"prefix":"b/","quotaBytes":5}'), /^p\.json:2:1: .*at least/],
    [second('{"prefix":"b/","eviction":"lru"}'), /requires "quotaBytes"/],
    [second('{"prefix":"b/","history":"inherit"}'), /must be a number or "off"/],
    [second('{"prefix":"b/"}'), /^p\.json:2:1: .*is empty/],
    [second('{"prefix":"b/","historyTtlMs":5000}'), /requires "history"/],
    [second(`{"prefix":"a/","quotaBytes":${MIB}}`), /^p\.json:2:1: the prefix 'a\/' appears twice/],
  ];
  for (const [text, message] of cases) t.throws(() => parsePolicyFile(text, 'p.json'), { code: 'KV_USAGE', message });
});

test('examples/policies.json has the quotas of the production configuration', (t) => {
  const commands = readFileSync('docs/operations/production.md', 'utf8').matchAll(
    /policy set '(.*)' (quota=\w+)(?: (eviction=\w+))?/g,
  );
  t.deepEqual(
    parsePolicyFile(readFileSync('examples/policies.json', 'utf8'), ''),
    [...commands].map((match) => parseChange(match.slice(1).filter((operand) => operand !== undefined))),
  );
});
