/** Tests the output and exit codes of `keyval get`, `put`, `del`, `cas` and `incr`. */
import test, { type ExecutionContext } from 'ava';
import { type Client, type RunningNode, startNode } from '../../../src/index.ts';
import { type Ended, keyval, type RunOptions, startKeyval } from '../../helpers/processes.ts';

const FENCED =
  'the lock that guards the write is not held with that fencing token, or is held in a read-only mode; nothing was written';

let node: RunningNode;
let client: Client<Uint8Array>;

test.before(async () => {
  node = await startNode({ port: 0, logLevel: 'silent' });
  await node.ready();
  client = await node.client({ codec: 'buffer' });
});

test.after.always(async () => {
  await client.close();
  await node.close();
});

function run(t: ExecutionContext, args: readonly string[], options?: RunOptions): Promise<Ended> {
  return keyval(t, node.address, args, options);
}

/** Returns the revision of a key as a string. */
async function revisionOf(key: string): Promise<string> {
  return `${(await client.getEntry(key))?.revision}`;
}

function ok(stdout: string): Ended {
  return { code: 0, signal: null, stdout, stderr: '' };
}

function failure(code: number, stderr: string, stdout = ''): Ended {
  return { code, signal: null, stdout, stderr: `keyval: ${stderr}\n` };
}

test.serial('put prints the new revision, and get prints the value', async (t) => {
  const stored = await run(t, ['put', 'greeting', 'grüße']);
  t.deepEqual(stored, ok(`${await revisionOf('greeting')}\n`));
  t.deepEqual(await run(t, ['get', 'greeting']), ok('grüße\n'));
  t.deepEqual(await run(t, ['get', 'greeting', '--raw']), ok('grüße'));
});

test.serial('--output ndjson prints a result on one line, and --output json prints it on several lines', async (t) => {
  const { stdout } = await run(t, ['put', 'a', '1', '--output', 'ndjson', '--ttl', '1h']);
  const revision = await revisionOf('a');
  t.is(stdout, `{"key":"a","revision":"${revision}"}\n`);
  const got = await run(t, ['get', 'a', '--output', 'json']);
  const { ttlMs, ...rest } = JSON.parse(got.stdout);
  t.deepEqual(rest, { key: 'a', value: '1', revision });
  t.true(ttlMs > 3_500_000 && ttlMs <= 3_600_000);
  t.is(got.stdout.split('\n').length, 7);
});

test.serial('get --reads selects the consistency level of the read', async (t) => {
  await run(t, ['put', 'fresh', '1']);
  for (const reads of ['strict', 'lease', 'stale'])
    t.deepEqual(await run(t, ['get', 'fresh', '--reads', reads]), ok('1\n'), reads);
  const stale = JSON.parse((await run(t, ['get', 'fresh', '--reads', 'stale', '--output', 'json'])).stdout);
  t.is(stale.value, '1');
  t.true(stale.staleMs === null || stale.staleMs >= 0);
  const leased = JSON.parse((await run(t, ['get', 'fresh', '--output', 'json'])).stdout);
  t.false('staleMs' in leased);
  t.deepEqual(
    await run(t, ['get', 'fresh', '--reads', 'fresh']),
    failure(2, "KV_USAGE: --reads must be one of strict, lease, cached, stale, got 'fresh'"),
  );
});

test.serial(
  'L9: a write with --fence TOKEN exits with 6 unless the lock is held with that fencing token',
  async (t) => {
    const lock = await client.lock('{job}');
    const held = ['--fence', `${lock.token}`, '--lock-key', '{job}'];
    const former = ['--fence', `${lock.token - 1n}`, '--lock-key', '{job}'];
    const refused = failure(6, `KV_FENCED: ${FENCED} (key '{job}.at') (fenced by '{job}')`);
    t.is((await run(t, ['put', '{job}.at', '17', ...held])).code, 0);
    t.deepEqual(await run(t, ['put', '{job}.at', '18', ...former]), refused);
    t.deepEqual(await run(t, ['incr', '{job}.at', ...held]), ok('18\n'));
    t.deepEqual(await run(t, ['incr', '{job}.at', ...former]), refused);
    t.deepEqual(await run(t, ['cas', '{job}.at', await revisionOf('{job}.at'), '1', ...former]), refused);
    t.deepEqual(await run(t, ['del', '{job}.at', ...former]), refused);
    t.deepEqual(await run(t, ['put', '{job}', '1', '--fence', `${lock.token}`]), ok(`${await revisionOf('{job}')}\n`));
    await lock.release({ confirm: true });
    t.deepEqual(await run(t, ['del', '{job}.at', ...held]), refused);
    t.regex(
      (await run(t, ['put', 'elsewhere', '1', ...held])).stderr,
      /^keyval: KV_FENCE_PARTITION: .*'\{job\}elsewhere'/,
    );
    t.deepEqual(
      await run(t, ['put', 'k', '1', '--lock-key', 'l']),
      failure(2, 'KV_USAGE: --lock-key requires --fence'),
    );
    t.regex((await run(t, ['put', 'k', '1', '--fence', 'old'])).stderr, /KV_USAGE: --fence/);
  },
);

test.serial('L9: with --base64-lock-key, a lock on a binary key fences a write to another key', async (t) => {
  const key = Buffer.from('{bin}\0\xff', 'latin1');
  const lock = await client.lock(key);
  const args = [
    'incr',
    '{bin}n',
    '--fence',
    `${lock.token}`,
    '--lock-key',
    key.toString('base64'),
    '--base64-lock-key',
  ];
  t.deepEqual(await run(t, args), ok('1\n'));
  await lock.release({ confirm: true });
  t.is((await run(t, args)).code, 6);
});

test.serial('put stores binary data from stdin byte for byte', async (t) => {
  const value = Buffer.from([0xff, 0, 0x0a, 0x0d, 0x80]);
  t.is((await run(t, ['put', 'binary', '-'], { input: value })).code, 0);
  t.deepEqual(await client.get('binary'), value);
  const raw = startKeyval(t, node.address, ['get', 'binary', '--raw']);
  await raw.ended;
  t.deepEqual(raw.stdoutBytes, value);
  const document = await run(t, ['get', 'binary', '--output', 'ndjson']);
  t.like(JSON.parse(document.stdout), { key: 'binary', valueBase64: value.toString('base64') });
});

test.serial('put stores values that look like options or numbers unchanged', async (t) => {
  for (const value of ['-5', '--help', '', '007', '1e3', '0x10']) {
    t.is((await run(t, ['put', 'odd', '--', value])).code, 0);
    t.is(`${await client.get('odd')}`, value);
  }
  await run(t, ['put', 'odd', '007']);
  t.is(`${await client.get('odd')}`, '007');
});

test.serial('get --base64-key reads a key that is not valid UTF-8', async (t) => {
  const key = new Uint8Array([0xff, 1]);
  await client.put(key, Buffer.from('found'));
  t.deepEqual(await run(t, ['get', '/wE=', '--base64-key']), ok('found\n'));
  t.deepEqual(await run(t, ['get', '/w', '--base64-key']), failure(3, "KV_NOT_FOUND: key not found: '/w'"));
  t.deepEqual(
    await run(t, ['get', 'no base64', '--base64-key']),
    failure(2, "KV_USAGE: KEY is not valid base64: 'no base64'"),
  );
});

test.serial('get and del exit with 3 for a missing key', async (t) => {
  t.deepEqual(await run(t, ['get', 'nothing']), failure(3, "KV_NOT_FOUND: key not found: 'nothing'"));
  t.deepEqual(await run(t, ['del', 'nothing']), failure(3, "KV_NOT_FOUND: key not found: 'nothing'"));
});

test.serial('get with several keys prints the values in order, and exits with 3 if some are missing', async (t) => {
  await Promise.all([client.put('m1', Buffer.from('one')), client.put('m3', Buffer.from('three'))]);
  t.deepEqual(await run(t, ['get', 'm3', 'm1']), ok('three\none\n'));
  const some = await run(t, ['get', 'm1', 'm2', 'm3', 'm4', '--output', 'ndjson']);
  const lines = some.stdout.trimEnd().split('\n');
  t.deepEqual(
    lines.map((line) => JSON.parse(line).value),
    ['one', 'three'],
  );
  t.deepEqual([some.code, some.stderr], [3, "keyval: KV_NOT_FOUND: key not found: 'm2', 'm4'\n"]);
  const whole = await run(t, ['get', 'm3', 'm2', '--output', 'json']);
  t.like(JSON.parse(whole.stdout), [{ key: 'm3', value: 'three' }]);
  t.is((await run(t, ['get'])).code, 2);
});

test.serial('del --print prints the value of the deleted key', async (t) => {
  await client.put('code', Buffer.from('1234'));
  t.deepEqual(await run(t, ['del', 'code', '--print']), ok('1234\n'));
  t.deepEqual(await run(t, ['del', 'code', '--print']), failure(3, "KV_NOT_FOUND: key not found: 'code'"));
  await client.put('code', Buffer.from('1'));
  const document = '{"key":"code","deleted":true,"value":"1"}\n';
  t.deepEqual(await run(t, ['del', 'code', '--print', '--output', 'ndjson']), ok(document));
  t.is((await run(t, ['del', 'code', '--print', '--if-revision', '1'])).code, 2);
});

test.serial('expire sets or removes the TTL of a key', async (t) => {
  await client.put('live', Buffer.from('x'));
  const revision = await revisionOf('live');
  t.deepEqual(await run(t, ['expire', 'live', '10m']), ok('expires in 10m\n'));
  t.true(((await client.getEntry('live'))?.ttlMs ?? 0) > 500_000);
  t.deepEqual(
    await run(t, ['expire', 'live', 'never', '--if-revision', revision, '--output', 'ndjson']),
    ok('{"key":"live","ttlMs":null}\n'),
  );
  t.is((await client.getEntry('live'))?.ttlMs, null);
  t.is((await run(t, ['expire', 'live', '1s', '--if-revision', '1'])).code, 4);
  t.deepEqual(await run(t, ['expire', 'nothing', '1s']), failure(3, "KV_NOT_FOUND: key not found: 'nothing'"));
  for (const ttl of ['0', 'soon', '-1']) t.is((await run(t, ['expire', 'live', '--', ttl])).code, 2, ttl);
});

test.serial('incr --ttl sets the TTL only when it creates the key', async (t) => {
  t.deepEqual(await run(t, ['incr', 'calls', '--ttl', '1m']), ok('1\n'));
  t.deepEqual(await run(t, ['incr', 'calls', '--ttl', '1h']), ok('2\n'));
  const ttlMs = (await client.getEntry('calls'))?.ttlMs ?? 0;
  t.true(ttlMs > 0 && ttlMs <= 60_000);
});

test.serial('del --if-revision deletes a key only if the revision matches', async (t) => {
  await client.put('del', Buffer.from('x'));
  t.is((await run(t, ['del', 'del', '--if-revision', '1'])).code, 4);
  t.deepEqual(await run(t, ['del', 'del', '--if-revision', await revisionOf('del')]), ok('deleted\n'));
  t.is(await client.get('del'), null);
});

test.serial('put with --if-absent or --if-revision exits with 4 if the condition does not hold', async (t) => {
  t.is((await run(t, ['put', 'once', '1', '--if-absent'])).code, 0);
  const revision = await revisionOf('once');
  const refused = failure(4, `KV_CONFLICT: the condition does not hold: the key has revision ${revision} (key 'once')`);
  t.deepEqual(await run(t, ['put', 'once', '2', '--if-absent']), refused);
  t.deepEqual(await run(t, ['put', 'once', '2', '--if-revision', '0']), refused);
  t.is((await run(t, ['put', 'once', '2', '--if-revision', revision])).code, 0);
  t.is(`${await client.get('once')}`, '2');
});

test.serial(
  '`keyval cas` with expected revision 0 creates a missing key, and fails with the current revision otherwise',
  async (t) => {
    const created = await run(t, ['cas', 'counter', '0', '1']);
    const revision = await revisionOf('counter');
    t.deepEqual(created, ok(`${revision}\n`));
    const refusal = `KV_CONFLICT: the key 'counter' has revision ${revision}; expected it not to exist`;
    t.deepEqual(await run(t, ['cas', 'counter', '0', '2']), failure(4, refusal));
    const document = `{"key":"counter","ok":false,"revision":"${revision}"}\n`;
    t.deepEqual(await run(t, ['cas', 'counter', '0', '2', '--output', 'ndjson']), failure(4, refusal, document));
    t.is((await run(t, ['cas', 'counter', revision, '-'], { input: 'three' })).code, 0);
    t.is(`${await client.get('counter')}`, 'three');
    t.is((await run(t, ['cas', 'counter', 'x', '2'])).code, 2);
  },
);

test.serial('incr adds to a counter, and exits with 4 if the value is not an integer', async (t) => {
  t.deepEqual(await run(t, ['incr', 'visits']), ok('1\n'));
  t.deepEqual(await run(t, ['incr', 'visits', '--by', '-3']), ok('-2\n'));
  t.deepEqual(
    await run(t, ['incr', 'visits', '--by', '9223372036854775807', '--output', 'ndjson']),
    ok('{"key":"visits","value":"9223372036854775805"}\n'),
  );
  await client.put('text', Buffer.from('x'));
  const refused = await run(t, ['incr', 'text']);
  t.is(refused.code, 4);
  t.regex(refused.stderr, /^keyval: KV_NOT_INTEGER: .*\n$/);
});

test.serial('get and put exit with 2 for a key that is empty or too long', async (t) => {
  const text = 'KV_BAD_KEY: the key is';
  t.deepEqual(await run(t, ['get', '']), failure(2, `${text} empty; a key must have 1 to 65,535 bytes`));
  t.deepEqual(
    await run(t, ['put', 'k'.repeat(65_536), 'v']),
    failure(2, `${text} too long; a key must have 1 to 65,535 bytes (key '${'k'.repeat(64)}…')`),
  );
  t.is((await run(t, ['put', 'k'.repeat(65_535), 'v'])).code, 0);
});

test.serial('put exits with 2 if stdin exceeds the value size limit', async (t) => {
  const input = Buffer.alloc(64 * 1024 * 1024 + 1);
  t.deepEqual(
    await run(t, ['put', 'large', '-'], { input }),
    failure(2, 'KV_TOO_LARGE: standard input exceeds the limit of 67108864 bytes'),
  );
});

test.serial('negative numbers are operands, not options', async (t) => {
  t.is((await run(t, ['put', '-1', '--if-absent', '-1.5e3'])).code, 0);
  t.is(`${await client.get('-1')}`, '-1.5e3');
  t.is((await run(t, ['cas', '-1', await revisionOf('-1'), '-5'])).code, 0);
  t.like(await run(t, ['incr', '-1', '-2']), { code: 0, stdout: '-7\n' });
  t.like(await run(t, ['incr', '-1', '--by', '-3']), { code: 0, stdout: '-10\n' });
  t.like(await run(t, ['incr', '-1', '1', '--by', '1']), { code: 2, stdout: '' });
  t.regex((await run(t, ['put', '-1', '-x'])).stderr, /unknown option -x/);
});

test.serial('del deletes several keys and reports the absent ones', async (t) => {
  const fill = (): Promise<unknown> => Promise.all(['d1', 'd2'].map((key) => client.put(key, Buffer.from(`${key}!`))));
  await fill();
  t.like(await run(t, ['del', 'd1', 'd2', '--if-revision', '1']), { code: 2, stdout: '' });
  t.like(await run(t, ['del', 'd1', 'd2', 'd1']), { code: 0, stdout: 'deleted 2 keys\n', stderr: '' });
  await fill();
  const some = await run(t, ['del', 'd0', 'd1', '--output', 'json']);
  t.like(some, { code: 3, stderr: "keyval: KV_NOT_FOUND: key not found: 'd0'\n" });
  t.deepEqual(JSON.parse(some.stdout), [
    { key: 'd0', deleted: false },
    { key: 'd1', deleted: true },
  ]);
  await fill();
  // The long key fails, and the values that were taken must still be printed.
  t.like(await run(t, ['del', 'd2', 'k'.repeat(70_000), 'd1', '--print']), { code: 2, stdout: 'd2!\nd1!\n' });
  t.deepEqual(await client.getMany(['d1', 'd2']), [null, null]);
});

test.serial('every command rejects a TTL without a unit, and changes nothing', async (t) => {
  await client.put('bare/expire', Buffer.from('v'));
  const ended = await Promise.all([
    run(t, ['expire', 'bare/expire', '600000']),
    run(t, ['put', 'bare/put', 'v', '--ttl', '600000']),
    run(t, ['cas', 'bare/cas', '0', 'v', '--ttl', '600000']),
    run(t, ['incr', 'bare/incr', '--ttl', '600000']),
  ]);
  for (const { code, stderr } of ended) {
    t.is(code, 2);
    t.regex(stderr, /(--ttl|TTL) needs a unit, got '600000'; write 600000s for seconds, or 600000ms for/);
  }
  const entries = await Array.fromAsync(client.scan({ prefix: 'bare/' }), ({ key, ttlMs }) => [key, ttlMs]);
  t.deepEqual(entries, [['bare/expire', null]]);
});

test.serial(
  "`keyval ttl` prints the remaining TTL, or 'never' for a key without one, and exits with 3 for a missing key",
  async (t) => {
    await client.put('ttl/timed', Buffer.alloc(2 * 1024 * 1024), { ttlMs: 3_600_000 });
    await client.put(Buffer.of(0xfe), Buffer.from('v'));
    const [timed, endless, json, missing] = await Promise.all([
      run(t, ['ttl', 'ttl/timed']),
      run(t, ['ttl', '/g==', '--base64-key']),
      run(t, ['ttl', '/g==', '--base64-key', '--output', 'ndjson']),
      run(t, ['ttl', 'ttl/none']),
    ]);
    t.regex(timed.stdout, /^3\d{6}ms\n$/);
    t.deepEqual(endless, ok('never\n'));
    t.deepEqual(json, ok('{"keyBase64":"/g==","ttlMs":null}\n'));
    t.deepEqual(missing, failure(3, "KV_NOT_FOUND: key not found: 'ttl/none'"));
  },
);

test.serial(
  "del --prefix deletes the matching keys, except ephemeral keys (those tied to a client's lease)",
  async (t) => {
    for (const key of ['old/a', 'old/b/c', 'older']) await client.put(key, Buffer.from('v'));
    await using _registration = await client.register('old/ephemeral', Buffer.from('v'));
    const unsafe = [[], ['--prefix', ''], ['--prefix', 'old/', 'older'], ['--prefix', 'old/', '--fence', '1']];
    for (const args of unsafe) t.like(await run(t, ['del', ...args]), { code: 2, stdout: '' }, args.join(' '));
    t.deepEqual(
      await run(t, ['del', '--prefix', 'older', '--prefix', 'old/']),
      failure(2, 'KV_USAGE: --prefix can be given only once; run the command once for each prefix'),
    );
    for (const args of [['older'], ['--prefix', '']])
      t.like(await run(t, ['del', '--dry-run', ...args]), { code: 2, stdout: '' }, args.join(' '));
    const preview = await run(t, ['del', '--prefix', 'old/', '--dry-run']);
    t.like(preview, { code: 0, stderr: 'keyval: nothing was deleted; without --dry-run, this deletes 2 keys\n' });
    t.deepEqual(preview.stdout.trim().split('\n').sort(), ['old/a', 'old/b/c']);
    t.deepEqual(await run(t, ['del', '--prefix', 'old/']), ok('deleted 2 keys\n'));
    const again = await run(t, ['del', '--prefix', 'old*', '--output', 'ndjson']);
    t.like(again, { code: 0, stdout: '{"prefix":"old*","deleted":0}\n' });
    t.regex(again.stderr, /not a pattern/);
    const left = await Array.fromAsync(client.range({ prefix: 'old' }), ({ key }) => key);
    t.deepEqual(left, ['old/ephemeral', 'older']);
  },
);
