/** Tests `keyval import` as a process, with formats other than NDJSON. */
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { type Client, type RunningNode, startNode } from '../../../src/index.ts';
import { folderFor, noteWhere } from '../../helpers/notes.ts';
import { type Ended, keyval, type RunOptions, startKeyval } from '../../helpers/processes.ts';

let node: RunningNode;
let client: Client<Uint8Array>;

test.before(async () => {
  node = await startNode({ port: 0, logLevel: 'silent', partitions: 4 });
  await node.ready();
  client = await node.client({ codec: 'buffer' });
});

test.after.always(async () => {
  await client.close();
  await node.close();
});

function run(t: ExecutionContext, args: readonly string[], options: RunOptions = {}): Promise<Ended> {
  return keyval(t, node.address, ['import', ...args], options);
}

async function storedAt(key: string | Uint8Array): Promise<string | undefined> {
  const value = await client.get(key);
  return value === null ? undefined : Buffer.from(value).toString('latin1');
}

test.serial('import decodes a Consul export and reports the entries that it skipped', async (t) => {
  const input = '[{"key":"shop/","flags":0,"value":""},\n{"key":"shop/pool","flags":0,"value":"MjU="}]';
  const { code, stdout, stderr } = await run(t, ['-', '--output', 'json'], { input });
  t.regex(stderr, /^keyval: detected a Consul export .* with 1 key\nkeyval: left out: folders.*\(line 1\)\n$/);
  t.like(JSON.parse(stdout), { rows: 1, failed: 0, complete: true, format: 'consul' });
  t.is(code, 0);
  t.is(await storedAt('shop/pool'), '25');
});

// The test fetches an http: URL.
const inPlainText = process.env.TEST_TRANSPORT === 'tls' ? test.serial.skip : test.serial;

inPlainText('import accepts the output of scan and of the HTTP API, preserving bytes and TTLs', async (t) => {
  const binaryKey = Buffer.from('own/\xff', 'latin1');
  await client.put(binaryKey, Buffer.of(0x80, 0), { ttlMs: 3_600_000 });
  await client.put('own/text', Buffer.from('MjU='));
  const scan = async (output: string): Promise<string> =>
    (await keyval(t, node.address, ['scan', '--prefix', 'own/', '--output', output])).stdout;
  const page = await (await fetch(`http://${node.address}/kv/own/?values`)).text();
  for (const input of [await scan('json'), await scan('ndjson'), page]) {
    await client.deleteMany([binaryKey, 'own/text']);
    t.is((await run(t, ['-'], { input })).code, 0);
    t.deepEqual([await storedAt(binaryKey), await storedAt('own/text')], ['\x80\0', 'MjU=']);
    t.true(((await client.getEntry(binaryKey))?.ttlMs ?? 0) > 3_000_000);
    t.is((await client.getEntry('own/text'))?.ttlMs, null);
  }
});

const csv = (name: string, count: number): string =>
  `key,value,n\n${Array.from({ length: count }, (_, index) => `${name}${index},${index},\n`).join('')}`;

test.serial('a CSV import with an error in the last row stores nothing, from a file or a pipe', async (t) => {
  const input = `${csv('never', 20_000)}last,1,5,\n`;
  const file = join(folderFor(t), 'rows.csv');
  writeFileSync(file, input);
  for (const { code, stderr } of [await run(t, [file]), await run(t, ['-'], { input })]) {
    t.regex(stderr, /^keyval: KV_BAD_REQUEST: .* CSV, so nothing was stored: line 20002: expected 3 fields, got 4/);
    t.is(code, 1);
  }
  t.is(await storedAt('never0'), undefined);
  t.false(existsSync(`${file}.import-progress`));
});

test.serial('an interrupted CSV import can be resumed only with its original options', async (t) => {
  const file = join(folderFor(t), 'rows.csv');
  writeFileSync(file, csv('r', 6000));
  const first = startKeyval(t, node.address, ['import', '--rate', '2000', file]);
  await noteWhere<{ lines: number }>(`${file}.import-progress`, ({ lines }) => lines >= 1000);
  first.child.kill('SIGKILL');
  await first.ended;
  await client.delete('r0');
  const other = await run(t, ['--resume', '--value-column', 'n', file]);
  t.regex(other.stderr, /KV_USAGE: the interrupted import read .* differently/);
  const { code, stdout } = await run(t, ['--resume', file, '--output', 'json']);
  t.is(code, 0);
  t.like(JSON.parse(stdout), { rows: 6000, complete: true });
  t.deepEqual([await storedAt('r0'), await storedAt('r999'), await storedAt('r5999')], [undefined, '999', '5999']);
});

test.serial(
  'if NDJSON input contains a row that looks like a Consul export, import rejects the row and suggests --format consul',
  async (t) => {
    const input = '{"key":"a","value":"1"}\n{"key":"b","flags":0,"value":"MjU="}\n';
    const { code, stderr } = await run(t, ['--dry-run', '-'], { input });
    t.regex(stderr, /^line 2: KV_BAD_REQUEST: there is no member 'flags'.*\nkeyval: .* --format consul/);
    t.is(code, 1);
  },
);

test.serial('import stores JSON numbers exactly as written, such as 1.50 or a 20-digit integer', async (t) => {
  for (const concurrency of ['1', '6']) {
    const input = `{"key":"price${concurrency}","value":1.50}\n`;
    t.like(await run(t, ['-', '--concurrency', concurrency], { input }), { code: 0, stderr: '' });
    t.is(await storedAt(`price${concurrency}`), '1.50');
  }
  t.is((await run(t, ['-'], { input: '{"flat/id":12345678901234567890}' })).code, 0);
  t.is(await storedAt('flat/id'), '12345678901234567890');
  const ambiguous = await run(t, ['-'], { input: '{"key":"secret","port":80}' });
  t.is(ambiguous.code, 1);
  t.regex(ambiguous.stderr, /import it with --format json\n$/);
});
