/** Tests what `keyval import` stores, how it reports invalid lines, and `--resume`. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { type Client, type RunningNode, startNode } from '../../../src/index.ts';
import { until } from '../../../tools/until.ts';
import { folderFor, noteWhere } from '../../helpers/notes.ts';
import { type Ended, keyval, type RunOptions, servingNode, startKeyval } from '../../helpers/processes.ts';

let node: RunningNode;
let client: Client<Uint8Array>;

test.before(async () => {
  node = await startNode({ port: 0, logLevel: 'silent', partitions: 8 });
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

async function storedAt(key: string | Uint8Array): Promise<string | null> {
  return (await client.get(key))?.toString() ?? null;
}

function rows(name: string, count: number): string {
  return Array.from({ length: count }, (_, index) => `{"key":"${name}-${index}","value":"${index}"}\n`).join('');
}

test.serial('import stores the text values, base64 values and TTLs of an NDJSON file', async (t) => {
  const file = join(folderFor(t), 'rows.ndjson');
  const value64 = Buffer.alloc(1_200_000, 0xfe).toString('base64');
  writeFileSync(
    file,
    `{"key":"a","value":"grüße\\n"}\n{"key64":"/wA=","value64":"gA==","ttlMs":3600000}\r\n\n{"key":"large","value64":"${value64}"}\n{"value":"","key":"last"}`,
  );
  const { code, stdout, stderr } = await run(t, [file]);
  t.is(stderr, '');
  t.regex(stdout, /^imported 4 rows in [\d.]+ s \([\d,]+ rows?\/s\), 0 failed\n$/);
  t.is(code, 0);
  t.is(await storedAt('a'), 'grüße\n');
  t.deepEqual([...((await client.get(new Uint8Array([0xff, 0]))) ?? [])], [0x80]);
  t.true(((await client.getEntry(new Uint8Array([0xff, 0])))?.ttlMs ?? 0) > 3_000_000);
  t.is((await client.get('large'))?.length, 1_200_000);
  t.is(await storedAt('last'), '');
  t.false(existsSync(`${file}.import-progress`));
});

test.serial('import reads stdin and prints its result as JSON with --output json', async (t) => {
  const { code, stdout } = await run(t, ['-', '--output', 'json'], { input: rows('piped', 3000) });
  t.like(JSON.parse(stdout), { rows: 3000, failed: 0, complete: true });
  t.is(code, 0);
  t.is(await storedAt('piped-2999'), '2999');
});

test.serial('import reports invalid lines by number and stores the valid ones', async (t) => {
  const lines = rows('good', 2000).split('\n');
  lines[16] = '{"key":"","value":"x"}';
  lines[1500] = 'no json';
  lines[1700] = '{"key":"k","value":"v","color":"red"}';
  const { code, stdout, stderr } = await run(t, ['--concurrency', '1', '--rate', '8000', '-'], {
    input: lines.join('\n'),
  });
  t.is(code, 1);
  t.regex(stdout, /^imported 1,997 rows in .* 3 failed\n$/);
  const reported = stderr.split('\n').map((line) => line.split(':').slice(0, 2).join(':'));
  t.deepEqual(reported, ['line 17: KV_BAD_KEY', 'line 1501: KV_BAD_REQUEST', 'line 1701: KV_BAD_REQUEST', '']);
  t.is(await storedAt('good-15'), '15');
  t.is(await storedAt('good-16'), null);
  t.is(await storedAt('good-1999'), '1999');
});

test.serial('import aborts when the number of invalid lines exceeds --max-errors', async (t) => {
  const input = `${'wrong\n'.repeat(500)}${rows('dry', 10)}`;
  const stopped = await run(t, ['--max-errors', '150', '-'], { input });
  t.is(stopped.code, 1);
  t.is(stopped.stderr.split('\n').filter((line) => line.startsWith('line ')).length, 151);
  t.regex(stopped.stderr, /aborted after more than 150 invalid lines/);
  const all = await run(t, ['--max-errors', '500', '-'], { input });
  t.regex(all.stdout, /^imported 10 rows .* 500 failed\n$/);
  t.is(new Set(all.stderr.split('\n')).size, 501);
  const dry = await run(t, ['--dry-run', '-'], { input: rows('never', 10) });
  t.regex(dry.stdout, /^checked 10 rows .* 0 failed\n$/);
  t.is(await storedAt('never-1'), null);
});

test.serial('import accepts a JSON array as input, even in UTF-16, and reports syntax errors by row', async (t) => {
  const file = join(folderFor(t), 'rows.json');
  const array = (name: string): string => `\ufeff[\r\n${rows(name, 3000).trim().replaceAll('\n', ',\r\n')}\r\n]\r\n`;
  writeFileSync(file, Buffer.from(array('wide'), 'utf16le'));
  const saved = await run(t, [file]);
  t.is(saved.stderr, '');
  t.regex(saved.stdout, /^imported 3,000 rows .* 0 failed\n$/);
  t.is(await storedAt('wide-2999'), '2999');
  const cut = array('cut').replace('"2"', '[2]').trimEnd().slice(0, -1);
  const { code, stderr, stdout } = await run(t, ['-'], { input: cut });
  t.is(code, 1);
  t.regex(stdout, /^imported 2,999 rows .* 2 failed\n$/);
  t.regex(
    stderr,
    /^row 3: KV_BAD_REQUEST: 'value' must be a string, a number or a boolean\nrow 3001: .* the array has no closing ]/,
  );
  t.is(await storedAt('cut-2999'), '2999');
});

interface Note {
  readonly lines: number;
}

for (const [form, write] of [
  ['lines', (text: string) => text],
  ['an array in UTF-16', (text: string) => Buffer.from(`\ufeff[${text.trim().replaceAll('\n', ',\n')}]`, 'utf16le')],
] as const)
  test.serial(`a killed import resumes from its saved position in a file of this format: ${form}`, async (t) => {
    const file = join(folderFor(t), 'rows.ndjson');
    await client.delete('killed-0');
    writeFileSync(file, write(rows('killed', 6000)));
    const first = startKeyval(t, node.address, ['import', '--rate', '4000', file]);
    const note = await noteWhere<Note>(`${file}.import-progress`, ({ lines }) => lines >= 1000);
    first.child.kill('SIGKILL');
    await first.ended;
    t.true(note.lines < 6000);
    // The resumed import skips stored rows, so a key that is deleted now stays deleted.
    await client.delete('killed-0');
    const { code, stdout } = await run(t, ['--resume', file, '--output', 'json']);
    t.is(code, 0);
    t.like(JSON.parse(stdout), { rows: 6000, complete: true });
    t.is(await storedAt('killed-0'), null);
    for (const index of [1, 999, 1000, 3000, 5999]) t.is(await storedAt(`killed-${index}`), `${index}`);
    t.false(existsSync(`${file}.import-progress`));
  });

test.serial(
  'an import fails with KV_RESTARTED if the cluster restarts, and cannot be resumed afterwards',
  async (t) => {
    const options = { listen: '127.0.0.1:26851', data: folderFor(t), logLevel: 'silent', partitions: 4 } as const;
    const first = await startNode(options);
    await first.ready();
    const file = join(folderFor(t), 'rows.ndjson');
    writeFileSync(file, rows('restarted', 20_000));
    const running = startKeyval(t, first.address, ['import', '--rate', '2000', file]);
    await noteWhere<Note>(`${file}.import-progress`, ({ lines }) => lines >= 500);
    await first.close();
    const second = await startNode(options);
    t.teardown(() => second.close());
    const { code, stderr } = await running.ended;
    t.is(code, 5);
    t.regex(
      stderr,
      /^keyval: KV_RESTARTED: 127\.0\.0\.1:26851 was restarted while rows were being stored, so .* from the start\n$/,
    );
    const resumed = await keyval(t, second.address, ['import', '--resume', file]);
    t.is(resumed.code, 2);
    t.regex(
      resumed.stderr,
      /^keyval: KV_USAGE: .* was restarted since .* import the file from the start, without --resume\n$/,
    );
  },
);

test.serial(
  'with import --concurrency 1, a key that appears on several lines gets the value of the last one',
  async (t) => {
    const input = Array.from({ length: 10 }, (_, at) => [
      JSON.stringify({ key: `twice-${at}`, value: 'L'.repeat(100_000) }),
      JSON.stringify({ key: `twice-${at}`, value: 'last' }),
    ]);
    t.is((await run(t, ['--concurrency', '1', '-'], { input: input.flat().join('\n') })).code, 0);
    for (let at = 0; at < 10; at += 1) t.is(await storedAt(`twice-${at}`), 'last');
  },
);

test.serial('an import interrupted by Ctrl-C exits with 130 and prints the command to resume it', async (t) => {
  const file = join(folderFor(t), 'rows.ndjson');
  writeFileSync(file, rows('interrupted', 6000));
  const first = startKeyval(t, node.address, ['import', '--rate', '2000', file]);
  await noteWhere<Note>(`${file}.import-progress`, ({ lines }) => lines >= 500);
  first.child.kill('SIGINT');
  const { code, stdout, stderr } = await first.ended;
  t.is(code, 130);
  t.regex(stderr, /^keyval: [\d,]+ lines of .* are done .* continue with: keyval import --resume .*rows\.ndjson\n$/);
  t.regex(stdout, /0 failed, not complete\n$/);
});

test.serial('an import that is interrupted with a batch in flight reports its rows as a lower bound', async (t) => {
  const { address } = await servingNode(t, ['--max-memory', '16M', '--partitions', '1']);
  // The first row never fits, so its batch is still being retried when the second row has arrived.
  const input = `{"key":"large","value":"${'x'.repeat(20_000_000)}"}\n${rows('small', 1)}`;
  const importer = startKeyval(t, address, ['import', '--format', 'ndjson', '--retry-for', '600s', '-'], { input });
  await until(async () => (await keyval(t, address, ['get', 'small-0'])).code === 0, { timeoutMs: 120_000 });
  importer.child.kill('SIGINT');
  const { stdout, stderr } = await importer.ended;
  t.regex(stdout, /^imported at least [01] rows? .* not complete\n$/, stderr);
});

interface WholeNote extends Note {
  readonly offset: number;
  readonly rows: number;
  readonly failed: number;
}

test.serial(
  'when an import has aborted because of --max-errors, --resume continues after the last invalid line that was reported',
  async (t) => {
    const file = join(folderFor(t), 'rows.ndjson');
    const lines = rows('resumed', 400).trimEnd().split('\n');
    for (let at = 0; at < 400; at += 10) lines[at] = `wrong ${at}`;
    writeFileSync(file, lines.join('\n'));
    const first = await run(t, ['--max-errors', '2', file]);
    t.is(first.code, 1);
    t.regex(first.stderr, /\nkeyval: 21 lines of .* are done .* continue with: keyval import --resume /);
    t.regex(first.stdout, / 3 failed, not complete\n$/);
    const note = JSON.parse(readFileSync(`${file}.import-progress`, 'utf8')) as WholeNote;
    t.like(note, { offset: lines.slice(0, 21).join('\n').length + 1, lines: 21, rows: 18, failed: 3 });
    const second = await run(t, ['--resume', file]);
    t.is(second.code, 1);
    t.regex(second.stdout, /^imported 342 rows .* 37 failed \(3 before\)\n$/);
    const reported = [first, second].flatMap(({ stderr }) => stderr.match(/(?<=^line )\d+/gm) ?? []);
    t.deepEqual(
      reported.map(Number),
      Array.from({ length: 40 }, (_, at) => at * 10 + 1),
    );
    t.false(existsSync(`${file}.import-progress`));
  },
);

test.serial(
  'when its stdout and stderr are closed, an import with one invalid row still stores the valid rows and exits with 1',
  async (t) => {
    const gone = startKeyval(t, node.address, ['import', '-'], { input: `wrong\n${rows('unread', 10)}` });
    gone.child.stdout?.destroy();
    gone.child.stderr?.destroy();
    t.is((await gone.ended).code, 1);
    t.is(await storedAt('unread-9'), '9');
  },
);

test.serial('import warns if it cannot write its progress file, and still stores all rows', async (t) => {
  const file = join(folderFor(t), 'rows.ndjson');
  writeFileSync(file, rows('unnoted', 10));
  mkdirSync(`${file}.import-progress`); // A directory blocks the write, even for root.
  const { code, stdout, stderr } = await run(t, [file]);
  t.regex(
    stderr,
    /^keyval: cannot write: .*import-progress.*; the import continues, but its progress is not saved .*\n$/,
  );
  t.regex(stdout, /^imported 10 rows in .* 0 failed\n$/);
  t.is(code, 0);
});

test.serial('import --resume from stdin is a usage error', async (t) => {
  t.regex((await run(t, ['--resume', '-'])).stderr, /^keyval: KV_USAGE: --resume needs a regular file/);
});
