import test from 'ava';
import { KeyvalError } from '../../../../src/errors.ts';
import { readHistory } from '../../../../src/testing/checkers/history/history-reader.ts';
import { linesOf } from '../support/lines.ts';

const META = '{"t":"meta","fmt":"kvh/1"}';
const CALL = '{"t":"call","id":1,"p":"c","ts":5,"f":"get","k":"k"}';
const RET = '{"t":"ret","id":1,"ts":9,"r":"ok","o":{"v":"a"}}';

function call(fields: object): string {
  return JSON.stringify({ t: 'call', id: 1, p: 'c', ts: 5, k: 'k', ...fields });
}

function ret(fields: object): string {
  return JSON.stringify({ t: 'ret', id: 1, ts: 9, r: 'ok', ...fields });
}

test('readHistory combines the line for a request and the line for its reply into one operation', (t) => {
  const { operations } = readHistory([META, CALL, RET], 'h');
  t.is(operations.length, 1);
  const [get] = operations;
  t.like(get, {
    id: 1,
    client: 'c',
    kind: 'get',
    key: 'k',
    level: 'lin',
    line: 2,
    call: 5,
    ret: 9,
    outcome: 'ok',
    found: 'a',
  });
});

test("readHistory accepts lines in any order and ignores empty lines and lines of type 'note'", (t) => {
  const { operations, meta } = readHistory(
    [RET, '', '{"t":"note","crash":"n1"}', CALL, '{"t":"meta","fmt":"kvh/1","late":7}'],
    'h',
  );
  t.like(operations[0], { outcome: 'ok', found: 'a', line: 4 });
  t.is(meta.lateNs, 7);
});

test('by default, readHistory gives an operation with an unknown outcome an infinite end time', (t) => {
  const unanswered = linesOf([{ f: 'put', a: { v: 'x' }, call: 1 }]);
  const unknown = linesOf([{ f: 'put', a: { v: 'x' }, call: 1, ret: 3, r: 'unknown' }]);
  for (const lines of [unanswered, unknown]) {
    t.like(readHistory(lines, 'h').operations[0], { outcome: 'unknown', call: 1, ret: Number.POSITIVE_INFINITY });
  }
});

test("readHistory widens an operation's time interval by the clock skew and, if it got no reply, the maximum delay", (t) => {
  const lines = linesOf(
    [
      { f: 'put', a: { v: 'x' }, call: 100 },
      { f: 'get', call: 100, ret: 200, o: { v: null } },
    ],
    { late: 50, skew: 20 },
  );
  const [put, get] = readHistory(lines, 'h').operations;
  t.like(put, { call: 90, ret: 160, sentAt: 100, answeredAt: Number.POSITIVE_INFINITY });
  t.like(get, { call: 90, ret: 210, sentAt: 100, answeredAt: 200 });
});

test('a history without a metadata line is read with zero clock skew, unbounded request delay and no initial keys', (t) => {
  const { meta } = readHistory([CALL], 'h');
  t.like(meta, { skewNs: 0, driftPpm: 0, lateNs: Number.POSITIVE_INFINITY, denyFree: false, ttlNs: undefined });
  t.is(meta.initial.size, 0);
});

const malformed: readonly [name: string, lines: readonly string[], message: RegExp][] = [
  ['invalid JSON', [CALL, '{"t":'], /^h:2: .*JSON/],
  ['a line that is not an object', ['[1]'], /^h:1: the line must be an object$/],
  ['an unknown line type', ['{"t":"kall"}'], /^h:1: "t" is "kall"/],
  ['an unknown format version', ['{"t":"meta","fmt":"kvh/2"}'], /^h:1: "fmt" is "kvh\/2"/],
  ['two meta lines', [META, META], /^h:2: the history has more than one "meta" line$/],
  ['a clock drift that is out of range', ['{"t":"meta","fmt":"kvh/1","driftPpm":1000000}'], /^h:1: "driftPpm"/],
  ['an initial value that is not a string', ['{"t":"meta","fmt":"kvh/1","init":{"a":1}}'], /^h:1: "a" is 1/],
  ['an unknown operation', [call({ f: 'gett' })], /^h:1: "f" is "gett"/],
  ['an unknown consistency level', [call({ f: 'get', lvl: 'strict' })], /^h:1: "lvl" is "strict"/],
  ['a call without an ID', ['{"t":"call","p":"c","ts":5,"f":"get","k":"k"}'], /^h:1: "id" is missing/],
  ['a duplicate call ID', [CALL, CALL], /^h:2: id 1 has more than one "call" line/],
  ['a fractional timestamp', [call({ f: 'get', ts: 1.5 })], /^h:1: "ts" is 1.5/],
  ['a call without a key', [call({ f: 'get', k: undefined })], /^h:1: "k" is missing/],
  ['a put without a value', [call({ f: 'put', a: {} })], /^h:1: "v" is missing/],
  ['a put of null', [call({ f: 'put', a: { v: null } })], /^h:1: "v" is null/],
  ['a negative TTL', [call({ f: 'put', a: { v: 'a', ttl: -1 } })], /^h:1: "ttl" is -1/],
  ['a cas without a condition', [call({ f: 'cas', a: { to: 'b' } })], /^h:1: a cas needs "from" or "ver"$/],
  ['a negative version', [call({ f: 'cas', a: { ver: '-1', to: 'b' } })], /^h:1: "ver" is "-1"/],
  ['a release without a token', [call({ f: 'release', a: { s: 's' } })], /^h:1: "token" is missing/],
  ['an unknown outcome', [CALL, ret({ r: 'timeout' })], /^h:2: "r" is "timeout"/],
  ['a get reply without a value', [CALL, ret({ o: {} })], /^h:2: "v" is missing/],
  [
    'a cas reply without a result',
    [call({ f: 'cas', a: { from: null, to: 'b' } }), ret({ o: {} })],
    /^h:2: "ok" is missing/,
  ],
  [
    'a lock grant without a token',
    [call({ f: 'acquire', a: { s: 's', ttl: 1 } }), ret({ o: { got: true } })],
    /^h:2: "token" is missing/,
  ],
  ['a set element that is not a string', [call({ f: 'sread' }), ret({ o: { es: [1] } })], /^h:2: "es" is \[1\]/],
  ['two replies to one call', [CALL, RET, RET], /^h:3: id 1 has more than one "ret" line$/],
  ['a reply that is earlier than its call', [CALL, ret({ ts: 4, o: { v: null } })], /^h:2: .*before its call at 5$/],
  ['a reply without a call', [META, RET, call({ id: 2, f: 'get' })], /^h:2: id 1 has a "ret" line but no "call" line$/],
  ['only a meta line', [META], /^h:1: the history contains no operations$/],
  ['no lines', [], /^h:0: the history contains no operations$/],
];

for (const [name, lines, message] of malformed) {
  test(`readHistory rejects a history with ${name}`, (t) => {
    t.throws(() => readHistory(lines, 'h'), { instanceOf: KeyvalError, code: 'KV_USAGE', message });
  });
}
