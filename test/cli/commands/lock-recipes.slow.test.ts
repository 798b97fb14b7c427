/** Tests `keyval lock --limit` and `--once-per`. */
import test, { type ExecutionContext } from 'ava';
import { connect } from '../../helpers/connect.ts';
import { FileNode } from '../../helpers/node.ts';
import { keyval, type Run, startKeyval } from '../../helpers/processes.ts';

const server = new FileNode();
/** About ten years, so that no test crosses the end of a period. */
const PERIOD_MS = 3650 * 86_400_000;
const ONCE = ['--once-per', '3650d'];
const SKIPPED = /skipped, because .* has already run successfully in this period/;
const FOREVER = 'sleep 60 & wait';

async function start(t: ExecutionContext, args: readonly string[], script: string): Promise<Run> {
  return startKeyval(t, (await server.node()).address, ['lock', ...args, '--', 'sh', '-c', script]);
}

async function run(t: ExecutionContext, args: readonly string[], script: string): Promise<[unknown, string, string]> {
  const { code, stdout, stderr } = await (await start(t, args, script)).ended;
  return [code, stdout, stderr];
}

function firstLine(job: Run): Promise<string> {
  return job.until(() => /^(.*)\n/.exec(job.stdout)?.[1]);
}

test.serial('lock --limit 2 admits at most two holders at a time', async (t) => {
  const { address } = await server.node();
  await using kv = await connect(address);
  await using _first = await kv.semaphore('gpu', 2).acquire();
  const job = await start(t, ['gpu', '--limit', '2'], `echo "$KEYVAL_SLOT $KEYVAL_FENCE"; ${FOREVER}`);
  const [slot, token = ''] = (await firstLine(job)).split(' ');
  t.is(slot, '1');
  t.like(await run(t, ['gpu', '--limit', '2', '--wait', '0'], 'echo ran'), [6, '']);
  t.regex((await run(t, ['gpu', '--limit', '3'], 'echo ran')).join(), /^0,ran\n,.*in use with a limit of 2/s);
  const waiting = await start(t, ['gpu', '--limit', '2'], 'echo "$KEYVAL_SLOT"');
  while ((await kv.admin().lock('gpu')).lock?.waiterCount !== 1) await kv.ping();
  t.is((await keyval(t, address, ['locks', 'show', 'gpu'])).stdout.match(/1 of 2 permits/g)?.length, 3);
  t.regex((await keyval(t, address, ['locks', 'graph'])).stdout, /gpu/);
  await kv.admin().breakLock('gpu', { token: BigInt(token) });
  t.is((await job.ended).code, 6);
  t.like(await waiting.ended, { code: 0, stdout: '1\n' });
});

test.serial(
  '`keyval lock --once-per PERIOD` skips its command if the command has already succeeded in the current period',
  async (t) => {
    t.deepEqual(await run(t, ['report', ...ONCE], 'exit 3'), [3, '', '']);
    const stopped = await start(t, ['report', ...ONCE], `trap 'exit 0' TERM; echo started; ${FOREVER}`);
    await firstLine(stopped);
    stopped.child.kill('SIGTERM');
    t.is((await stopped.ended).code, 0);
    const period = Math.floor(Date.now() / PERIOD_MS);
    t.deepEqual(await run(t, ['report', ...ONCE], 'echo "$KEYVAL_PERIOD"'), [0, `${period}\n`, '']);
    const [code, stdout, stderr] = await run(t, ['report', ...ONCE], 'echo again');
    t.deepEqual([code, stdout], [0, '']);
    t.regex(stderr, SKIPPED);
    await using kv = await connect((await server.node()).address);
    t.false(await kv.oncePer('report', { periodMs: PERIOD_MS }, () => t.fail()));
  },
);

test.serial(
  'a waiting `keyval lock --once-per PERIOD` skips its command if the previous lock holder completed the job in the same period',
  async (t) => {
    await using kv = await connect((await server.node()).address);
    let waiting: Promise<unknown[]> = Promise.resolve([]);
    await kv.oncePer('shared', { periodMs: PERIOD_MS }, async () => {
      waiting = run(t, ['shared', ...ONCE], 'echo again');
      while ((await kv.admin().lock('shared')).lock?.waiterCount !== 1) await kv.ping();
    });
    t.like(await waiting, [0, '']);
    t.deepEqual((await kv.admin().lock('shared')).losses, []);
  },
);

test.serial('lock rejects invalid values and combinations of --limit and --once-per', async (t) => {
  const cases = [
    [['a', '--limit', '0'], /--limit must be an integer from 1 to 1024/],
    [['a', '--limit', '2', '--mode', 'read'], /--limit cannot be combined with --mode/],
    [['a', '--once-per', '0'], /--once-per must be a duration/],
    [['a', '--once-per', '60'], /--once-per requires a unit/],
    [['a', ...ONCE, '--limit', '2'], /--once-per cannot be combined with --limit/],
    [['a', ...ONCE, '--mode', 'read'], /--once-per cannot be combined with --mode/],
    [['a{', ...ONCE], /braces but no hash tag/],
  ] as const;
  for (const [args, message] of cases) {
    const [code, stdout, stderr] = await run(t, args, 'echo ran');
    t.deepEqual([code, stdout], [2, ''], args.join(' '));
    t.regex(stderr, message);
  }
});
