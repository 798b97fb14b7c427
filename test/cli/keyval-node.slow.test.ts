/** Tests the options of `keyval-node`, its startup log, and its startup errors. */
import { execFileSync } from 'node:child_process';
import { chmodSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { isWeakSecret, WEAK_SECRET } from '../../src/base/weak-secret.ts';
import { nodeCommandLine } from '../../src/cli/node/node-command-line.ts';
import { EXPOSED_SECRET, type NodeConfiguration } from '../../src/cli/node/node-configuration.ts';
import { KeyvalError, startNode, version } from '../../src/index.ts';
import { needs } from '../helpers/needs.ts';
import { startedNode } from '../helpers/node.ts';
import { type Ended, fleeting, keyval, type Run, startKeyvalNode } from '../helpers/processes.ts';
import { secretFile } from '../helpers/secret-file.ts';

function run(t: ExecutionContext, ...args: string[]): Promise<Ended> {
  return startKeyvalNode(t, args).ended;
}

test.serial('keyval-node --version prints only the version, and --help lists options and examples', async (t) => {
  const [bare, help] = await Promise.all([run(t, '--version'), run(t, '--help')]);
  t.deepEqual([bare.code, bare.stdout, bare.stderr], [0, `${version}\n`, '']);
  t.deepEqual([help.code, help.stderr], [0, '']);
  for (const option of [
    'peers',
    'listen',
    'advertise',
    'port',
    'replicas',
    'partitions',
    'max-memory',
    'max-connections',
  ]) {
    t.true(help.stdout.includes(`--${option} `), option);
  }
  for (const option of ['cluster', 'secret-file', 'insecure', 'log-level'])
    t.true(help.stdout.includes(`--${option} `), option);
  const common = /\nCommon options:\n(.*?)\nOther options:\n/s.exec(help.stdout)?.[1]?.match(/(?<=^ {6}--)\S+/gm);
  t.deepEqual([...(common ?? [])], ['peers', 'secret-file', 'data', 'port', 'max-memory', 'config']);
  t.regex(help.stdout, /keyval-node --peers 10\.0\.0\.1,10\.0\.0\.2,10\.0\.0\.3/);
  t.regex(help.stdout, /Keys are held in memory and in SQLite in the state directory/);
});

const mistakes: readonly (readonly [readonly string[], RegExp])[] = [
  [['--repliacs', '3'], /^unknown option --repliacs; did you mean --replicas\?$/],
  [
    ['--peers', '127.0.0.1,127.0.0.300'],
    /^--peers: '127\.0\.0\.300' is not a valid address; expected host, host:port or \[v6\]:port$/,
  ],
  [['--peers', '127.0.0.1,'], /^--peers: '' is not a valid address/],
  [['--peers', '127.0.0.1:70000'], /^--peers: '127\.0\.0\.1:70000' is not a valid address/],
  [
    ['--peers', '198.51.100.1,198.51.100.2'],
    /^none of --peers 198\.51\.100\.1:6234,198\.51\.100\.2:6234 is an address of this machine; .*--listen/,
  ],
  [
    ['--peers', '127.0.0.1,127.0.0.2'],
    /^several of --peers .*: --peers 127\.0\.0\.1:6234,127\.0\.0\.2:6234 --listen 127\.0\.0\.1:6234$/,
  ],
  [['--peers', '127.0.0.1,127.0.0.1'], /^--peers lists 127\.0\.0\.1:6234 twice$/],
  [['--peers', '127.0.0.1,127.0.0.2', '--listen', '127.0.0.3'], /^--listen 127\.0\.0\.3:6234 is not among --peers/],
  [['--listen', '198.51.100.1'], /non-loopback address \S+ needs --secret-file .* or --insecure/],
  [['--listen', '198.51.100.1', '--insecure'], /^198\.51\.100\.1:6234 is not an address of this machine/],
  [['--port', 'x'], /^--port must be an integer from 0 to 65535, got 'x'$/],
  [['--port', '70000'], /^--port must be an integer from 0 to 65535, got 70000$/],
  [['--replicas', '0'], /^--replicas must be an integer from 1/],
  [['--partitions', '100'], /^--partitions must be a power of two/],
  [['--max-memory', '1X'], /^--max-memory must be a size in bytes \(such as 512K, 64M or 1\.5G\), got '1X'$/],
  [['--max-memory', '1M'], /^--max-memory must be at least 16M, or 0 for no limit, got 1048576$/],
  [['--max-connections', '0'], /^--max-connections must be an integer from 1/],
  [['--cluster', 'a b'], /^--cluster must be 1 to 64 letters/],
  [['--log-level', 'loud'], /^--log-level must be one of silent, fatal, error, warn, info, debug, got 'loud'$/],
  [['--secret-file', '/does/not/exist'], /^--secret-file: \/does\/not\/exist does not exist/],
  [['--peers'], /^--peers needs a value$/],
  [['127.0.0.1'], /^unexpected argument '127\.0\.0\.1'; see keyval-node --help$/],
];
for (const [args, message] of mistakes) {
  test(`keyval-node rejects ${args.join(' ')} with: ${message.source}`, async (t) => {
    const starting = nodeCommandLine(args).then((result) => startNode((result as NodeConfiguration).options));
    await t.throwsAsync(starting, { instanceOf: KeyvalError, code: 'KV_USAGE', message });
  });
}

test.serial(
  'on a usage error, keyval-node prints one line, exits with 2 and notifies its parent process over IPC',
  async (t) => {
    const node = startKeyvalNode(t, ['--repliacs', '3'], { ipc: true });
    const { code, stdout, stderr } = await node.ended;
    const message = 'unknown option --repliacs; did you mean --replicas?';
    t.deepEqual([code, stdout, stderr], [2, '', `keyval-node: KV_USAGE: ${message}\n`]);
    t.deepEqual(node.messages, [{ type: 'failed', code: 'KV_USAGE', message }]);
  },
);

test.serial('keyval-node without --peers starts a single-node cluster and logs its startup', async (t) => {
  const node = startKeyvalNode(t, ['--port', '0', '--cluster', 'blue', '--partitions', '16', '--max-memory', '64M']);
  const started = await node.logged('started');
  t.like(started, { level: 'info', version, cluster: 'blue', partitions: 16, members: [started.address] });
  t.regex(`${started.address}`, /^127\.0\.0\.1:\d+$/);
  await node.logged('keys live in memory: stopping all nodes loses them');
  t.is((await node.logged('waiting')).for, 'the cluster');
  t.is((await node.logged('serving')).address, started.address);
  const { stdout } = await keyval(t, `${started.address}`, ['status', '--cluster', 'blue', '--output', 'ndjson']);
  t.like(JSON.parse(stdout).memory, { maxBytes: 64 * 1024 * 1024 });
});

test.serial('keyval-node warns but starts if --max-memory exceeds the memory of the machine', async (t) => {
  const node = startKeyvalNode(t, ['--port', '0', '--max-memory', '4000000G']);
  await node.logged('serving');
  const warnings = node.log.filter(({ level }) => level === 'warn');
  t.is(warnings.length, 1);
  t.regex(`${warnings[0]?.msg}`, /^--max-memory is more than this machine has/);
});

test.serial('keyval-node with --peers logs the peers that it waits for, and serves once they connect', async (t) => {
  const [own, other] = ['127.0.0.1:21101', '127.0.0.2:21101'];
  const secret = ['--secret-file', secretFile(t, 'swordfish')];
  const shared = ['--peers', `${own},${other}`, '--partitions', '16', ...secret, ...fleeting];
  const node = startKeyvalNode(t, [...shared, '--listen', own]);
  t.deepEqual((await node.logged('waiting')).for, [other]);
  t.is(
    node.log.find(({ msg }) => msg === 'serving'),
    undefined,
  );
  const second = startKeyvalNode(t, [...shared, '--listen', other]);
  await Promise.all([node.logged('serving'), second.logged('serving')]);
  t.deepEqual((await node.logged('started')).members, [own, other]);
});

test.serial('keyval-node logs a warning when it listens on a non-loopback address with --insecure', async (t) => {
  const node = startKeyvalNode(t, ['--listen', '0.0.0.0:21102', '--insecure', ...fleeting]);
  t.is((await node.logged('insecure: every host that reaches this address reads and writes every key')).level, 'warn');
});

test.serial('keyval-node warns about a weak secret but still starts', async (t) => {
  const [weak, good] = ['swordfish', 'Hs7xQ2mVb9LpRt4kWc8y'].map((secret) =>
    startKeyvalNode(t, ['--port', '0', '--secret-file', secretFile(t, secret)]),
  ) as [Run, Run];
  await Promise.all([weak.logged('serving'), good.logged('serving')]);
  t.is((await weak.logged(WEAK_SECRET)).level, 'warn');
  t.false(good.log.some(({ msg }) => msg === WEAK_SECRET));
});

needs('linux').serial('the advice for a weak secret creates a strong one that only its owner can read', async (t) => {
  const path = secretFile(t, 'swordfish');
  const { advice } = await startKeyvalNode(t, ['--port', '0', '--secret-file', path, ...fleeting]).logged(WEAK_SECRET);
  execFileSync('sh', ['-c', `umask 022; ${`${advice}`.split(': ')[1]}`], { cwd: dirname(path) });
  const created = join(dirname(path), 'new-secret');
  t.is(statSync(created).mode & 0o777, 0o600);
  t.false(isWeakSecret(readFileSync(created)));
});

needs('linux').serial('keyval-node and --check-config warn about a secret file that all users can read', async (t) => {
  const path = secretFile(t, 'Hs7xQ2mVb9LpRt4kWc8y');
  chmodSync(dirname(path), 0o755);
  chmodSync(path, 0o644);
  const args = ['--port', '0', '--secret-file', path];
  t.like(await startKeyvalNode(t, args).logged(EXPOSED_SECRET), { level: 'warn', path });
  const stderr = `keyval-node: warning: ${EXPOSED_SECRET} (${path})\n`;
  t.like(await run(t, ...args, '--check-config'), { code: 0, stderr });
  chmodSync(path, 0o640);
  t.like(await run(t, ...args, '--check-config'), { code: 0, stderr: '' });
});

test.serial('keyval-node prints nothing with --log-level silent', async (t) => {
  const node = startKeyvalNode(t, ['--port', '0', '--log-level', 'silent'], {
    ipc: true,
  });
  await node.until(() => node.messages[0]);
  t.is(node.stdout, '');
});

test.serial(
  'if its address is in use, keyval-node prints one line, exits with 1 and notifies its parent',
  async (t) => {
    const { address } = await startedNode(t);
    const second = startKeyvalNode(t, ['--listen', address], { ipc: true });
    const { code, stdout, stderr } = await second.ended;
    const message = `${address} is in use by another process; stop it or choose another --port`;
    t.deepEqual([code, stdout, stderr], [1, '', `keyval-node: KV_ADDRESS_IN_USE: ${message}\n`]);
    t.deepEqual(second.messages, [{ type: 'failed', code: 'KV_ADDRESS_IN_USE', message }]);
  },
);
