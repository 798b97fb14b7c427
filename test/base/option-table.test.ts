/** Tests the validation of option objects: unknown names and values of the wrong type. */
import test from 'ava';
import {
  anything,
  bigint,
  bytes,
  describeValue,
  flag,
  type Kind,
  number,
  OptionTable,
  signal,
  text,
  texts,
} from '../../src/base/option-table.ts';

const table = new OptionTable<{ waitMs?: number; renew?: boolean; label?: string }>('lock', {
  waitMs: number,
  renew: flag,
  label: text,
});

function fault(options: unknown): string | null {
  return table.validate(options as object);
}

test('validate accepts known options with values of the right type', (t) => {
  for (const options of [{}, { waitMs: 5 }, { waitMs: 5, renew: false, label: '' }, Object.create(null)])
    t.is(fault(options), null);
});

test('validate() ignores an option set to undefined, even if its name is unknown', (t) => {
  t.is(fault({ waitMs: undefined, wiatMs: undefined }), null);
});

test('the error for an unknown option suggests the nearest name, or lists all valid names', (t) => {
  t.is(fault({ wiatMs: 5 }), "lock: unknown option 'wiatMs'; did you mean waitMs?");
  t.is(fault({ wait: 5 }), "lock: unknown option 'wait'; did you mean waitMs?", 'the name lacks its unit suffix');
  t.is(fault({ ttlMs: 5 }), "lock: unknown option 'ttlMs'; valid options: waitMs, renew, label");
  t.is(fault({ constructor: 5 }), "lock: unknown option 'constructor'; valid options: waitMs, renew, label");
});

test('validate() also checks options that are inherited from a prototype', (t) => {
  t.is(fault(Object.create({ waitMs: 5 })), null);
  t.is(fault(Object.create({ wiatMs: 5 })), "lock: unknown option 'wiatMs'; did you mean waitMs?");
});

test('the error for a value of the wrong type names the expected type and the actual value', (t) => {
  t.is(fault({ renew: 'no' }), "lock: renew must be true or false, got 'no'");
  t.is(fault({ waitMs: null }), 'lock: waitMs must be a number, got null');
  t.is(fault({ label: new Map() }), 'lock: label must be a string, got a Map');
});

test('validate rejects options that are not a plain object', (t) => {
  class Lock {}
  for (const [given, what] of [
    [null, 'null'],
    [5, '5'],
    ['5', "'5'"],
    [(): void => undefined, 'a function'],
    [[], 'a list'],
    [new Lock(), 'a Lock'],
  ] as const)
    t.is(fault(given), `lock: options must be an object, got ${what}`);
});

for (const [name, kind, fitting, others] of [
  ['anything', anything, [null, 5], []],
  ['number', number, [5, Number.NaN], ['5', 5n, null]],
  ['flag', flag, [true, false], ['yes', 1, null]],
  ['text', text, ['', 'a'], [5, null, ['a']]],
  ['bigint', bigint, [5n], [5, '5', null]],
  ['bytes', bytes, ['a', Buffer.from('a'), new Uint8Array(1)], [5, null, ['a'], new ArrayBuffer(1)]],
  ['texts', texts, [[], ['a']], ['a', null, [5]]],
  ['signal', signal, [AbortSignal.timeout(1000)], [5, null, {}, new AbortController(), new EventTarget()]],
] as readonly [string, Kind, unknown[], unknown[]][]) {
  test(`the validator for options of type '${name}' accepts values of that type and rejects others`, (t) => {
    for (const value of fitting) t.true(kind.accepts(value), describeValue(value));
    for (const value of others) t.false(kind.accepts(value), describeValue(value));
  });
}

test('describeValue formats each type of value for error messages and truncates long strings', (t) => {
  t.is(describeValue('a'.repeat(64)), `'${'a'.repeat(64)}'`);
  t.is(describeValue('a'.repeat(65)), `'${'a'.repeat(64)}…'`);
  const values = ['a', 5n, 5, undefined, null, true, Symbol('s'), {}, Object.create(null), [1], new AbortController()];
  t.is(
    values.map(describeValue).join(', '),
    "'a', 5n, 5, undefined, null, true, Symbol(s), an object, an object, a list, an AbortController",
  );
});
