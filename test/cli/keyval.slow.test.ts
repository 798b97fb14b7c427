/** Tests the help, argument parsing and connection errors that all `keyval` commands share. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { commandNames } from '../../src/cli/command-list.ts';
import { program } from '../../src/cli/program.ts';
import { KeyvalError, version } from '../../src/index.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode, startedNode } from '../helpers/node.ts';
import { type Ended, keyval } from '../helpers/processes.ts';
import { secretFile } from '../helpers/secret-file.ts';

/** An address on which no process listens. */
const nowhere = '127.0.0.1:21001';

const bin = fileURLToPath(new URL('../../src/cli/bin/keyval.js', import.meta.url));

function run(t: ExecutionContext, ...args: string[]): Promise<Ended> {
  return keyval(t, nowhere, args);
}

test.serial('keyval --version prints only the version', async (t) => {
  const { code, stdout, stderr } = await run(t, '--version');
  t.deepEqual([code, stdout, stderr], [0, `${version}\n`, '']);
});

test.serial(
  "`keyval --help` lists the commands, and `keyval COMMAND --help` shows that command's options and examples",
  async (t) => {
    const [all, put] = await Promise.all([run(t, '--help'), run(t, 'put', '--help')]);
    t.deepEqual([all.code, all.stderr, put.code], [0, '', 0]);
    for (const name of commandNames) t.regex(all.stdout, new RegExp(`^${name}  `, 'm'));
    t.regex(all.stdout, /\n\nKeys:\nget .*\n\nLocks and coordination:\nlock .*\n\nMonitoring:\nstatus /s);
    t.regex(
      all.stdout,
      /Exit codes: 0 ok, 1 error, 2 usage, 3 not found, 4 conflict, 5 no quorum, 6 lock busy or lost, 70 a bug\./,
    );
    t.regex(all.stdout, /KEYVAL_ENDPOINTS, KEYVAL_CLUSTER, KEYVAL_SECRET_FILE/);
    t.regex(all.stdout, /Nodes hold keys in memory, and persist them in their state directories\./);
    t.regex(put.stdout, /^Usage: keyval put \[options\] KEY VALUE\n/);
    t.regex(put.stdout, /--if-absent/);
    t.regex(put.stdout, /keyval put greeting hello/);
  },
);

test.serial('the examples of `keyval --help` run, and do not overwrite an existing key', async (t) => {
  const { address } = await readyNode(t);
  const examples = (await run(t, '--help')).stdout.match(/(?<=^ {2}keyval ).*/gm) ?? [];
  const codes: unknown[] = [];
  await keyval(t, address, ['put', 'greeting', 'mine']);
  for (const line of examples) codes.push((await keyval(t, address, line.split(' '))).code);
  t.deepEqual(codes, [0, 4, 0, 0]);
  t.regex((await keyval(t, address, ['get', 'greeting'])).stdout, /^mine/);
});

test.serial('`keyval help [COMMAND]` prints the same as `keyval [COMMAND] --help`', async (t) => {
  const [all, asked, put, asOption] = await Promise.all([
    run(t, '--help'),
    run(t, 'help'),
    run(t, 'help', 'put'),
    run(t, 'put', '--help'),
  ]);
  t.deepEqual([asked.code, asked.stdout], [0, all.stdout]);
  t.deepEqual([put.code, put.stdout], [0, asOption.stdout]);
  t.notDeepEqual(all.stdout, asOption.stdout);
});

/** Runs keyval in an 80-column pseudo-terminal with `script`, and returns its output. */
async function onTerminal(address: string, ...args: string[]): Promise<string> {
  const line = ['stty cols 80;', process.execPath, bin, '--endpoints', address, ...args].join(' ');
  const { stdout } = await promisify(execFile)('script', ['-qec', line, '/dev/null']);
  return stdout.replaceAll('\r\n', '\n');
}

needs('linux', 'script').serial(
  'on a terminal, `put`, `ttl` and `status` format their output for a human reader',
  async (t) => {
    const node = await readyNode(t);
    t.regex(await onTerminal(node.address, 'put', 'k', 'v'), /^OK, revision \d+\n$/);
    const status = await onTerminal(node.address, 'status');
    t.notRegex(status, /.{81}/);
    t.regex(status, /CONNECTIONS.*VERSION/s);
    t.is(await onTerminal(node.address, 'ttl', 'k'), 'never expires\n');
  },
);

const names = commandNames.join(', ');

const mistakes: readonly (readonly [readonly string[], string])[] = [
  [[], `missing command; expected one of ${names}; see keyval --help`],
  [['gut', 'k'], "unknown command 'gut'; did you mean get?"],
  [['frobnicate', 'k'], `unknown command 'frobnicate'; expected one of ${names}`],
  [['set', 'k', 'v'], "unknown command 'set'; did you mean put?"],
  [['LS'], "unknown command 'LS'; did you mean scan --keys-only?"],
  [['help', 'rm'], "unknown command 'rm'; did you mean del?"],
  [['get', 'k', '--timeuot', '5'], 'unknown option --timeuot; did you mean --timeout?'],
  [['--endpoint=x', 'get', 'k'], 'unknown option --endpoint; did you mean --endpoints?'],
  [['get', 'k', '--ttl', '5'], 'unknown option --ttl'],
  [
    ['put', 'k', '-x'],
    'unknown option -x; options have the form --name; put -- before an argument that starts with a dash',
  ],
  [['put', 'k'], 'missing VALUE; usage: keyval put KEY VALUE'],
  [['cas', 'k'], 'missing REVISION and VALUE; usage: keyval cas KEY REVISION VALUE'],
  [['digest', 'k', 'l'], "unexpected argument 'l'; usage: keyval digest KEY"],
  [['get', 'k', '--timeout'], '--timeout needs a value'],
  [
    ['get', 'k', '--timeout', '0'],
    "--timeout must be a duration of at least 1 ms (such as 250ms, 1.5s, 10m or 1h), got '0'",
  ],
  [['get', 'k', '--output', 'xml'], "--output must be one of table, json, ndjson, got 'xml'"],
  [['get', 'k', '--raw', '--output', 'json'], '--raw cannot be combined with --output json or ndjson'],
  [['put', 'k', 'v', '--if-absent', '--if-revision', '1'], '--if-absent cannot be combined with --if-revision'],
  [
    ['get', 'k', '--endpoints', '127.0.0.256'],
    "'127.0.0.256' is not a valid endpoint; use host, host:port or [v6]:port",
  ],
];
for (const [args, message] of mistakes) {
  test(`keyval rejects the arguments [${args.join(' ')}] with the usage error: ${message}`, async (t) => {
    await t.throwsAsync(program(args), { instanceOf: KeyvalError, code: 'KV_USAGE', message });
  });
}

test.serial('a usage error prints one line and exits with 2', async (t) => {
  const { code, stdout, stderr } = await run(t, 'get', 'k', '--timeuot', '5');
  t.deepEqual([code, stdout, stderr], [2, '', 'keyval: KV_USAGE: unknown option --timeuot; did you mean --timeout?\n']);
});

test.serial('if no node is reachable, the error names the address and suggests starting keyval-node', async (t) => {
  const { code, stdout, stderr } = await run(t, 'get', 'k', '--timeout', '100');
  t.deepEqual([code, stdout], [1, '']);
  const port = process.env.TEST_TRANSPORT === 'relay' ? '\\d+' : '21001';
  t.regex(stderr, new RegExp(`^keyval: KV_UNREACHABLE: .*127\\.0\\.0\\.1:${port}.*keyval-node.*\n$`));
});

test.serial(
  'keyval connects if any one of its endpoints is reachable, and prefers --endpoints to KEYVAL_ENDPOINTS',
  async (t) => {
    const node = await readyNode(t);
    const client = await node.client();
    await client.put('k', 'v');
    await client.close();
    const [several, option, empty] = await Promise.all([
      keyval(t, `${nowhere},${node.address}`, ['get', 'k']),
      keyval(t, nowhere, ['--endpoints', `keyval://${node.address}`, 'get', 'k']),
      keyval(t, node.address, ['get', 'k'], { env: { KEYVAL_CLUSTER: '', KEYVAL_PORT: 'tcp://10.0.0.1:6234' } }),
    ]);
    for (const end of [several, option, empty]) t.deepEqual([end.code, end.stdout, end.stderr], [0, 'v\n', '']);
  },
);

test.serial(
  'keyval reports distinct error codes for a wrong cluster name, a wrong secret and a missing secret file',
  async (t) => {
    const node = await startedNode(t, { cluster: 'blue', secret: 'swordfish' });
    await node.ready();
    const right = secretFile(t, 'swordfish\n');
    const wrong = secretFile(t, 'herring');
    const cases: readonly (readonly [readonly string[], Readonly<Record<string, string>>])[] = [
      [['--cluster', 'blue', '--secret-file', right], {}],
      [[], { KEYVAL_CLUSTER: 'blue', KEYVAL_SECRET_FILE: right }],
      [['--cluster', 'red', '--secret-file', right], {}],
      [['--cluster', 'blue'], {}],
      [['--cluster', 'blue', '--secret-file', wrong], {}],
      [['--cluster', 'blue', '--secret-file', `${right}-not`], {}],
    ];
    const ends = await Promise.all(cases.map(([args, env]) => keyval(t, node.address, ['ping', ...args], { env })));
    t.deepEqual(
      ends.map(({ code, stderr }) => [code, /^keyval: (KV_\w+): /.exec(stderr)?.[1]]),
      [
        [0, undefined],
        [0, undefined],
        [1, 'KV_WRONG_CLUSTER'],
        [1, 'KV_UNAUTHORIZED'],
        [1, 'KV_UNAUTHORIZED'],
        [2, 'KV_USAGE'],
      ],
    );
    t.regex(ends[2]?.stderr ?? '', /'blue'.*'red'/);
    for (const { stderr } of ends) t.notRegex(stderr, /\n\s+at /, 'no stack');
  },
);

test.serial('put exits with 5 if the cluster has no quorum', async (t) => {
  const [listen, missing] = ['127.0.0.1:21002', '127.0.0.2:21002'];
  await startedNode(t, { peers: [listen, missing], listen, partitions: 1 });
  const { code, stderr } = await keyval(t, listen, ['put', 'k', 'v', '--timeout', '3s']);
  t.is(code, 5);
  t.true(stderr.startsWith('keyval: KV_NO_QUORUM: '), stderr);
});
