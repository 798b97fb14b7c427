import test from 'ava';
import { scheduleKeys } from '../../../src/client/recipes/schedule-state.ts';
import { FileNode } from '../../helpers/node.ts';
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
