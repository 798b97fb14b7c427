/**
 * Tests that NDJSON is streamed with errors per line, and that converted formats have a size limit
 * and can be read from an offset.
 */
import test from 'ava';
import { CONVERTED_BYTES_MAX, ImportSource } from '../../../src/cli/import/source.ts';
import { read, readText, sourceOf } from './support.ts';

const ROW = '{"key":"a","value":"1"}';

const ndjsonInputs: readonly (readonly [input: string, rows: number, invalidLines: number[]])[] = [
  ['', 0, []],
  ['[]', 0, []],
  ['wrong\n', 0, [1]],
  [`Seats, by row\n${ROW}\n`, 1, [1]],
  [`level=info\n${ROW}\n`, 1, [1]],
  [`{"header":"seats"}\n${ROW}\n`, 1, [1]],
  [`{"key":"a","value":"1\n${ROW}\n`, 1, [1]],
  [`["title",${ROW}]`, 1, [1]],
  [`${ROW}\n{"key":"b","flags":0,"value":"MQ=="}\n`, 1, [2]],
  [`${ROW}\n{"key":"b","value":"2","ttlMs":null}\n`, 2, []],
];

for (const [input, rows, invalidLines] of ndjsonInputs) {
  test(`import detects this input as NDJSON and flags only its invalid lines: ${JSON.stringify(input)}`, async (t) => {
    for (const options of [{}, { chunkBytes: 1 }]) {
      const result = await read(input, options);
      t.deepEqual([result.format, result.rows.length, result.invalidLines], ['ndjson', rows, invalidLines]);
      t.deepEqual(result.report, []);
    }
  });
}

test('import warns about JSON values that look like base64, but does not decode them', async (t) => {
  const input = '[{"key":"a","value":"MjU="}]';
  const { rows, report } = await read(input);
  t.deepEqual(rows, [['a', 'MjU=']]);
  t.regex(report.join(), /look like base64/);
  t.deepEqual((await read(input, { format: 'ndjson' })).report, []);
});

test('the first NDJSON row from a pipe is returned without waiting for more input', async (t) => {
  async function* open(): AsyncGenerator<Uint8Array> {
    yield Buffer.from(`${ROW}\n`);
    throw new Error('the source waited for more input');
  }
  const first = await new ImportSource({ path: '-', size: null, open }, {}, () => undefined).read(0).next();
  t.is(Buffer.from(first.value).toString(), `${ROW}\n`);
});

test('input format detection still works if the first JSON value is very long', async (t) => {
  const value = 'x'.repeat(600_000);
  const result = await read(JSON.stringify({ key: 'a', value, revision: '1' }), { chunkBytes: 4096 });
  t.like(result, { format: 'listing', rows: [['a', value]] });
});

for (const [kind, size, chunksExpected] of [
  ['input file is rejected after its first chunk is read', CONVERTED_BYTES_MAX + 1, 1],
  ['piped input is rejected when it exceeds 128 MiB', null, 129],
] as const) {
  test(`when import reads the .env format, an oversized ${kind}`, async (t) => {
    const chunk = Buffer.alloc(1024 * 1024, 'A=1\n');
    const seen = { chunks: 0, isClosed: false };
    async function* open(): AsyncGenerator<Uint8Array> {
      try {
        for (seen.chunks = 1; ; seen.chunks += 1) yield chunk;
      } finally {
        seen.isClosed = true;
      }
    }
    const source = new ImportSource({ path: '-', size, open }, {}, () => undefined);
    await t.throwsAsync(source.prepare(), { code: 'KV_TOO_LARGE', message: /larger than 128 MiB/ });
    t.deepEqual(seen, { chunks: chunksExpected, isClosed: true });
  });
}

test('a CSV import can resume at an offset, and maps each row back to its line in the CSV file', async (t) => {
  const source = sourceOf(`Title\nkey,value\n${Array.from({ length: 20_000 }, (_, at) => `k${at},${at}\n`).join('')}`);
  const text = await readText(source);
  const offset = text.indexOf('{"key":"k15000"');
  t.true((await readText(source, offset)).equals(text.subarray(offset)));
  t.is(source.locate(15_001), 'line 15003');
  t.is(source.measureConversion()?.bytes, text.length);
});

test('import rejects an option that does not apply to the input format with KV_USAGE', async (t) => {
  await t.throwsAsync(read('A=1', { format: 'env', separator: ';' }), { code: 'KV_USAGE' });
  await t.throwsAsync(read(ROW, { encoding: 'windows-1252' }), { code: 'KV_USAGE' });
});

test("import recognizes Redis's files, also in a pipe, and explains how to load them", async (t) => {
  const files = [
    ['REDIS0011\xfa\x08aof-base\xc0\0', 'as dump.rdb'],
    ['REDIS0011\xfa\x08aof-base\xc0\x01', '--appendonly yes'],
    ['REDIS0009\xfa\x0caof-preamble\xc0\x01', '--appendonly yes'],
    ['#TS:1700000000\r\n*2\r\n$6\r\nSELECT\r\n', '--appendonly yes'],
    ['file appendonly.aof.1.base.rdb seq 1 type b\n', '--appendonly yes'],
  ] as const;
  for (const [text, step] of files) {
    const expected = { code: 'KV_BAD_REQUEST', message: new RegExp(`${step}.*keyval import redis://`) };
    for (const options of [{}, { chunkBytes: 64 }, { format: 'csv' } as const])
      await t.throwsAsync(read(Buffer.from(text, 'latin1'), options), expected);
  }
  t.deepEqual((await read('REDIS6379=up\n')).rows, [['REDIS6379', 'up']]);
});
