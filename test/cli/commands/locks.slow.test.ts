/** Tests how `keyval locks` lists and breaks the locks that other processes hold. */
import test, { type ExecutionContext } from 'ava';
import { type Client, type RunningNode, startNode } from '../../../src/index.ts';
import { connect } from '../../helpers/connect.ts';
import { type Ended, fleeting, keyval, type Run, servingNode, startKeyval } from '../../helpers/processes.ts';

let node: RunningNode;
let client: Client;

test.before(async () => {
  // Deadlock resolution is off, so that the tests can inspect cycles.
  node = await startNode({ port: 0, logLevel: 'silent', data: 'none', new: true, deadlockPeriodMs: 0 });
  await node.ready();
  client = await connect([node.address], { name: 'tester:1' });
});

test.after.always(async () => {
  await client.close();
  await node.close();
});

function locks(t: ExecutionContext, ...args: readonly string[]): Promise<Ended> {
  return keyval(t, node.address, ['locks', ...args]);
}

async function document<T>(t: ExecutionContext, ...args: readonly string[]): Promise<T> {
  return JSON.parse((await locks(t, ...args, '--output', 'json')).stdout) as T;
}

/** Starts a command under a lock. The command prints `held` and runs until it is signalled. */
async function holding(t: ExecutionContext, key: string, ...args: readonly string[]): Promise<Run> {
  const script = 'echo held; sleep 60 & wait; echo finished';
  const run = startKeyval(t, node.address, ['lock', key, ...args, '--', 'sh', '-c', script]);
  await run.printed(/held/);
  return run;
}

async function untilWaiting(key: string, count = 1): Promise<void> {
  while ((await client.admin().lock(key)).lock?.waiterCount !== count);
}

test.serial('`locks ls` and `locks show` print the holder, mode, label and waiters of a lock', async (t) => {
  const run = await holding(t, 'seen', '--mode', 'read', '--label', 'the report', '--delay', '2s');
  const waiting = client.lock('seen', { label: 'impatient' });
  await untilWaiting('seen');
  t.regex((await locks(t, 'ls', '--search', 'IMPATIENT')).stdout, /^KEY .*\nseen .*\n$/);
  const { code, stdout } = await locks(t, 'ls', '--prefix', 'se');
  t.is(code, 0);
  t.regex(
    stdout,
    /^KEY +MODE +HOLDER +TOKEN +HELD +LEASE LEFT +WAITERS +LABEL\nseen +protected-read +\S+:\d+ +\d+ +\d+m?s +\d+s +1 +the report\n$/,
  );
  const list = await document<{ locks: Record<string, unknown>[]; matching: number }>(t, 'ls', '--prefix', 'se');
  t.is(list.matching, 1);
  t.like(list.locks[0], { key: 'seen', waiterCount: 1, holderCount: 1 });
  const shown = await locks(t, 'show', 'seen');
  t.is(shown.code, 0);
  t.regex(shown.stdout, /^lock seen, partition \d+\n\nHOLDER .*\n\S+:\d+ +protected-read .* 2s .* the report\n\n/);
  t.regex(shown.stdout, /\n1\. +tester:1 +exclusive .* impatient\n/);
  type Shown = { lock: { holders: { token: string; delayMs: number }[]; waiters: { name: string }[] } };
  const { lock } = await document<Shown>(t, 'show', 'seen');
  t.is(lock.holders[0]?.delayMs, 2000);
  t.is(lock.waiters[0]?.name, 'tester:1');
  run.child.kill('SIGTERM');
  await run.ended;
  await (await waiting).release();
});

test.serial('`keyval lock` labels its lock with the name of the command that it runs, by default', async (t) => {
  const run = await holding(t, 'labelled');
  t.is((await client.admin().lock('labelled')).lock?.holders[0]?.label, 'sh');
  run.child.kill('SIGTERM');
  await run.ended;
  t.deepEqual((await client.admin().lock('labelled')).losses, [], 'a normal release is not recorded as a loss');
});

test.serial('`locks show`, `locks why` and `locks break` exit with 3 for a key that was never locked', async (t) => {
  const [shown, why, broken] = await Promise.all([
    locks(t, 'show', 'nobody'),
    locks(t, 'why', 'nobody'),
    locks(t, 'break', 'nobody', '--yes'),
  ]);
  t.deepEqual([shown.code, why.code, broken.code], [3, 3, 3]);
  t.regex(shown.stdout, /^lock nobody, partition \d+: not held\n$/);
  t.regex(why.stdout, /^no loss is recorded for nobody; the loss history of partition \d+ covers the last /);
  t.is(broken.stderr, "keyval: KV_NOT_FOUND: the lock on 'nobody' is not held\n");
});

test.serial('`keyval locks` exits with 2 for an invalid action, option or key', async (t) => {
  const cases: readonly [readonly string[], RegExp][] = [
    [['sho', 'k'], /unknown action 'sho'; did you mean show\?/],
    [['show'], /missing KEY; usage: keyval locks show KEY/],
    [['show', ''], /KV_BAD_KEY: the key is empty; a key must have 1 to 65,535 bytes/],
    [['break', '', '--yes'], /KV_BAD_KEY: the key is empty; a key must have 1 to 65,535 bytes/],
    [['ls', '--json'], /unknown option --json; did you mean --output json\?/],
    [['graph', '--dot', '--output', 'json'], /KV_USAGE: --dot cannot be combined with --output/],
    [['ls', 'k'], /unexpected argument 'k'; usage: keyval locks ls \[--prefix P\] \[--search TEXT\] \[--limit N\]/],
    [['ls', '--yes'], /--yes applies to locks break, not to locks ls/],
    [['ls', '--limit', '0'], /--limit must be an integer from 1 to 1000, got '0'/],
    [['break', 'k', '--token', 'x'], /--token must be a fencing token/],
    [['why', '--base64-key', '!'], /KEY is not valid base64/],
  ];
  const ended = await Promise.all(cases.map(([args]) => locks(t, ...args)));
  for (const [at, { code, stderr }] of ended.entries()) {
    t.is(code, 2, stderr);
    t.regex(stderr, cases[at]?.[1] as RegExp);
  }
});

test.serial('`locks break` forcibly releases a lock only if --yes is given', async (t) => {
  const run = await holding(t, 'hung', '--conflict-exit-code', '41');
  const next = client.lock('hung');
  await untilWaiting('hung');
  const trial = await locks(t, 'break', 'hung');
  t.is(trial.code, 0);
  t.regex(trial.stdout, /Nothing was changed\. To break the lock, add --yes\.\n$/);
  t.is((await client.admin().lock('hung')).lock?.waiterCount, 1);
  const wrong = await locks(t, 'break', 'hung', '--token', '7', '--yes');
  t.deepEqual([wrong.code, wrong.stderr], [6, 'keyval: KV_NOT_HELD: the lock is not held with token 7\n']);

  const broken = locks(t, 'break', 'hung', '--yes');
  const taken = await next;
  const { code, stderr } = await run.ended;
  t.is(run.stdout, 'held\n', 'the command is terminated before it finishes');
  t.is(code, 41);
  t.regex(stderr, /KV_LOCK_LOST: the lock on 'hung' is lost: an operator broke it/);
  const { code: done, stdout } = await broken;
  t.is(done, 0);
  t.regex(
    stdout,
    new RegExp(
      `lost it .*: broken by \\S+:\\d+\\n.*\\nHeld now by tester:1 \\(exclusive, token ${taken.token}\\)\\.\n$`,
    ),
  );

  const why = await locks(t, 'why', 'hung');
  t.is(why.code, 0);
  t.regex(why.stdout, /^\d+\w* ago, \S+Z: \S+:\d+ lost it \(exclusive, token \d+, sh, held \d+\w*\): broken by \S+\n/);
  const { losses } = await document<{ losses: Record<string, unknown>[] }>(t, 'why', 'hung');
  t.like(losses[0], { cause: 'broken', mode: 'exclusive', label: 'sh' });
  await taken.release();
});

test.serial('`locks ls` truncates a long key in the table but not in JSON output', async (t) => {
  const key = `long-${'x'.repeat(800)}`;
  await using _held = await client.lock(key);
  const { stdout } = await locks(t, 'ls', '--prefix', 'long-');
  t.regex(stdout, /\nlong-x{58}… {2}exclusive {2}/);
  const { locks: found } = await document<{ locks: { key: string }[] }>(t, 'ls', '--prefix', 'long-');
  t.is(found[0]?.key, key);
});

test.serial('`locks ls` prints binary keys as base64 in NDJSON, and `locks show` accepts them', async (t) => {
  const keys = [Buffer.from('odd\0b'), Buffer.from([...Buffer.from('odd'), 0xff, 0x41])];
  await using _text = await client.lock(keys[0] as Buffer);
  await using _bytes = await client.lock(keys[1] as Buffer);
  const lines = (await locks(t, 'ls', '--prefix', 'odd', '--output', 'ndjson')).stdout.trim().split('\n');
  const found = lines.map((line) => (JSON.parse(line) as { keyBase64: string }).keyBase64);
  t.deepEqual(found.toSorted(), keys.map((key) => key.toString('base64')).toSorted());
  for (const key of found) {
    const { code, stdout } = await locks(t, 'show', '--base64-key', key);
    t.is(code, 0);
    t.regex(stdout, /tester:1 +exclusive/);
  }
});

test.serial('`locks graph` prints a deadlock cycle as text, JSON and Graphviz DOT', async (t) => {
  const stop = new AbortController();
  const flow = (first: string, second: string): Promise<unknown> =>
    client.flow(() =>
      client.lock(first, () => client.lock(second, { signal: stop.signal, waitMs: 30_000 }).catch(() => null)),
    );
  const flows = [flow('left', 'right'), flow('right', 'left')];
  await Promise.all([untilWaiting('left'), untilWaiting('right')]);
  const [text, dot] = await Promise.all([locks(t, 'graph'), locks(t, 'graph', '--dot')]);
  t.is(text.code, 0);
  t.regex(text.stdout, /\ntester:1 flow \d+ +tester:1 flow \d+ +(left|right) +exclusive +exclusive +\S+.* 1\n/);
  t.regex(
    text.stdout,
    /\n\ncycle 1: tester:1 flow (\d+) → (left|right) → tester:1 flow \d+ → (left|right) → tester:1 flow \1\n$/,
  );
  t.regex(dot.stdout, /^digraph locks \{\n[\s\S]*color=red, penwidth=2\];\n\}\n$/);
  const graph = await document<{ cycles: { isCertain: boolean }[]; waits: { cycle: number }[] }>(t, 'graph');
  t.deepEqual(
    graph.cycles.map(({ isCertain }) => isCertain),
    [true],
  );
  t.deepEqual(
    graph.waits.map(({ cycle }) => cycle),
    [1, 1],
  );
  stop.abort();
  await Promise.all(flows);
});

test.serial('lock exits with 2 and states the limits for an invalid --mode, --label, --lease or --delay', async (t) => {
  const time = 'ms (such as 250ms, 1.5s, 10m or 1h),';
  const cases: readonly (readonly [option: string, value: string, message: string])[] = [
    ['--mode', 'shared', '--mode must be one of exclusive, '],
    ['--label', 'x'.repeat(300), '--label must be at most 255 bytes long, got 300\n'],
    ['--lease', '99', `--lease must be a duration from 100 to 60000 ${time} got '99'\n`],
    ['--lease', '0', `--lease must be a duration from 100 to 60000 ${time} got '0'\n`],
    ['--lease', '61s', `--lease must be a duration from 100 to 60000 ${time} got '61s'\n`],
    ['--delay', '3600001', `--delay must be a duration from 0 to 3600000 ${time} got '3600001'\n`],
    ['--delay', '2h', `--delay must be a duration from 0 to 3600000 ${time} got '2h'\n`],
  ];
  for (const [option, value, message] of cases) {
    const { code, stderr } = await keyval(t, node.address, ['lock', 'k', option, value, '--', 'true']);
    t.is(code, 2);
    t.true(stderr.startsWith(`keyval: KV_USAGE: ${message}`), stderr);
  }
  const most = ['--lease', '60s', '--delay', '1h', '--label', 'x'.repeat(255)];
  t.is((await keyval(t, node.address, ['lock', 'limits', ...most, '--', 'true'])).code, 0);
});

test.serial('the node logs a warning when an operator forcibly releases a lock', async (t) => {
  const { run, address } = await servingNode(t, fleeting);
  await using holder = await connect([address], { name: 'holder:7' });
  await using operator = await connect([address], { name: 'operator:8' });
  const held = await holder.lock('logged');
  await operator.admin().breakLock('logged');
  t.like(await run.logged('lock broken'), {
    level: 'warn',
    key: 'logged',
    holder: 'holder:7',
    token: `${held.token}`,
    by: 'operator:8',
  });
});
