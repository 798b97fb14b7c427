import test from 'ava';
import { ATOMIC_JSON_BYTES_MAX, atomicResultToJson, parseAtomicJson } from '../../src/documents/atomic-json.ts';
import type { KeyvalError } from '../../src/errors.ts';

const bytes = (text: string): Buffer => Buffer.from(text, 'latin1');

test('parseAtomicJson parses every kind of transaction operation without rounding 64-bit integers', (t) => {
  const text = `{"operations": [
    {"check": "a", "revision": 18446744073709551615}, {"check": "a", "revision": "0"},
    {"check64": "/w==", "value64": "_-8"}, {"check": "a", "exists": false}, {"get": "é"},
    {"value": "", "put": "b", "ttlMs": 5}, {"put": "c", "value64": "YW\\nJj", "ephemeral": true}, {"delete": "d"},
    {"incr": "e", "by": 9007199254740993, "min": "-9223372036854775808", "max": 1e3, "ttlMs": "7"}
  ]}`;
  t.deepEqual(parseAtomicJson(text), [
    { check: bytes('a'), revision: 2n ** 64n - 1n },
    { check: bytes('a'), revision: 0n },
    { check: bytes('\xff'), value: bytes('\xff\xef') },
    { check: bytes('a'), exists: false },
    { get: Buffer.from('é') },
    { put: bytes('b'), value: bytes(''), ttlMs: 5 },
    { put: bytes('c'), value: bytes('abc'), ephemeral: true },
    { delete: bytes('d') },
    { incr: bytes('e'), by: 2n ** 53n + 1n, min: -(2n ** 63n), max: 1000n, ttlMs: 7 },
  ]);
});

test('parseAtomicJson accepts byte order marks, CRLF and UTF-16', (t) => {
  const text = '\uFEFF[\r\n\t{"get": "é"}\r\n]\r\n';
  for (const input of [text, Buffer.from(text), Buffer.from(text, 'utf16le'), Buffer.from(text, 'utf16le').swap16()])
    t.deepEqual(parseAtomicJson(input), [{ get: Buffer.from('é') }]);
});

test('the error for an invalid transaction operation names its index and field', (t) => {
  const cases: Record<string, RegExp> = {
    null: /expected an object, got null/,
    '["get"]': /expected an object, got a list/,
    '{"get":"a","constructor":1}': /unknown field 'constructor'; get accepts no other fields/,
    '{"get":12345678901234567890}': /get must be a string, got 12345678901234567890$/,
    '{"expire":"a"}': /expire requires the field ttlMs/,
    '{"expire":"a","ttlMs":"0"}': /ttlMs must be a positive number of milliseconds, got '0'$/,
    '{"put":"a","value":"a","ttlMs":null}': /ttlMs must be a positive number of milliseconds, got null$/,
    '{"incr":"a","by":"000000000000000000001"}': /by must be an integer/,
    '{"set":"a"}': /exactly one of .* got none/,
    '{"put":"a","delete":"a"}': /got put and delete/,
    '{"get":"a","get64":"YQ=="}': /got get and get64/,
    '{"put":"a"}': /put requires the field value/,
    '{"put":"a","value":1}': /value must be a string, got 1/,
    '{"put":"a","value":"a","value64":"YQ=="}': /not both/,
    '{"put":"a","value":"a","ttl":5}': /unknown field 'ttl'; put accepts .*ttlMs/,
    '{"put":"a","value":"a","ttlMs":1e999}': /ttlMs must be/,
    '{"get":"a","__proto__":{}}': /unknown field '__proto__'/,
    '{"put":"a","value64":"hello world"}': /value64 is not valid base64; pass text as value$/,
    '{"put":"a","value64":"YQ==YQ=="}': /value64 is not valid base64/,
    '{"get":"\\ud800"}': /get contains an unpaired surrogate/,
    '{"check":"a","exists":"false"}': /exists must be true or false/,
    '{"check":"a","revision":-1}': /revision must be an integer from 0/,
    '{"check":"a","revision":""}': /revision must be/,
    '{"incr":"a","by":9223372036854775808}': /by must be .* got 9223372036854775808$/,
    '{"incr":"a","by":1.5}': /by must be/,
    '{"incr":"a","by":1e18}': /by must be/,
    '{"incr":"a","max":null}': /max must be/,
  };
  for (const [operation, message] of Object.entries(cases)) {
    const error = t.throws<KeyvalError>(() => parseAtomicJson(`[{"get":"a"},${operation}]`), { message }, operation);
    t.like(error, { code: 'KV_USAGE', index: 1 });
    t.regex(error.message, /^operation 1: /);
  }
});

test('parseAtomicJson rejects an invalid or oversized document', (t) => {
  const cases: [string | Buffer, string, RegExp][] = [
    [' \n', 'KV_USAGE', /is empty/],
    ['[]', 'KV_USAGE', /at least one operation/],
    ['{"get":"a"}', 'KV_USAGE', /must be a list/],
    ['{"operations":[{"get":"a"}],"fence":1}', 'KV_USAGE', /unknown field 'fence'/],
    ['[{"get":"a"},\n]', 'KV_USAGE', /line 2, column 1: .*trailing comma/],
    ['[{"get":"a","get":"b"}]', 'KV_USAGE', /duplicate property "get"/],
    ['['.repeat(100_000), 'KV_USAGE', /nested/],
    [bytes('[{"get":"\xe9"}]'), 'KV_USAGE', /not valid UTF-8/],
    [`[${'0,'.repeat(100_000)}0]`, 'KV_TOO_LARGE', /4096 writes/],
    [Buffer.alloc(ATOMIC_JSON_BYTES_MAX + 1), 'KV_TOO_LARGE', /exceeds/],
  ];
  for (const [input, code, message] of cases) t.throws(() => parseAtomicJson(input), { code, message });
});

test('atomicResultToJson encodes integers as decimal strings and binary values in base64', (t) => {
  const values = [bytes('a'), bytes(''), null, bytes('\xff')];
  t.deepEqual(atomicResultToJson({ revision: 2n ** 60n, sum: 0n, values }), {
    revision: '1152921504606846976',
    sum: '0',
    values: ['a', '', null, { value64: '/w==' }],
  });
});
