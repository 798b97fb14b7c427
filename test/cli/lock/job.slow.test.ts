/**
 * Tests what the job of `keyval lock` inherits, which signals it receives, and how long the lock
 * covers it.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { type RunningNode, startNode } from '../../../src/index.ts';
import { programEntry } from '../../../tools/cluster/checkout.ts';
import { needs } from '../../helpers/needs.ts';
import { cleanEnvironment } from '../../helpers/processes.ts';

const entry = programEntry('keyval');
const LOCK = `'${process.execPath}' '${entry}' lock --timeout 30s`;

let node: RunningNode;

test.before(async () => {
  node = await startNode({ port: 0, logLevel: 'silent' });
  await node.ready();
});

test.after.always(() => node.close());

/** Runs a bash script in an empty folder, in a session of its own, and returns everything that it printed. */
async function bash(t: ExecutionContext, script: string, files = {}, inTerminal = false): Promise<string> {
  const cwd = mkdtempSync(join(tmpdir(), 'keyval-job-'));
  t.teardown(() => rmSync(cwd, { recursive: true, force: true }));
  const main = `await() { for _ in $(seq 600); do "$@" && return; sleep 0.05; done; echo "timed out: $*"; }\n${script}`;
  for (const [name, content] of Object.entries({ ...files, 'main.sh': main })) writeFileSync(join(cwd, name), content);
  const line = inTerminal ? "script -qec 'bash main.sh' /dev/null" : 'bash main.sh';
  const env = { ...cleanEnvironment, KEYVAL_ENDPOINTS: node.address };
  const child = spawn('sh', ['-c', `exec ${line} 2>&1`], { cwd, env, detached: true });
  const [output] = await Promise.all([text(child.stdout), once(child, 'exit')]);
  return output.replaceAll('\r', '');
}

/** Creates the file `ready` itself, because a child misses a signal that arrives before its `exec`. */
const READY_CHILD = "sh -c 'touch ready; exec sleep 60'";

const linux = needs('linux', 'bash').serial;
const terminal = needs('linux', 'bash', 'script').serial;

linux(
  "`keyval lock` exits with 128 + n if real-time signal n kills its command or that command's process group",
  async (t) => {
    const script = `
    ${LOCK} k -- bash -c 'kill -37 $$; sleep 60'; echo $?
    ${LOCK} k -- bash -c 'kill -64 0; sleep 60'; echo $?`;
    t.is(await bash(t, script), '165\n192\n');
  },
);

for (const inTerminal of [false, true]) {
  const where = inTerminal ? 'in a terminal' : 'without a terminal';
  const check = inTerminal ? terminal : linux;

  check(
    `a command under \`keyval lock\` inherits the caller's file descriptors and only one additional descriptor, ${where}`,
    async (t) => {
      const script = `
      ${LOCK} k -- bash -c 'echo a >&3; echo b >&9; echo c >&12; echo d >&200; cat <&5' 3>a 9>b 12>c 200>d 5< <(echo e)
      cat a b c d
      sh -c 'ls /proc/$$/fd >direct' 4>&1
      ${LOCK} k -- sh -c 'ls /proc/$$/fd >locked' 4>&1
      diff direct locked | grep '^[<>]'`;
      const hint = 'descriptor 9 is the marker socket; others leak if cli/keyval.ts statically depends on node:util';
      t.is(await bash(t, script, {}, inTerminal), 'e\na\nb\nc\nd\n> 9\n', hint);
    },
  );

  check(
    `a signal sent to \`keyval lock\` or to its process group reaches each process of its command exactly once, ${where}`,
    async (t) => {
      const counter = `
      let count = 0;
      const { writeFileSync } = require('node:fs');
      process.on('SIGINT', () => writeFileSync(process.argv[2] + '-' + ++count, ''));
      process.on('SIGTERM', () => { console.log(String(count)); process.exit(); });
      writeFileSync(process.argv[2] + '-0', '');
      setInterval(() => {}, 1000);`;
      const job = `trap : INT; setsid -w '${process.execPath}' counter.cjs far & '${process.execPath}' counter.cjs near; wait`;
      const script = `
      set -m; ${LOCK} k -- sh job.sh </dev/null 2>/dev/null & set +m
      counted() { await test -e near-$1 -a -e far-$1; sleep 0.3; }
      counted 0; kill -INT $!; counted 1; kill -INT -- -$!; counted 2; kill -TERM $!; wait $!`;
      t.is(await bash(t, script, { 'counter.cjs': counter, 'job.sh': job }, inTerminal), '2\n2\n');
    },
  );

  check(
    `SIGTSTP to \`keyval lock\` suspends its command even if the command ignores that signal, ${where}`,
    async (t) => {
      const script = `
      set -m; ${LOCK} k -- sh -c "trap '' TSTP; echo \\$\\$ >pid; exec sleep 60" </dev/null & set +m
      state() { grep -q "^State:.$2" /proc/$1/status; }
      await test -s pid; kill -TSTP -- -$!
      await state $! T; state $(cat pid) T && echo stopped
      kill -CONT $!; await state $(cat pid) S; kill -TERM $!; wait $!; echo $?`;
      t.is(await bash(t, script, {}, inTerminal), 'stopped\n143\n');
    },
  );
}

linux('`keyval lock` runs its command when file descriptors 3 to 9 are all in use', async (t) => {
  const script = `${LOCK} k -- sh -c 'echo a >&3; echo b >&9; echo c >&2; exit 7' 3>&1 4>&1 5>&1 6>&1 7>&1 8>&1 9>&1; echo $?`;
  t.is(await bash(t, script), 'a\nb\nc\n7\n');
});

terminal('a command under `keyval lock` can write to the terminal when its standard input is a pipe', async (t) => {
  t.is(await bash(t, `echo data | ${LOCK} k -- sh -c 'cat >/dev/tty' >/dev/null`, {}, true), 'data\n');
});

linux('a command under `keyval lock` ignores SIGHUP only if keyval runs under nohup', async (t) => {
  const command = `${LOCK} k -- sh -c 'kill -HUP $$; echo alive' </dev/null`;
  t.is(await bash(t, `nohup ${command}; echo $?; ${command}; echo $?`), 'alive\n0\n129\n');
});

linux(
  'a command under `keyval lock` inherits the environment, including unusual names and invalid UTF-8',
  async (t) => {
    const script = String.raw`
    greet() { echo hello; }; export -f greet; ln -s /usr/bin/env ./a=b
    run() { env IFS=: OPTIND=7 app.mode='%s \n é' LATIN=$'caf\xe9\n' $'N\xe4ME=1' "$@"; }
    list() { grep -azv -e ^_= -e ^KEYVAL_FENCE= -e ^KEYVAL_LOCK_KEY= -e ^KEYVAL_LOCK_JOB= -e ^SHLVL= | LC_ALL=C sort -z; }
    cmp <(run env -0 | list) <(run ${LOCK} k -- ./a=b -0 | list) && echo same
    ${LOCK} k -- bash -c greet`;
    t.is(await bash(t, script), 'same\nhello\n');
  },
);

linux('`keyval lock --kill-after` kills a descendant process that ignores SIGTERM, and exits with 137', async (t) => {
  const job = `(trap '' TERM; touch ready; exec sleep 60) & echo $! >pid; trap 'exit 0' TERM; wait`;
  const script = `
    ${LOCK} k --kill-after 200ms -- sh job.sh & await test -e ready -a -s pid; sleep 0.1
    kill -TERM $!; wait $!; echo $?; grep -s '^State:.[^Z]' /proc/$(cat pid)/status`;
  t.regex(
    await bash(t, script, { 'job.sh': job }),
    /^keyval: the job did not end within --kill-after; sending SIGKILL to 1 process \(pid \d+\)\n137\n$/,
  );
});

/** For each kind of standard error, the shell code that opens it as descriptor 4 and blocks it, and that unblocks it. */
const BLOCKED_OUTPUTS = {
  'a terminal that Ctrl-S has stopped': {
    block: `
      mkfifo keys; exec 5<>keys
      script -qc 'tty >name; read _; touch stopped; read _' /dev/null <keys >shown &
      await test -s name; exec 4>$(cat name); printf '\\023\\n' >&5; await test -e stopped`,
    unblock: `printf '\\021' >&5; await grep -q SIGKILL shown; echo >&5`,
  },
  'a full pipe': {
    block: 'mkfifo pipe; exec 4<>pipe; yes | dd of=pipe oflag=nonblock iflag=fullblock bs=4096 2>/dev/null',
    unblock: "sed '/SIGKILL/q' <&4 >shown",
  },
};

for (const [output, { block, unblock }] of Object.entries(BLOCKED_OUTPUTS)) {
  terminal(`\`keyval lock\` kills an overdue job and renews its lease while it prints to ${output}`, async (t) => {
    const script = `${block}
      ${LOCK} k --lease 5s --at-least 10m --kill-after 0 -- sh job.sh 2>&4 &
      await test -s pid; kill -TERM $!; sleep 6.5
      grep -s '^State:.[^Z]' /proc/$(cat pid)/status
      ${LOCK} k --wait 0 -- true 2>/dev/null; echo $?
      grep -s keyval shown; echo unblocking; ${unblock}
      kill -TERM $!; wait $!; echo $?; grep keyval shown`;
    const printed = await bash(t, script, { 'job.sh': `trap '' TERM; echo $$ >pid; exec sleep 60` });
    t.regex(printed, /^6\nunblocking\n137\nkeyval: the job did not end within --kill-after; .*\n$/);
  });
}

linux('`keyval lock --max-hold` ends the job, even if it ignores SIGTERM, and frees the lock', async (t) => {
  const script = `
    ${LOCK} k --max-hold 300ms -- sleep 600; echo $?
    ${LOCK} k --max-hold 500ms --lease 4s --limit 1 -- sh job.sh; echo $?
    ${LOCK} k --max-hold 1s --at-least 2s -- true 2>/dev/null; echo $?`;
  const output = await bash(t, script, { 'job.sh': `trap '' TERM; exec sleep 600` });
  t.regex(output, /^(keyval: .*exceeded --max-hold \(\d00 ms\)\n6\n){2}2\n$/);
});

linux('if the command under `keyval lock` is killed, its children get SIGTERM and time to clean up', async (t) => {
  const job = `(trap 'sleep 0.5; echo cleaned; exit' TERM; ${READY_CHILD} & wait) & until [ -e ready ]; do :; done; kill -9 $$`;
  t.is(await bash(t, `${LOCK} k -- sh job.sh; echo $?`, { 'job.sh': job }), 'cleaned\n137\n');
});

linux("`keyval lock` leaves its command's background processes running when the command exits normally", async (t) => {
  const script = `
    ${LOCK} k -- sh -c 'sleep 60 >/dev/null 2>&1 & echo $! >pid'; echo $?
    ${LOCK} k --wait 0 -- grep -c '^State:.S' /proc/$(cat pid)/status; kill $(cat pid)`;
  t.is(await bash(t, script), '0\n1\n');
});

linux('a signal reaches a command that runs under two nested `keyval lock` calls', async (t) => {
  const job = `trap 'sleep 0.3; echo cleaned; exit 9' TERM; ${READY_CHILD} & wait`;
  const script = `
    ${LOCK} outer -- ${LOCK} inner -- sh job.sh & await test -e ready; sleep 0.1; kill -TERM $!; wait $!; echo $?
    ${LOCK} outer --wait 0 -- ${LOCK} inner --wait 0 -- echo free`;
  t.is(await bash(t, script, { 'job.sh': job }), 'cleaned\n9\nfree\n');
});

terminal('a signal for one `keyval lock` does not affect another one in the same process group', async (t) => {
  const script = `
    ${LOCK} one -- sh -c 'touch one; exec sleep 60' & first=$!; await test -e one
    ${LOCK} two -- sh -c 'touch two; until [ -e done ]; do sleep 0.05; done' & await test -e two
    kill -TERM $first; wait $first; echo $?; touch done; wait $!; echo $?`;
  t.is(await bash(t, script, {}, true), '143\n0\n');
});

terminal('Ctrl-C during `keyval lock` also stops the shell script that called it', async (t) => {
  const loop = `for round in 1 2; do ${LOCK} k -- sh -c "echo round $round; kill -INT 0; sleep 60"; done`;
  const script = `set -m; bash loop.sh </dev/null & set +m; wait $!; echo $?; ${LOCK} k --wait 0 -- echo free`;
  t.is(await bash(t, script, { 'loop.sh': loop }, true), 'round 1\n130\nfree\n');
});

terminal('`keyval lock` does not undo the terminal settings that its command changed', async (t) => {
  t.is(await bash(t, `${LOCK} k -- stty -icanon; stty -a | grep -o -e '-\\?icanon'`, {}, true), '-icanon\n');
});

terminal('a command under `keyval lock` ignores SIGHUP if sh starts keyval in the background with nohup', async (t) => {
  const script = `sh background.sh 2>/dev/null; grep -x alive nohup.out`;
  const background = `nohup ${LOCK} k -- sh -c 'kill -HUP $$; echo alive' & wait`;
  t.is(await bash(t, script, { 'background.sh': background }, true), 'alive\n');
});

for (const inTerminal of [false, true]) {
  const title = `signals reach the job even if /proc belongs to another PID namespace, ${inTerminal ? 'in' : 'without'} a terminal`;
  needs('bash', 'script', 'root-namespaces').serial(title, async (t) => {
    const job = `(setsid sh -c "trap 'sleep 0.3; echo cleaned; exit' TERM; ${READY_CHILD} & wait" &); exec sleep 60`;
    const inner = `${LOCK} k -- sh job.sh & until [ -e ready ]; do sleep 0.05; done; sleep 0.1; kill -TERM $!; wait $!; echo $?`;
    const files = { 'job.sh': job, 'inner.sh': inner };
    t.is(await bash(t, 'unshare --pid --fork sh inner.sh', files, inTerminal), 'cleaned\n143\n');
  });
}
