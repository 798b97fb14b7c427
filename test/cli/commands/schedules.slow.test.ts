import { execFileSync } from 'node:child_process';
import test from 'ava';
import { RESTORED_TEXT, scheduleKeys } from '../../../src/client/recipes/schedule-state.ts';
import { until } from '../../../tools/until.ts';
import { connect } from '../../helpers/connect.ts';
import { FAILED_AT_MS, storeFailedSchedule, YEARLY } from '../../helpers/failed-schedule.ts';
import { FileNode, readyNode } from '../../helpers/node.ts';
import { keyval } from '../../helpers/processes.ts';

const server = new FileNode();

test('schedules lists results with bounded and escaped errors, exits with 1 if one is overdue, and removes a schedule', async (t) => {
  const [{ address }, kv] = [await server.node(), await server.client()];
  const run = (...args: string[]) => keyval(t, address, ['schedules', ...args]);
  for (const name of ['a', 'b']) {
    const stop = new AbortController();
    const options = { everyMs: 100, leaseMs: 60_000, signal: stop.signal, onError: () => stop.abort() };
    await t.throwsAsync(
      kv.schedule(name, options, () => Promise.reject(new Error(`\x1b[2J${'x'.repeat(9000)}`))),
      { code: 'KV_ABORTED' },
    );
  }
  t.regex((await run()).stdout, /^a +every 100 ms +\S+Z +failed .*Error: \\x1b\[2Jx+…$/m);
  const list = JSON.parse((await run('--limit', '1', '--output', 'json')).stdout);
  t.deepEqual([list.truncated, list.schedules.length, list.schedules[0].last.error.length], [true, 1, 500]);
  for (const [name, nextAtMs] of Object.entries({ a: Date.UTC(3000), b: 1 })) {
    const { state } = scheduleKeys(name);
    await kv.put(state, JSON.stringify({ ...JSON.parse(String(await kv.get(state))), nextAtMs, retryAtMs: null }));
  }
  t.deepEqual([(await run()).code, (await run('--prefix', 'a')).code], [1, 0]);
  t.deepEqual([(await run('--remove', 'a')).code, (await run('--remove', 'a')).code], [0, 3]);
  t.like(await (await fetch(`http://${address}/schedules`)).json(), { schedules: [{ name: 'b' }], truncated: false });
});

test('the command that the listing prints repeats the exact failed occurrence of a paused schedule', async (t) => {
  const { address } = await readyNode(t, { partitions: 1 });
  await using kv = await connect(address, { name: 'web\u202e1' });
  const run = (...args: string[]) => keyval(t, address, ['schedules', ...args]);
  const name = "-anna's $HOME";
  await storeFailedSchedule(kv, name, 'Error: no reply');
  t.regex((await run(`--pause=${name}`)).stderr, /a run in progress continues/);
  const listing = await run();
  t.is(listing.code, 0);
  t.regex(listing.stdout, /2024-03-01T02:30:00\.250Z +failed +- +failed, paused +- +Error: no reply/);
  const command = /repeat it with: keyval schedules (.*)/.exec(listing.stderr)?.[1];
  const args = execFileSync('sh', ['-c', `printf '%s\\n' ${command}`], { encoding: 'utf8' })
    .trim()
    .split('\n');
  t.like(JSON.parse((await run(...args, '--output', 'json')).stdout), {
    name,
    manual: { scheduledAtMs: FAILED_AT_MS },
  });
  t.is((await run(...args)).code, 4);
  const pending = await run();
  t.regex(pending.stdout + pending.stderr, /paused +requested .*another run is pending/s);

  const ignore = (): void => undefined;
  const fail = () => Promise.reject(new Error(`\x1b[2J\n${'x'.repeat(400)}`));
  kv.schedule(name, { ...YEARLY, onError: ignore }, fail).catch(ignore);
  await until(async () => (await kv.admin().schedules()).schedules[0]?.manual?.result === 'failed');
  t.regex(
    (await run(`--history=${name}`)).stdout,
    /^2024-03-01T02:30:00\.250Z +4 \(manual\) +\S+Z +\d+m?s +failed +web\\u202e1 +Error: \\x1b\[2J\\nx{400}$/m,
  );
  t.regex((await run(`--run=${name}`, '--occurrence', '2999-01-01T00:00+01:00')).stderr, /--occurrence must .* past/);
  t.regex((await run(`--resume=${name}`)).stderr, /latest missed occurrence runs/);
  t.like((await kv.admin().schedules()).schedules, [{ pausedAtMs: null }]);
});

test('schedules rejects conflicting options, and a time that is invalid or has no zone', async (t) => {
  const { address } = await server.node();
  for (const [line, message] of [
    ['--remove x --prefix x', /--prefix applies to the listing/],
    ['--pause x --remove x', /--pause cannot be combined with --remove/],
    ['--pause x --pause y', /only once/],
    ['--pause x --prefix y', /--prefix applies to the listing/],
    ['--occurrence 2024-03-01T02:30:00Z', /requires --run/],
    ['--run x --occurrence 2024-03-01T02:30:00', /with a zone/],
    ['--run x --occurrence 2024-02-30T02:30:00Z', /valid time/],
  ] as const) {
    const { code, stderr } = await keyval(t, address, ['schedules', ...line.split(' ')]);
    t.is(code, 2, line);
    t.regex(stderr, message);
  }
});

test('an occurrence without a record needs force, in the CLI and over HTTP', async (t) => {
  const { address } = await readyNode(t, { partitions: 1 });
  await using kv = await connect(address);
  for (const name of ['a', 'b']) await storeFailedSchedule(kv, name, 'Error: no reply');
  const time = new Date(Date.UTC(2020, Number(YEARLY.cron.split(' ')[3]) - 1, 1, 2, 30));
  const args = ['schedules', '--run', 'a', '--occurrence', time.toISOString()];
  t.deepEqual([(await keyval(t, address, args)).code, (await keyval(t, address, [...args, '--force'])).code], [4, 0]);
  const url = `http://${address}/schedules/run?name=b&scheduledAtMs=${time.getTime()}`;
  t.is((await fetch(url, { method: 'POST' })).status, 409);
  t.is((await fetch(`${url}&force=true`, { method: 'POST' })).status, 200);
});

test('the advice for an occurrence that was skipped after a restore says to check the records first', async (t) => {
  const { address } = await readyNode(t, { partitions: 1 });
  await using kv = await connect(address);
  await storeFailedSchedule(kv, 'payout', RESTORED_TEXT);
  t.regex((await keyval(t, address, ['schedules'])).stderr, /if your own records show that it did not, .* --force$/m);
});
