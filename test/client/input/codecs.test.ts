import { isUtf8 } from 'node:buffer';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import { headerOf } from '../../../src/base/packed.ts';
import { bufferCodec, type Codec, jsonCodec, stringCodec, TextReader } from '../../../src/client/input/codecs.ts';
import fc from '../../helpers/fast-check.ts';
import { refusal } from '../../helpers/refusal.ts';

/** Encodes the value, embeds the bytes in a larger buffer, and decodes them. */
function through<V>(codec: Codec<V>, value: V): V {
  const bytes = codec.encode(value);
  const chunk = new Uint8Array(bytes.length + 10).fill(0x58);
  chunk.set(bytes, 4);
  return codec.decode(chunk, 4, 4 + bytes.length);
}

test('the string codec round-trips any string', async (t) => {
  await fc.assert(fc.property(fc.string({ unit: 'binary' }), (value) => t.is(through(stringCodec, value), value)));
  t.is(through(stringCodec, ''), '');
  t.is(through(stringCodec, '\0'), '\0');
});

test('the buffer codec round-trips any bytes and returns a copy', async (t) => {
  await fc.assert(
    fc.property(fc.uint8Array(), (value) => t.deepEqual(Buffer.from(through(bufferCodec, value)), Buffer.from(value))),
  );
  const chunk = Buffer.from('..value..');
  const value = bufferCodec.decode(chunk, 2, 7);
  chunk.fill(0);
  t.true(Buffer.isBuffer(value));
  t.is(`${value}`, 'value');
});

test('the json codec round-trips any JSON value', async (t) => {
  await fc.assert(
    fc.property(fc.jsonValue(), (value) => t.deepEqual(through(jsonCodec, value), JSON.parse(JSON.stringify(value)))),
  );
});

test('each codec rejects a value of an unsupported type and names the type', (t) => {
  t.is(
    refusal(() => stringCodec.encode(5 as never)),
    "KV_USAGE: value must be a string, got number; use codec 'json' for other types",
  );
  t.is(
    refusal(() => stringCodec.encode(null as never)),
    "KV_USAGE: value must be a string, got null; use codec 'json' for other types",
  );
  t.is(
    refusal(() => stringCodec.encode(new Map() as never)),
    "KV_USAGE: value must be a string, got Map; use codec 'json' for other types",
  );
  t.is(
    refusal(() => stringCodec.encode(Buffer.of(1) as never)),
    "KV_USAGE: value must be a string, got Buffer; use codec 'buffer' for bytes",
  );
  t.is(
    refusal(() => bufferCodec.encode('text' as never)),
    'KV_USAGE: value must be a Buffer or Uint8Array, got string',
  );
  t.is(
    refusal(() => bufferCodec.encode(Object.create(null))),
    'KV_USAGE: value must be a Buffer or Uint8Array, got an object',
  );
  t.is(
    refusal(() => jsonCodec.encode(undefined)),
    'KV_USAGE: JSON cannot represent undefined',
  );
  t.is(
    refusal(() => jsonCodec.encode(() => 1)),
    'KV_USAGE: JSON cannot represent function',
  );
});

test('the string codec rejects a lone surrogate, and the json codec round-trips it', (t) => {
  for (const half of ['\ud83d', 'cut \ud83d', '\udc4d.', '\\\ud83d']) {
    t.is(
      refusal(() => stringCodec.encode(half)),
      'KV_USAGE: the value contains a lone surrogate, which UTF-8 cannot encode',
    );
    for (const value of [half, { in: [half] }, { [half]: 1 }]) t.deepEqual(through(jsonCodec, value), value);
  }
  for (const whole of ['👍', '\\ud83d', '\\\\ud83d', '\\\\\\ud83d', 'C:\\udder']) {
    t.is(through(stringCodec, whole), whole);
    t.is(through(jsonCodec, whole), whole);
  }
});

test('the json codec reports encoding and decoding failures as KV_USAGE', (t) => {
  const circle: unknown[] = [];
  circle.push(circle);
  t.is(
    refusal(() => jsonCodec.encode({ by: 5n })),
    'KV_USAGE: JSON cannot represent a bigint, such as a token or revision; convert it to a string',
  );
  t.is(
    refusal(() => jsonCodec.encode(circle)),
    'KV_USAGE: JSON cannot represent the value: Converting circular structure to JSON',
  );
  t.regex(
    refusal(() => jsonCodec.decode(Buffer.from('{no'), 0, 3)),
    /^KV_USAGE: the codec cannot decode the stored value: /,
  );
  t.true(t.throws(() => jsonCodec.encode(5n)).cause instanceof TypeError);
});

test('the JSON codec names no Redis type for a value that only resembles a collection', (t) => {
  const hash = headerOf('hash');
  for (const [value, end] of [
    [`${headerOf('string')}text`, 18],
    [`${hash.slice(0, -1)}\x09`, hash.length],
    [hash, hash.length - 1],
  ] as const) {
    const error = t.throws(() => jsonCodec.decode(Buffer.from(value, 'latin1'), 0, end), { code: 'KV_USAGE' });
    t.is(error.message, "the codec cannot decode the stored value: it is not UTF-8; read it with codec 'buffer'");
  }
});

test('the string codec returns text that encodes to the same bytes, and rejects all other bytes', async (t) => {
  const chunks = fc.oneof(
    fc.uint8Array({ maxLength: 3 }),
    fc.constantFrom('\ufffd', '\ufeff', 'é', '😀').map((text) => Buffer.from(text)),
  );
  await fc.assert(
    fc.property(fc.array(chunks, { maxLength: 4 }), (parts) => {
      const bytes = Buffer.concat(parts);
      const decode = (): string =>
        stringCodec.decode(Buffer.concat([Buffer.of(255), bytes, Buffer.of(255)]), 1, bytes.length + 1);
      if (isUtf8(bytes)) t.deepEqual(Buffer.from(stringCodec.encode(decode())), bytes);
      else t.throws(decode, { code: 'KV_USAGE', message: /not UTF-8; read it with codec 'buffer'$/ });
    }),
  );
});

test('the json codec rejects invalid UTF-8 inside a string', (t) => {
  t.throws(() => jsonCodec.decode(Buffer.of(34, 255, 34), 0, 3), { code: 'KV_USAGE', message: /not UTF-8/ });
});

test('the json codec rejects a value that JSON would lose, such as a Map or NaN, and names its path', async (t) => {
  const faults = fc.constantFrom<[string, unknown]>(
    ['the Map', new Map()],
    ['the Map', Object.assign(new (class extends Map<number, number> {})([[1, 2]]), { limit: 5 })],
    ['the Map', runInNewContext('new Map([[1, 2]])')],
    ['the Set', new Set([1])],
    ['the Set', { toJSON: () => new Set([1]) }],
    ['the Error', Object.assign(new Error('lost'), { code: 'E' })],
    ['the Error', runInNewContext('new TypeError()')],
    ['the Error', new DOMException('lost')],
    ['the Promise', Promise.resolve(1)],
    ['the RegExp', /lost/],
    ['the ArrayBuffer', new ArrayBuffer(1)],
    ['the Headers', new Headers({ lost: 'yes' })],
    ['NaN', Number.NaN],
    ['Infinity', Number.POSITIVE_INFINITY],
    ['-Infinity', Number.NEGATIVE_INFINITY],
  );
  const layers = fc.array(fc.tuple(fc.boolean(), fc.jsonValue({ maxDepth: 2 })), { maxLength: 5 });
  await fc.assert(
    fc.property(faults, layers, ([what, fault], steps) => {
      const value = steps.reduceRight(
        (inner, [isArray, other]) => (isArray ? [other, inner] : { other, inner }),
        fault,
      );
      const path = steps.map(([isArray]) => (isArray ? '[1]' : '.inner')).join('');
      t.is(
        refusal(() => jsonCodec.encode(value)).split(';')[0],
        `KV_USAGE: JSON cannot represent ${what} at value${path}`,
      );
    }),
  );
});

test('the json codec finds a Map after an object that inherits a cycle', (t) => {
  const prototype: Record<string, unknown> = {};
  prototype.self = prototype;
  const value = { row: Object.create(prototype), tags: new Map() };
  t.regex(
    refusal(() => jsonCodec.encode(value)),
    /the Map at value\.tags/,
  );
});

test('the json codec treats dates, toJSON, undefined and inherited properties as JSON does', (t) => {
  const value = {
    dates: [new Date(0), new Date(Number.NaN)],
    absent: undefined,
    holes: [undefined, () => 1],
    bytes: Buffer.of(1),
    map: Object.assign(new Map([[1, 2]]), { toJSON: (name: string) => (name === 'map' ? [1, 2] : Number.NaN) }),
    heir: Object.create({ inherited: new Set() }),
    bare: Object.create(null),
  };
  t.deepEqual(through(jsonCodec, value), JSON.parse(JSON.stringify(value)));
});

test('TextReader, which decodes strings from a byte buffer, never returns outdated text after the buffer is replaced or modified', (t) => {
  const reader = new TextReader();
  const one = new Uint8Array(Buffer.from('first chunk'));
  const other = new Uint8Array(Buffer.from('..another chunk')).subarray(2);
  t.is(reader.read(one, 0, 5), 'first');
  t.is(reader.read(one, 6, 11), 'chunk');
  t.is(reader.read(other, 0, 7), 'another');
  t.is(reader.read(one, 0, 5), 'first');
  one.set(Buffer.from('fiery'));
  t.is(reader.read(one, 0, 5), 'fiery');
});

test('the string codec encodes 40,000 mixed ASCII and non-ASCII strings without corrupting earlier ones', (t) => {
  const texts = Array.from({ length: 40_000 }, (_, index) => {
    const ascii = String(index).padEnd(index % 61, 'x');
    return [ascii, `${ascii}é`, `😀${ascii}`, `${ascii}😀`, `${ascii}€€`][index % 5] as string;
  });
  const encoded = texts.map((text) => stringCodec.encode(text));
  t.deepEqual(
    texts.filter((text, index) => !Buffer.from(text).equals(encoded[index] as Uint8Array)),
    [],
  );
  t.throws(() => stringCodec.encode(`${'x'.repeat(100)}\ud800`), { code: 'KV_USAGE' });
});
