/**
 * Tests that every input format yields the right rows in any encoding, or an error that names the
 * line and the cause.
 */
import { parseEnv } from 'node:util';
import test from 'ava';
import fc from '../../helpers/fast-check.ts';
import { type ReadOptions, read, readText, type StoredRow, sourceOf } from './support.ts';

const base64 = (text: string): string => Buffer.from(text).toString('base64');

const ROWS: StoredRow[] = [
  ['pool', '25'],
  ['café', '5 € “net”'],
  ['empty', ''],
];
const table = (separator: string, header = ['key', 'value']): string =>
  [header, ...ROWS].map((row) => `${row.join(separator)}\n`).join('');
const listed = ROWS.map(([key, value]) => ({ key, value, revision: '7', ttlMs: null }));
const kvs = ROWS.map(([key, value]) => ({
  key: base64(key),
  create_revision: 2,
  mod_revision: 2,
  version: 1,
  value: base64(value) || undefined,
}));
const response = (members: object): string => `${JSON.stringify({ header: { cluster_id: 1 }, ...members })}\n`;
const consulApi = ROWS.map(([Key, value]) => ({ Key, Flags: 0, Value: base64(value) || null, ModifyIndex: 3 }));

/** The same rows in every format. */
const samples: readonly (readonly [name: string, format: string, text: string])[] = [
  ['CSV', 'csv', table(',')],
  ['CSV with semicolons', 'csv', table(';')],
  ['CSV with bars', 'csv', table('|')],
  ['TSV', 'tsv', table('\t')],
  ['CSV with a sep= line', 'csv', `sep=:\n${table(':')}`],
  ['CSV with an upper-case header', 'csv', table(',', ['KEY', 'Value'])],
  ['CSV with a name column', 'csv', table(',', ['Name', 'Value'])],
  ['CSV with titles', 'csv', `Shop settings,\n# by ada, today\n,\n\n${table(',')}`],
  ['CSV with blank rows', 'csv', table(';').replaceAll('\n', '\n;\n \n\n')],
  ['CSV with padding', 'csv', table(' , ')],
  ['CSV with trailing separators', 'csv', table(',').replaceAll('\n', ',\n')],
  ['CSV with quotes', 'csv', table('","').replace(/.+/g, '"$&"')],
  ['CSV with other columns', 'csv', `value,note,key\n${ROWS.map(([key, value]) => `${value},x,${key}\n`).join('')}`],
  ['.env', 'env', `# key,value\n${ROWS.map((row) => `${row.join('=')}\n`).join('\n')}`],
  ['.env with export', 'env', ROWS.map(([key, value]) => `  export ${key} = "${value}" # why\n`).join('')],
  [
    'consul kv export',
    'consul',
    JSON.stringify(
      ROWS.map(([key, value]) => ({ key, flags: 0, value: base64(value) })),
      null,
      '\t',
    ),
  ],
  ["Consul's HTTP API", 'consul', JSON.stringify(consulApi)],
  ['etcdctl', 'etcd', response({ kvs, count: 3 })],
  ['etcdctl, indented', 'etcd', JSON.stringify({ count: 3, kvs }, null, 2)],
  ['etcdctl in pages', 'etcd', response({ kvs: kvs.slice(0, 2), more: true }) + response({ kvs: kvs.slice(2) })],
  ['the kvs of etcdctl', 'etcd', JSON.stringify(kvs)],
  ['a flat object', 'json', JSON.stringify(Object.fromEntries(ROWS))],
  ['an indented flat object', 'json', JSON.stringify({ ...Object.fromEntries(ROWS), pool: 25 }, null, 2)],
  ['scan as JSON', 'listing', JSON.stringify(listed, null, 2)],
  ['scan as NDJSON', 'listing', listed.map((row) => `${JSON.stringify(row)}\n`).join('')],
  ['HTTP pages', 'listing', JSON.stringify(listed.slice(0, 1)) + JSON.stringify(listed.slice(1))],
];

const WINDOWS_1252: Readonly<Record<string, string>> = { '€': '\x80', '“': '\x93', '”': '\x94' };
const windows1252 = (text: string): Buffer =>
  Buffer.from(
    text.replace(/[€“”]/g, (one) => WINDOWS_1252[one] as string),
    'latin1',
  );

const savings: Readonly<Record<string, (text: string) => string | Buffer>> = {
  'UTF-8': (text) => text,
  'no final line end': (text) => text.trimEnd() + (text.endsWith('\t\n') ? '\t' : ''),
  'blank lines first': (text) => `\n \n${text}`,
  CRLF: (text) => text.replaceAll('\n', '\r\n'),
  CR: (text) => text.replaceAll('\n', '\r'),
  'mixed line ends': (text) => text.replace('\n', '\r\n'),
  'UTF-8 with BOM': (text) => `\ufeff${text}`,
  'UTF-16LE': (text) => Buffer.from(`\ufeff${text}`, 'utf16le'),
  'UTF-16BE': (text) => Buffer.from(`\ufeff${text}`, 'utf16le').swap16(),
};

for (const [name, format, text] of samples) {
  test(`import reads the same rows in every text encoding, from a file or a pipe, for the format: ${name}`, async (t) => {
    for (const [saving, save] of Object.entries(savings)) {
      for (const options of [{}, { chunkBytes: 1 }, { chunkBytes: 13 }]) {
        t.like(await read(save(text), options), { format, rows: ROWS, invalidLines: [] }, saving);
      }
    }
    t.deepEqual((await read(Buffer.from(text, 'utf16le'), { encoding: 'utf-16le', chunkBytes: 13 })).rows, ROWS);
    t.deepEqual((await read(`\ufeff${text}`, { encoding: 'windows-1252' })).rows, ROWS, 'the byte order mark wins');
    t.deepEqual((await read(windows1252(text), { encoding: 'windows-1252' })).rows, ROWS);
    const line = text.split('\n').findIndex((one) => one.includes('é')) + 1;
    if (line === 0) return;
    const message = new RegExp(`line ${line}: the text is not valid UTF-8.* --encoding windows-1252`);
    await t.throwsAsync(read(windows1252(text)), { message });
  });
}

type Accepted = readonly [name: string, input: string, rows: StoredRow[], report: RegExp, options?: ReadOptions];

// biome-ignore format: one case per line
const accepted: readonly Accepted[] = [
  ['Consul folders and flags', '[{"key":"a/","flags":0,"value":""},\n{"key":"b/","flags":42,"value":"/w=="}]', [['b/', '0xff']], /left out: folders.*\(line 1\)\nleft out: the member 'flags' \(line 2\)$/],
  ['Consul without flags', '[{"key":"a","value":"MjU="}]', [['a', '25']], /^read a Consul export/, { format: 'consul' }],
  ['etcd leases', '{"kvs":[{"key":"/w==","value":"MQ==","lease":7587818290816322434},{"key":"Yg==","lease":"5"},{"key":"/g==","value":"Mg==","lease":0},{"key":"Yw==","lease":"0"}]}', [['0xfe', '2'], ['c', '']], /left out: keys with a lease.*\(2 times/],
  ['an empty etcd response', response({}), [], /^detected etcd JSON .* with 0 keys$/],
  ['a partial etcd response', response({ kvs: kvs.slice(0, 1), more: true }), [['pool', '25']], /accepted with --force: .*"more"/, { force: true }],
  ['bytes and TTLs in a listing', '{"keyBase64":"/w==","valueBase64":"gA==","revision":"1","ttlMs":5}\n{"key64":"/g==","value":"MjU=","ttlMs":0}', [['0xff', '0x80', 5], ['0xfe', 'MjU=', 1]], /left out: revisions/],
  ['quoted CSV fields', 'key,value\r\n"a,b","x\r\n""y"""\r\n007,1.50\r\n', [['a,b', 'x\r\n"y"'], ['007', '1.50']], /separated by ','/],
  ['commas in a file with semicolons', 'key;value\na;1,5\n', [['a', '1,5']], /separated by ';'/, { path: 'a.csv' }],
  ['quotes in TSV without quoting', 'key\tvalue\na\t{"b":"c"}\n', [['a', '{"b":"c"}']], /^detected TSV/],
  ['a JSON row inside a CSV field', 'key,value\na,"\n[""x""]"\n', [['a', '\n["x"]']], /^detected CSV/],
  ['TTL and extra columns', 'key,value,TTL (ms),owner\na,1,500,ada\nb, 2,,bob\n', [['a', '1', 500], ['b', ' 2']], /the column 'owner' \(line 1\)\nwhite space .* \(line 3\)$/],
  ['TTLs in seconds', 'key,value,ttl_seconds\na,1,60.0\n', [['a', '1', 60_000]], /1 key$/],
  ['a key named total', 'key,value\na,1\ntotal,9\n', [['a', '1'], ['total', '9']], /2 keys$/],
  ['backslashes', 'key\tvalue\na\tC:\\new\n', [['a', 'C:\\new']], /backslash sequences .* \(line 2\)/],
  ['a base64 column', 'key,value64\na,MjU=\n', [['a', '25']], /1 key$/],
  ['base64 that is meant as text', 'key,value\na,MjU=\n', [['a', 'MjU=']], /accepted with --force/, { force: true }],
  ['words that are valid base64', 'key,value\na,true\nb,test\nc,1234\n', [['a', 'true'], ['b', 'test'], ['c', '1234']], /3 keys$/],
  ['other headers', 'SKU;Price\na;1\n', [['a', '1']], /1 key$/, { keyColumn: 'sku', valueColumn: 'price' }],
  ['no header', '1\ta\n', [['a', '1']], /^detected TSV/, { columns: ['value', 'key'] }],
  ['identical repeated rows', 'key,value\na,1\na,1\n', [['a', '1']], /repeated keys \(line 3\)/],
  ['.env quoting', `A="x\\ny \\"z\\" \\$B \\d"\nB='$A\\n\n{"key":"k","value":"v"}'\n`, [['A', 'x\ny "z" $B \\d'], ['B', '$A\\n\n{"key":"k","value":"v"}']], /2 keys\nescapes .* are decoded.*\(line 1\)$/],
  ['.env comments', 'A=1 # one\nB=x#y\nC=MjU=\n', [['A', '1'], ['B', 'x#y'], ['C', 'MjU=']], /comments after.*line 1.*\n.*part of the value \(line 2\)/],
  ['.env Windows paths', `A=C:\\temp\\\nB='C:\\new'\nC="C:\\\\new"\n`, [['A', 'C:\\temp\\'], ['B', 'C:\\new'], ['C', 'C:\\new']], /3 keys\nescapes .* \(line 3\)$/],
  ['.env connection strings', 'A=host=db port=1\nB=a=1;b=2\nexport C="a=1; b=2"\n', [['A', 'host=db port=1'], ['B', 'a=1;b=2'], ['C', 'a=1; b=2']], /3 keys$/],
  ['dashes and apostrophes as data', "key,value\na,---\n'tis,'x'\n", [['a', '---'], ["'tis", "'x'"]], /2 keys$/],
  ['.env backticks', 'A=`it\'s\n"x"` # why\nB=`pwd`/bin\n', [['A', 'it\'s\n"x"'], ['B', '`pwd`/bin']], /in backticks.*line 1.*\n.*a command.*line 3/, { force: true }],
  ['TSV whose quotes may be data', 'key\tvalue\na\t1\nb\t"2"\n', [['a', '1'], ['b', '2']], /the double quotes .*--quoting off.* \(line 3\)$/],
  ['bars whose quotes may be data', 'b|"2"\n', [['b', '2']], /--quoting off/, { columns: ['key', 'value'] }],
  ['TSV with --quoting off', 'key\tvalue\na\t"2"\nb\t"x\n', [['a', '"2"'], ['b', '"x']], /2 keys$/, { quoting: 'off' }],
  ['TSV with --quoting on', 'key\tvalue\na\t"2"\n', [['a', '2']], /1 key$/, { quoting: 'on' }],
  ['TSV with a quoted header', '"key"\t"value"\n"a"\t"2"\n', [['a', '2']], /1 key$/],
  ['an empty flat object', '{ }\n', [], /^detected a flat JSON object .* 0 keys$/],
  ['literals in a flat object', '{"a":1.50,"b":12345678901234567890,"c":false}', [['a', '1.50'], ['b', '12345678901234567890'], ['c', 'false']], /^detected a flat JSON object .* 3 keys$/],
  ['flat names that resemble other formats', '{"keymap":"us","flags":"-v","kvs":3,"Flags":"x"}', [['keymap', 'us'], ['flags', '-v'], ['kvs', '3'], ['Flags', 'x']], /4 keys$/],
  ['a flat object with a member named key', '{"key":"a","value":"b"}', [['key', 'a'], ['value', 'b']], /2 keys$/, { format: 'json' }],
  ['nested values in a flat object', '{"a":{"b": 1.0},"c":null}', [['a', '{"b": 1.0}'], ['c', 'null']], /accepted with --force: .* \(2 times/, { force: true }],
  ['a number in a listing', '{"key":"a","value":1.50,"revision":"1"}', [['a', '1.50']], /^detected a keyval listing/],
  ['escapes in names and values', String.raw`{"a\"\u00e9":"\\\"\n\ud83d\ude00\\u"}`, [['a"é', '\\"\n😀\\u']], /1 key$/],
  ['a key named __proto__', '{"__proto__":"a","constructor":"b"}', [['__proto__', 'a'], ['constructor', 'b']], /2 keys$/],
  ['a value with many escapes', JSON.stringify({ a: '\\"\x01'.repeat(5000) }), [['a', '\\"\x01'.repeat(5000)]], /1 key$/],
  ['.env overrides', 'A=1\nA=2\n', [['A', '2']], /repeated keys/],
  ['.env variables', 'A=$HOME/x\n', [['A', '$HOME/x']], /accepted with --force/, { force: true }],
];

for (const [name, input, rows, report, options] of accepted) {
  test(`import parses this kind of input into the expected keys and values: ${name}`, async (t) => {
    const result = await read(input, options);
    t.deepEqual(result.rows, rows);
    t.regex(result.report.join('\n'), report);
  });
}

const consulEntry = '{"key":"a","flags":0,"value":"MQ=="}';

// biome-ignore format: one case per line
const rejected: readonly (readonly [input: string | Buffer, message: RegExp, options?: ReadOptions])[] = [
  [`[${consulEntry},\n{"key":"b","flags":0,"value":"plain text"}]`, /Consul.* line 2: the value of 'b' is not valid base64/],
  [`[${consulEntry},\n{"key":"b","value":"MQ=="}]`, /line 2: the entry 'b' has no 'flags'/],
  [`[${consulEntry},\n{"key":"b","flags":0}]`, /line 2: the entry 'b' has no 'value'/],
  [`[${consulEntry},\n{"key":"a","flags":0,"value":"Mg==","namespace":"n"}]`, /line 2: the key 'a' has another value or TTL on line 1/],
  [`[${consulEntry},\r\n{"key":"b","fl`, /line 2: the JSON ends too early/],
  [`[${consulEntry}\n${consulEntry}]`, /line 2: invalid JSON: expected a comma/],
  [`Export\n[${consulEntry}]`, /Consul.* line 1: invalid JSON: unexpected text/],
  ['{"key":"a","flags":0,"value":"","Value":"MQ=="}', /line 1: the member 'value' appears twice/],
  [response({ kvs, more: true, count: 9 }), /etcd.* line 1: .* without --limit/],
  [response({ kvs: kvs.slice(2), count: 1 }), /without --keys-only/],
  [response({ count: 4 }), /without --count-only/],
  [response({ members: [] }), /has no member 'members'/],
  ['{"kvs":[{"key":"pool/a","value":"25"}]}', /the key is not valid base64/],
  ['["a","b"]', /listing.* line 1: .* with \?values/],
  ['{"key":"a","revision":"1","ttlMs":null}', /'a' has no value; .* --keys-only/],
  ['[{"key":"a","bytes":2000000}]', /omit values above 1 MiB/],
  ['{"key":"a","value":"MjU=","revision":4}', /every value looks like base64/],
  ['{"key":"a","value":"1","revision":"1","encoding":"hex"}', /no member 'encoding'/],
  ['{"key":"a","value":null,"revision":"1"}', /'value' must be a string, a number or a boolean, got null/],
  ['{"key":"a","value":"\\ud800","revision":"1"}', /surrogate pair/],
  ['{"key":"a","value":"1","revision":"1","ttlMs":1.5}', /a TTL must be an integer/],
  ['pool,25\nsize,3\n', /CSV.* line 1: no header row .* --columns key,value/],
  ['pool\t25\n', /for keyval scan, use --output ndjson/],
  ['key,value\na,1\n', /no header row .* separated by '\t'/, { format: 'tsv' }],
  ['a,1;2\n', /may be ',' or ';'/, { columns: ['key', 'value'] }],
  ['Title\na,1\n', /line 1: the first row does not have the 2 fields/, { columns: ['key', 'value'] }],
  ['a,1\nkey,value\nb,2\n', /line 1: a row above the header on line 2/],
  ['key,value\r\n"a","1\r\n2"\r\n\r\nb,1,5\r\n', /line 5: expected 2 fields, got 3/],
  ['Title\n\nkey,value\na\n', /line 4: expected 2 fields, got 1/],
  ['key,value,\na,1,5\n', /line 2: the column after the value has no header/],
  ['key,value\na,"1\nb,2\n', /line 2: a quoted field has no closing quote/],
  ['key,value\na,"1"\nb,"5" disk\n', /line 3: a field has a stray quote/],
  ['key,value\n,1\n', /line 2: a key must have 1 to 65,535 bytes, got 0/],
  ['key,value\na,1\na,2\n', /line 3: the key 'a' has another value or TTL on line 2/],
  ['key,value\na,1\nKey,Value\n', /line 3: the row repeats the column names/],
  ['key,value\na,1\n\nvalue,key\n2,b\n', /line 4: the row repeats the column names/],
  ['key,value,note\na,1,x\nowner,key,value\nada,b,2\n', /line 3: the row repeats the column names/],
  ['| key | value |\n|:---|---:|\n| a | 1 |\n', /line 2: the row is a horizontal rule/],
  ['key,value\n---,-----\na,1\n', /line 2: the row is a horizontal rule/],
  ["key,value\n'a','1'\n", /line 2: a key is in single quotes/],
  ['key,value\na ,1\n', /line 2: a key starts or ends with white space/],
  ['key,value\na,1\nb,2\nTotal,3\n', /line 4: the row looks like the total/],
  ['Prices\nsku,price\na,1\n', /no header row .* --key-column/],
  ['key,value\n# a,1\n', /line 2: .* may be a comment/],
  ['key,value,Value\na,1,2\n', /columns 2 and 3 may both hold the value/],
  ['key,value,ttl\na,1,60\n', /'ttl' has no unit/],
  ['key;value;ttlMs\na;1;60.000\n', /line 2: a TTL must be empty or consist of digits only/],
  ['key,flags,value\na,0,MjU=\n', /every value looks like base64; name the column value64/],
  ['key,value\na,\0\n', /line 2: the text contains a NUL/],
  [Buffer.from(`key,value\n${'a,é\n'.repeat(3000)}`).subarray(0, -2), /line 3001: the text is not valid UTF-8/],
  ['Settings\nA=1\n', /\.env.* line 1: expected NAME=VALUE/],
  ['A=1\n[section]\n', /line 2: expected NAME=VALUE/],
  ['A: 1\n', /line 1: expected NAME=VALUE/, { path: 'app/.env.local' }],
  ['A=1\rB="x\rC=2\r', /line 2: the value of 'B' has no closing "/],
  ['A="x\nB="y"\n', /line 1: text follows the closing "/],
  ['A=1\nB="$A/x"\n', /line 2: a value refers to a variable/],
  ['OPTIONS=a=1 \\\n  b=2\n', /line 1: a value ends with a backslash/],
  ['export A=1 B=2\n', /line 1: an exported value contains a semicolon or another assignment/],
  ['A=1\nexport B=2;\n', /line 2: an exported value contains a semicolon/],
  ['A="C:\\new\\table"\n', /line 1: the Windows path in 'A' .* single quotes/],
  ['A=`date`\n', /line 1: a value is in backticks.* --force to store the text between the backticks/],
  ['A=`pwd`/bin\n', /line 1: a value refers to a variable or a command/],
  ['key\tvalue\na\t"5" disk\n', /line 2: a field has a stray quote.* --quoting off/],
  ['{"a":1,\n"db":{"host":"x"}}', /flat JSON.* line 2: a value is an object.* 'db'/],
  ['{"a":1,\n"a":2}', /line 2: the key 'a' has another value/],
  ['{\n"a":1,\n}', /flat JSON.* line 3: invalid JSON: .* trailing comma/],
  ['{\n"a":007}', /line 2: invalid JSON: expected a comma/],
  ['{\n  // The host\n  "a":1\n}', /flat JSON.* line 2: invalid JSON: .* comments/],
  ['{"":1}', /a key must have 1 to/],
  ['[{"a":1}]', /got an array; pass --format ndjson/, { format: 'json' }],
  ['{"a":1}\n{"b":2}', /line 2: text follows the object/, { format: 'json' }],
  [' ', /the JSON ends too early/, { format: 'json' }],
  ['5', /expected one object in/, { format: 'json' }],
  ['{"dir":"C:\\data"}\n', /flat JSON.* line 1: invalid JSON: .* escape sequence/],
  [`{\n"a":${'['.repeat(100_000)}`, /line 2: the JSON is nested more than 1000 levels deep/],
  [`[${consulEntry},\n{"key":"b"`, /line 2: the JSON ends too early/],
  [`[${consulEntry},\n${consulEntry}`, /line 2: the JSON ends too early/],
  [`${consulEntry}\r${consulEntry}\r\n[${consulEntry},\n[]]`, /line 4: an entry must be an object/],
  ['{"kvs":{}}', /'kvs' must be an array/, { format: 'etcd' }],
  ['{"kvs":[{"key":"YQ==","kvs":[]},\n{}]}', /line 2: the key is not valid base64/],
  [Buffer.from('key,value\na,1\n', 'utf16le'), /nothing was stored: .* UTF-16 without a byte order mark.* --encoding utf-16le/],
  [Buffer.from('A=1\n', 'utf16le').swap16(), /nothing was stored: .* UTF-16 without a byte order mark/, { path: '.env' }],
  [Buffer.from('\ufeffkey,value\na,\ud800\n', 'utf16le'), /line 2: the text is not valid UTF-16LE/],
  [Buffer.from(`\ufeff{"key":"a","value":"\ud800"}\n`, 'utf16le'), /the input is not valid UTF-16/],
  [Buffer.from(`\ufeff{"key":"a","value":"1"}\n`, 'utf16le').subarray(0, -1), /the input is not valid UTF-16/],
  [Buffer.from('1f8b0800', 'hex'), /compressed with gzip/],
  [Buffer.from('504b0304', 'hex'), /save the sheet as CSV/],
];

for (const [index, [input, message, options]] of rejected.entries()) {
  test(`import rejects malformed input (case ${index}) with an error that matches: ${message.source}`, async (t) => {
    await t.throwsAsync(read(input, options), { code: 'KV_BAD_REQUEST', message });
  });
}

test('import stores no row from UTF-16 without a byte order mark or from UTF-32, in any format', async (t) => {
  for (const [name, , text] of samples) {
    const utf32 = Buffer.from(Uint32Array.from(`\ufeff${text}`, (one) => one.charCodeAt(0)).buffer);
    for (const bytes of [Buffer.from(text, 'utf16le'), Buffer.from(text, 'utf16le').swap16(), utf32]) {
      const message =
        bytes === utf32 ? /is in UTF-32; save it as UTF-8/ : /UTF-16 without a byte order mark.*--encoding/;
      await t.throwsAsync(readText(sourceOf(bytes)), { code: 'KV_BAD_REQUEST', message }, name);
    }
  }
});

test('an invalid string in the first entry does not hide the format from the detection', async (t) => {
  for (const first of ['"value":"Y\\Q==","flags":0', '"value":"C:\\dir","revision":"1"', '"\\q":"\t","flags":0']) {
    const input = Buffer.from(`[\n{"key":"a",${first}},\n{"key":"b","value":"Yg=="}\n]`);
    await t.throwsAsync(readText(sourceOf(input)), { code: 'KV_BAD_REQUEST', message: /line 2.*invalid JSON/ }, first);
  }
});

test('import decodes the characters of legacy encodings that Node.js gets wrong', async (t) => {
  for (const [encoding, hex, value] of [
    ['windows-1252', '80', '€'],
    ['euc-kr', '8141', '갂'],
    ['shift_jis', '93fa967b', '日本'],
  ] as const) {
    const bytes = Buffer.concat([Buffer.from('key,value\na,'), Buffer.from(hex, 'hex')]);
    t.deepEqual((await read(bytes, { encoding })).rows, [['a', value]]);
  }
});

test('any value survives a round trip through a quoted CSV field', async (t) => {
  const unit = fc.constantFrom('"', ',', ';', '\t', '\r', '\n', ' ', 'é', '=', '{', '[', '\\', 'key');
  const values = fc.array(fc.string({ unit }), { maxLength: 5 });
  const property = fc.property(values, fc.constantFrom(',', ';', '\t'), async (list, separator) => {
    const rows = list.map((value, index): StoredRow => [`k${index}`, value]);
    const lines = rows.map(([key, value]) => `${key}${separator}"${value.replaceAll('"', '""')}"\r\n`);
    t.deepEqual((await read(`key${separator}value\r\n${lines.join('')}`)).rows, rows);
  });
  await fc.assert(property, { numRuns: 300, seed: 8 });
});

test("if import accepts a line of a .env file without a warning, it reads the same value as Node.js's util.parseEnv()", async (t) => {
  const unit = fc.constantFrom('a', 'n', 't', ' ', '#', '\\', '"', "'", '`', '=');
  const property = fc.property(
    fc.constantFrom('', '"', "'", '`'),
    fc.string({ unit, maxLength: 5 }),
    async (quote, text) => {
      const input = `A=${quote}${text}${quote}\n`;
      const result = await read(input, { format: 'env' }).catch(() => null);
      if (result?.report.length === 1) t.is(result.rows[0]?.[1], parseEnv(input).A, input);
    },
  );
  await fc.assert(property, { numRuns: 1000 });
});
