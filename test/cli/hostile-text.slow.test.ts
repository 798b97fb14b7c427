/**
 * Tests that no command prints control characters or direction marks from user input, and that none
 * alters the bytes of an argument.
 */
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { pack } from '../../src/base/packed.ts';
import { commandNames } from '../../src/cli/command-list.ts';
import { programEntry } from '../../tools/cluster/checkout.ts';
import { connect } from '../helpers/connect.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { cleanEnvironment, fleeting, keyval, startKeyvalNode } from '../helpers/processes.ts';

const HOSTILE = 'evil\nforged\x1b[2J\x07\r\x7f\x9b\u2028\u202e\u2066';
const UNESCAPED = /[[\p{Cc}\u2028-\u202e\u2066-\u2069]--[\n\t]]|^forged/mv;
const PROGRAMS = { NODE: process.execPath, CLI: programEntry('keyval'), SERVER: programEntry('keyval-node') };
const SOURCE = fileURLToPath(new URL('../../src/cli/', import.meta.url));

/** Runs a bash script in which `keyval` and `keyval_node` are the two programs. Only a shell can pass invalid UTF-8. */
function bash(script: string, env: Readonly<Record<string, string>>, cwd: string): Promise<string> {
  const functions = 'keyval() { "$NODE" "$CLI" "$@"; }; keyval_node() { "$NODE" "$SERVER" "$@"; }';
  const all = { ...cleanEnvironment, npm_lifecycle_event: undefined, ...PROGRAMS, ...env };
  return new Promise((resolve) => {
    execFile('bash', ['-c', `exec 2>&1 </dev/null; ${functions}; ${script}`], { env: all, cwd }, (_, output) =>
      resolve(output),
    );
  });
}

test.serial('every command escapes control characters in keys, names and paths that it prints', async (t) => {
  const { address } = await readyNode(t);
  const file = (suffix: string): string => join(folder, `${HOSTILE}${suffix}`);
  const folder = folderFor(t);
  await using holder = await connect(address, { name: HOSTILE, leaseMs: 60_000 });
  await using waiter = await connect(address, { name: `2${HOSTILE}`, leaseMs: 60_000 });
  await holder.put(HOSTILE, HOSTILE);
  await holder.lock(HOSTILE, { label: HOSTILE });
  const waiting = waiter.lock(HOSTILE, { label: HOSTILE, waitMs: 600_000 });
  writeFileSync(file('.rows'), `${JSON.stringify({ key: 'k', value: 'v', [HOSTILE]: 1 })}\n`);
  writeFileSync(file('.config'), JSON.stringify({ [HOSTILE]: HOSTILE }));
  const [absent, users] = [`${HOSTILE}?`, ['--users', file('.users')]];
  const lines = [
    ['get', absent],
    ['put', HOSTILE, 'v', '--if-absent'],
    ['del', absent],
    ['cas', HOSTILE, '0', 'v'],
    ['incr', HOSTILE],
    ['expire', absent, '1s'],
    ['ttl', absent],
    ['del', '--prefix', absent, '--output', 'json'],
    ['publish', HOSTILE, HOSTILE, '--output', 'json'],
    ['subscribe', HOSTILE, '--after', HOSTILE],
    ['digest', absent],
    ['locate', HOSTILE],
    ['policy', 'set', HOSTILE, 'quota=1G'],
    ['policy', 'ls'],
    ['history', HOSTILE],
    ['history', '--purge', '--prefix', HOSTILE, '--output', 'json'],
    ['rollback', HOSTILE, '--to', '7'],
    ['rollback', '--prefix', HOSTILE, '--at', '1h'],
    ['policy', 'load', file('.rows')],
    ['status'],
    ['usage'],
    ['usage', HOSTILE, '--output', 'json'],
    ['scan'],
    ['range'],
    ['watch', HOSTILE, '--once'],
    ['atomic', '--operations', JSON.stringify([{ get: HOSTILE }])],
    ['register', HOSTILE, 'v', '--wait', '1ms'],
    ['import', file('.rows')],
    ['export', file('.ndjson')],
    ['export', file('.ndjson')],
    ['backup', '--prefix', HOSTILE, file('.kvb')],
    ['restore', '--dry-run', file('.kvb')],
    ['restore', file('.rows')],
    ['lock', HOSTILE, '--wait', '0', '--', 'true'],
    ['lock', 'free', '--', HOSTILE],
    ['locks'],
    ['locks', 'show', HOSTILE],
    ['locks', 'graph'],
    ['locks', 'graph', '--dot'],
    ['connections'],
    ['top'],
    ['schedules', '--remove', HOSTILE],
    ['locks', 'break', HOSTILE],
    ['locks', 'break', HOSTILE, '--yes'],
    ['locks', 'why', HOSTILE],
    ['check', '--config', file('.config')],
    ['status', '--secret-file', file('.absent')],
    ['ping', '--endpoints', HOSTILE],
    ['cluster', 'remove', HOSTILE],
    ['user', 'add', 'anna', '--certificate', 'evil\u202e', ...users],
    ['user', 'add', 'bert', '--certificate', 'bert', '--read', HOSTILE, ...users],
    ['user', 'rm', 'nobody', ...users],
    ['user', 'ls', ...users],
    ['tls', 'init', file('.tls'), '--clients', 'anna'],
    ['completion', HOSTILE],
  ];
  const untested = commandNames.filter((name) => !lines.some(([first]) => first === name));
  t.deepEqual(untested, [], 'add a line for each new command');
  /** These lines succeed without repeating the text. */
  const silent = /^(locate|backup|user add bert|export)/;
  for (const args of [...lines, [HOSTILE], ['get', `--${HOSTILE}`]]) {
    const reads = args[0] === 'top' ? setInterval(() => void holder.get(HOSTILE), 20) : undefined;
    const { stdout, stderr } = await keyval(t, address, args).finally(() => clearInterval(reads));
    const title = JSON.stringify(args);
    t.notRegex(stdout + stderr, UNESCAPED, title);
    if (!silent.test(args.join(' '))) t.regex(stdout + stderr, /evil/, title);
  }
  await waiting;
});

test.serial('piped get, export and JSON output preserve control characters in keys and values', async (t) => {
  const { address } = await readyNode(t);
  await keyval(t, address, ['put', HOSTILE, HOSTILE]);
  const output = async (...args: string[]): Promise<string> => (await keyval(t, address, args)).stdout;
  t.is(await output('get', HOSTILE), `${HOSTILE}\n`);
  t.like(JSON.parse(await output('export')), { key: HOSTILE, value: HOSTILE });
  for (const text of [await output('get', HOSTILE, '--output', 'json'), await output('scan', '--output', 'ndjson')]) {
    t.notRegex(text, UNESCAPED);
    t.like(JSON.parse(text), { key: HOSTILE, value: HOSTILE });
  }
});

test.serial('keyval-node escapes control characters in its errors and its log', async (t) => {
  const users = join(folderFor(t), HOSTILE);
  const { stderr } = await startKeyvalNode(t, ['--config', users]).ended;
  t.regex(stderr, /evil/);
  t.notRegex(stderr, UNESCAPED);
  writeFileSync(users, '{"users":[]}');
  const run = startKeyvalNode(t, ['--port', '0', ...fleeting, '--users', users, '--secret-file', users]);
  t.like(await run.logged('users file read'), { path: users });
  t.notRegex(run.stdout, UNESCAPED);
});

needs('linux', 'script').serial('on a terminal, values are escaped unless --raw is given', async (t) => {
  const { address } = await readyNode(t);
  await keyval(t, address, ['put', 'k', 'a\nb\x1b\u202e']);
  const onTerminal = async (line: string): Promise<string> => {
    const script = `script -qec '"$NODE" "$CLI" ${line} --timeout 30s' /dev/null`;
    return (await bash(script, { KEYVAL_ENDPOINTS: address }, folderFor(t))).replaceAll('\r\n', '\n');
  };
  t.is(await onTerminal('get k'), 'a\nb\\x1b\\u202e\n');
  t.is(await onTerminal('get k --raw'), 'a\nb\x1b\u202e');
  t.true((await onTerminal('export')).includes(String.raw`"a\nb\u001b\u202e"`));
  t.is(await onTerminal('del k --print'), 'a\nb\\x1b\\u202e\n');

  const hash = Buffer.from(
    pack('hash', [
      { member: 'name', value: 'Zo\xc3\xab' },
      { member: '\n', value: '\x1b\xff' },
      { member: Buffer.from('名前').toString('latin1'), value: 'x' },
    ]),
  );
  const rows = [hash, hash.subarray(0, -1)].map((value, at) => ({ key: `h${at}`, value64: value.toString('base64') }));
  await keyval(t, address, ['import', '-'], { input: JSON.stringify(rows) });
  t.regex(
    await onTerminal('get h0 h1'),
    /^Redis hash with 3 fields\n {2}name {2}Zoë\n {2}\\n {4}\\x1b\\xff\n {2}名前 {2}x\nDamaged .*\n$/,
  );
  t.is((await keyval(t, address, ['get', 'h0'])).stdout, `${hash}\n`);
});

needs('linux').serial('invalid UTF-8 is accepted in keys and values, but rejected in other arguments', async (t) => {
  const { address } = await readyNode(t);
  const folder = folderFor(t);
  const run = (script: string): Promise<string> => bash(script, { KEYVAL_ENDPOINTS: address }, folder);
  await run(
    String.raw`for byte in $'\xfc' $'\xf6' $'\xef\xbf\xbd'; do keyval put --timeout 30s "m$byte" "é$byte"; done`,
  );
  await using kv = await connect(address, { codec: 'buffer' });
  for (const bytes of ['fc', 'f6', 'efbfbd'])
    t.deepEqual(await kv.get(Buffer.from(`6d${bytes}`, 'hex')), Buffer.from(`c3a9${bytes}`, 'hex'));
  for (const [script, expected] of [
    [String.raw`keyval export $'\xe9'`, String.raw`FILE is not valid UTF-8: '\xe9'`],
    [String.raw`keyval scan --prefix=$'\xe9'`, '--prefix is not valid UTF-8'],
    [String.raw`keyval lock $'\xe9' -- touch ran`, 'KEY is not valid UTF-8'],
    [String.raw`keyval lock job -- touch $'\xe9'`, 'an argument of COMMAND is not valid UTF-8'],
    [String.raw`KEYVAL_PASSWORD=$'\xe9' keyval ping --user anna`, 'KEYVAL_PASSWORD is not valid UTF-8'],
    [String.raw`keyval_node --check-config --data $'\xe9'`, '--data is not valid UTF-8'],
    [String.raw`KEYVAL_DATA=$'\xe9' keyval_node --check-config`, 'KEYVAL_DATA is not valid UTF-8'],
  ] as const) {
    const output = await run(`${script}; echo "exit $?"`);
    t.true(output.includes(`KV_USAGE: ${expected}`) && output.endsWith('exit 2\n'), output);
  }
  t.deepEqual(readdirSync(folder), []);
});

test('only the CLI modules that escape their output write to stdout or stderr', (t) => {
  const writes = /process\.std(out|err)(\.write\(|\)? ?[,;)])|console\.\w+\(/;
  const files = readdirSync(SOURCE, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('.ts'));
  const writers = files.filter((name) => writes.test(readFileSync(join(SOURCE, name), 'utf8')));
  // The password prompts are constants.
  t.deepEqual(writers.sort(), ['bulk/progress.ts', 'shared/streams.ts', 'user/new-password.ts']);
});
