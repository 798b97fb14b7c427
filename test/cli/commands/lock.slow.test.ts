/** Tests the exit codes and signal handling of `keyval lock`, and that no job outlives its lock. */
import { execFile } from 'node:child_process';
import { constants } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { type Client, type RunningNode, startNode } from '../../../src/index.ts';
import { connect } from '../../helpers/connect.ts';
import { needs } from '../../helpers/needs.ts';
import { startedNode } from '../../helpers/node.ts';
import { type Ended, keyval, type Run, servingNode, startKeyval } from '../../helpers/processes.ts';

const execute = promisify(execFile);

let node: RunningNode;
let client: Client;

test.before(async () => {
  node = await startNode({ port: 0, logLevel: 'silent' });
  await node.ready();
  client = await connect([node.address]);
});

test.after.always(async () => {
  await client.close();
  await node.close();
});

/** Runs a shell script under `keyval lock`. `args` holds the key and the options. */
function start(t: ExecutionContext, args: readonly string[], script: string, endpoint: string = node.address): Run {
  return startKeyval(t, endpoint, ['lock', ...args, '--', 'sh', '-c', script]);
}

function run(t: ExecutionContext, args: readonly string[]): Promise<Ended> {
  return keyval(t, node.address, ['lock', ...args]);
}

/**
 * A script that runs until it is signalled. `sleep` runs in the background, because the shell
 * prints a message when a signal kills a foreground child.
 */
const forever = 'sleep 60 & wait';

/** Resolves when the node has `count` lock waiters. */
async function untilWaiting(count: number): Promise<void> {
  while (node.status().waiters !== count) await client.ping();
}

test.serial('lock passes the fencing token and key to the command, and releases the lock afterwards', async (t) => {
  const first = await start(t, ['token'], 'echo "$KEYVAL_FENCE $KEYVAL_LOCK_KEY"').ended;
  t.is(first.stderr, '');
  t.is(first.code, 0);
  const [, token = '', key] = /^(\d+) (.*)\n$/.exec(first.stdout) ?? [];
  t.is(key, 'token');
  await using next = await client.lock('token', { waitMs: 0 });
  t.true(next.token > BigInt(token));
});

test.serial('lock exits with the code of the command, or 128 + n after signal n, and releases the lock', async (t) => {
  const ends = ['exit 7', 'kill -9 $$', 'kill -TERM $$'].map((script) => start(t, [script], script).ended);
  const codes = (await Promise.all(ends)).map(({ code, stderr }) => [code, stderr]);
  t.deepEqual(codes, [
    [7, ''],
    [137, ''],
    [143, ''],
  ]);
  await using freed = await client.lock('exit 7', { waitMs: 0 });
  t.true(freed.held);
});

test.serial('lock --at-least holds the lock for a minimum time, even if the command ends earlier', async (t) => {
  const first = start(t, ['cron', '--at-least', '5m'], 'echo done; exit 3');
  await first.until(() => first.stdout.includes('done') || undefined);
  const second = await keyval(t, node.address, ['lock', 'cron', '--wait', '0', '--', 'echo', 'ran twice']);
  t.deepEqual([second.code, second.stdout], [6, '']);
  first.child.kill('SIGTERM');
  t.is((await first.ended).code, 3, 'the exit code of the command');
  await using freed = await client.lock('cron', { waitMs: 0 });
  t.true(freed.held);
  await freed.release();
  t.is((await start(t, ['cron', '--at-least', '10ms'], 'exit 4').ended).code, 4);
});

test.serial('lock exits with 127 for a missing command and 126 for one that is not executable', async (t) => {
  const [missing, folder, file] = await Promise.all([
    run(t, ['run', '--', 'no-such-command']),
    run(t, ['run-2', '--', '/']),
    run(t, ['run-3', '--', '/etc/passwd']),
  ]);
  t.deepEqual(
    [missing.code, missing.stderr],
    [127, "keyval: KV_USAGE: cannot run 'no-such-command': command not found\n"],
  );
  t.deepEqual([folder.code, folder.stderr], [126, "keyval: KV_USAGE: cannot run '/': it is not executable\n"]);
  t.deepEqual([file.code, file.stderr], [126, "keyval: KV_USAGE: cannot run '/etc/passwd': it is not executable\n"]);
  await using freed = await client.lock('run', { waitMs: 0 });
  t.true(freed.held);
});

test.serial('lock exits with 2 for a missing command argument or an invalid option', async (t) => {
  const cases = [
    ['k'],
    ['k', '--'],
    ['k', '--', ''],
    ['k', '--lease', '99', '--', 'true'],
    ['k', '--conflict-exit-code', '256', '--', 'true'],
  ];
  for (const { code, stderr } of await Promise.all(cases.map((args) => run(t, args)))) {
    t.is(code, 2);
    t.regex(stderr, /^keyval: KV_USAGE: .*\n$/);
  }
  t.regex((await run(t, ['k', '--', ''])).stderr, /KV_USAGE: missing COMMAND; usage: /);
  t.regex((await run(t, ['k', 'true'])).stderr, /unexpected argument 'true'; usage: keyval lock KEY -- COMMAND…/);
});

test.serial(
  'lock exits with 6 or --conflict-exit-code, without running the command, if another client holds the lock',
  async (t) => {
    await using _held = await client.lock('busy');
    const [now, later] = await Promise.all([
      start(t, ['busy', '--wait', '0'], 'echo ran').ended,
      start(t, ['busy', '--wait', '50', '--conflict-exit-code', '17'], 'echo ran').ended,
    ]);
    t.deepEqual([now.code, now.stdout, later.code, later.stdout], [6, '', 17, '']);
    for (const { stderr } of [now, later]) t.regex(stderr, /^keyval: KV_LOCK_BUSY: .*\n$/);
  },
);

test.serial('lock does not use --conflict-exit-code for connection, cluster name or usage errors', async (t) => {
  const nowhere = '127.0.0.1:21411';
  const args = ['lock', 'k', '--conflict-exit-code', '17', '--timeout', '100ms'];
  const ends = await Promise.all([
    keyval(t, nowhere, [...args, '--', 'echo', 'ran']),
    keyval(t, node.address, ['lock', 'k', '--cluster', 'other', '--', 'echo', 'ran']),
    keyval(t, node.address, ['lock', '', '--', 'echo', 'ran']),
  ]);
  t.deepEqual(
    ends.map(({ code, stdout, stderr }) => [code, stdout, /^keyval: (KV_\w+): .*\n$/.exec(stderr)?.[1]]),
    [
      [1, '', 'KV_UNREACHABLE'],
      [1, '', 'KV_WRONG_CLUSTER'],
      [2, '', 'KV_BAD_KEY'],
    ],
  );
});

test.serial('lock exits with 5 if the cluster has no quorum', async (t) => {
  const [listen, missing] = ['127.0.0.1:21412', '127.0.0.2:21412'];
  await startedNode(t, { peers: [listen, missing], listen, partitions: 1 });
  const { code, stderr } = await keyval(t, listen, ['lock', 'k', '--timeout', '3s', '--wait', '0', '--', 'true']);
  t.is(code, 5, stderr);
});

test.serial(
  '`keyval lock --help` explains the risk of suspending keyval, the exit codes and the timeouts',
  async (t) => {
    const { stdout } = await keyval(t, node.address, ['lock', '--help']);
    const said = stdout.replaceAll(/\s+/g, ' ');
    t.regex(said, /cannot end the job while keyval is stopped .* overlap with the next holder.* KEYVAL_FENCE/);
    t.regex(
      said,
      /--conflict-exit-code if the lock was not acquired within --wait or was lost\. Other failures exit with 1 .*, 2 .* or 5/,
    );
    t.regex(said, /--wait maximum time to wait for the lock: .* is limited separately by --timeout/);
    t.regex(said, /--lease .*: 100ms to 60s .*--delay .*: up to 1h/);
  },
);

test.serial(
  "a `keyval lock` that gets SIGTERM while waiting for its lock leaves the lock's queue and exits with 143",
  async (t) => {
    const held = await client.lock('awaited');
    const waiting = start(t, ['awaited'], 'echo ran');
    await untilWaiting(1);
    waiting.child.kill('SIGTERM');
    const { code, stdout, stderr } = await waiting.ended;
    t.deepEqual([code, stdout, stderr], [143, '', '']);
    await untilWaiting(0);
    await held.release();
    await using next = await client.lock('awaited', { waitMs: 0 });
    t.true(next.held);
  },
);

for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2', 'SIGWINCH'] as const) {
  test(`lock forwards ${signal} to the command and returns its exit code`, async (t) => {
    const job = start(
      t,
      [signal],
      `trap 'echo caught; kill $! 2>&-; exit 41' ${signal.slice(3)}; echo ready; ${forever}`,
    );
    await job.printed(/ready/);
    job.child.kill(signal);
    const { code, stdout, stderr } = await job.ended;
    t.deepEqual([code, stdout, stderr], [41, 'ready\ncaught\n', '']);
  });
}

test.serial('lock releases the lock when a forwarded signal kills the command and its children', async (t) => {
  const jobs = (['SIGUSR1', 'SIGUSR2'] as const).map((signal) => {
    const job = start(t, [`uncaught ${signal}`], `echo ready; ${forever}`);
    return { signal, job };
  });
  await Promise.all(jobs.map(({ job }) => job.printed(/ready/)));
  for (const { signal, job } of jobs) job.child.kill(signal);
  // `ended` resolves only when every process has closed stdout, so no child is left.
  const ends = await Promise.all(jobs.map(({ job }) => job.ended));
  t.deepEqual(
    ends.map(({ code, stderr }) => [code, stderr]),
    [
      [128 + constants.signals.SIGUSR1, ''],
      [128 + constants.signals.SIGUSR2, ''],
    ],
  );
  await using freed = await client.lock('uncaught SIGUSR2', { waitMs: 0 });
  t.true(freed.held);
});

test.serial('SIGUSR2 ends a `keyval lock` that is waiting for its lock, but SIGWINCH does not', async (t) => {
  const held = await client.lock('awaited still');
  const waiting = start(t, ['awaited still'], 'echo ran');
  await untilWaiting(1);
  waiting.child.kill('SIGWINCH');
  await client.ping();
  waiting.child.kill('SIGUSR2');
  const { code, stdout, stderr } = await waiting.ended;
  t.deepEqual([code, stdout, stderr], [128 + constants.signals.SIGUSR2, '', '']);
  await untilWaiting(0);
  await held.release();
});

test.serial('lock --help lists the signals that are forwarded', async (t) => {
  const { code, stdout } = await keyval(t, node.address, ['lock', '--help']);
  t.is(code, 0);
  const said = stdout.replaceAll(/\s+/g, ' ');
  t.true(said.includes('SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2 and SIGWINCH are forwarded'), said);
});

test.serial('losing the lock terminates the command and its children, even if they ignore SIGTERM', async (t) => {
  const { run: victim, address } = await servingNode(t);
  const stubborn = `trap '' TERM; echo ready; sleep 60 & while :; do sleep 60; done`;
  const gentle = `trap 'echo told; exit 0' TERM; echo ready; ${forever}`;
  const jobs = [
    start(t, ['stubborn', '--lease', '3s'], stubborn, address),
    start(t, ['gentle', '--lease', '3s', '--conflict-exit-code', '99'], gentle, address),
  ];
  await Promise.all(jobs.map((job) => job.printed(/ready/)));
  victim.child.kill('SIGKILL');
  // `ended` resolves only when every process has closed stdout, so no child is left.
  const ends = await Promise.all(jobs.map((job) => job.ended));
  t.deepEqual(
    ends.map(({ code }) => code),
    [6, 99],
  );
  t.regex(ends[1]?.stdout ?? '', /told/);
  for (const { stderr } of ends) t.regex(stderr, /^keyval: KV_LOCK_LOST: the lock on '\w+' is lost: .*\n$/);
});

/**
 * A program without child processes. A shell that is suspended while it forks waits for the child
 * to start, so `ps` would not report it as stopped.
 */
const ticking = `exec '${process.execPath}' -e '
  process.on("SIGTERM", () => process.exit(43));
  process.stdout.write("pid " + process.pid + "\\n");
  setInterval(() => process.stdout.write("tick\\n"), 50);
'`;

function ticks({ stdout }: Run): number {
  return stdout.split('tick').length - 1;
}

/** Resolves when both the command and keyval are suspended. */
async function untilStopped(job: Run): Promise<void> {
  const [, pid = ''] = await job.printed(/pid (\d+)\n/);
  for (const stopped of [pid, `${job.child.pid}`])
    while (!(await execute('ps', ['-o', 'stat=', '-p', stopped])).stdout.startsWith('T')) await delay(10);
}

needs('ps').serial(
  'a command suspended by Ctrl-Z is terminated on resume if the lease of its lock has expired',
  async (t) => {
    const job = start(t, ['suspended', '--lease', '2s'], ticking);
    await job.printed(/tick/);
    job.child.kill('SIGTSTP');
    await untilStopped(job);
    await using next = await client.lock('suspended');
    const stopped = ticks(job);
    job.child.kill('SIGCONT');
    const { code, stderr } = await job.ended;
    t.is(code, 6);
    t.regex(stderr, /^keyval: KV_LOCK_LOST: .*\n$/);
    t.true(ticks(job) <= stopped + 1, 'the command is terminated as soon as it resumes');
    t.true(next.held);
  },
);

needs('ps').serial('a command suspended by Ctrl-Z continues if it is resumed before the lease expires', async (t) => {
  const job = start(t, ['suspended for a moment', '--lease', '60s'], ticking);
  await job.printed(/tick/);
  job.child.kill('SIGTSTP');
  await untilStopped(job);
  const stopped = ticks(job);
  job.child.kill('SIGCONT');
  await job.until(() => (ticks(job) > stopped + 2 ? true : undefined));
  job.child.kill('SIGTERM');
  const { code, stderr } = await job.ended;
  t.deepEqual([code, stderr], [43, '']);
});

test.serial(
  "`keyval lock` exits with its command's code if the node dies and the command ends before the lease expires",
  async (t) => {
    const { run: victim, address } = await servingNode(t);
    const job = start(t, ['k', '--lease', '60s'], `trap "exit 5" HUP; echo ready; ${forever}`, address);
    await job.printed(/ready/);
    victim.child.kill('SIGKILL');
    await victim.ended;
    job.child.kill('SIGHUP');
    const { code, stderr } = await job.ended;
    t.deepEqual([code, stderr], [5, '']);
  },
);
