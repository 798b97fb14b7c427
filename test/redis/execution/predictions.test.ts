import test from 'ava';
import { readyNode } from '../../helpers/node.ts';
import { redisClient } from '../support/clients.ts';

const ACQUIRE =
  "if redis.call('exists', KEYS[1]) == 1 then return 0 end redis.call('set', KEYS[1], ARGV[1], 'px', 600000) return 1";
const RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0";

test('X19: lock scripts stop reading their key first, and still see a change by another client', async (t) => {
  const node = await readyNode(t);
  const client = await redisClient(t, node.address);
  await using kv = await node.client();
  const run = (script: string, owner: string) => client.call('EVAL', script, 1, 'job', owner);
  const reads = async () =>
    /^keyval_requests_total\{kind="read"\} (\d+)/m.exec(
      await (await fetch(`http://${node.address}/metrics`)).text(),
    )?.[1];
  const cycle = async () => {
    for (let round = 0; round < 5; round += 1) t.deepEqual([await run(ACQUIRE, 'a'), await run(RELEASE, 'a')], [1, 1]);
  };
  await cycle();
  const before = await reads();
  await cycle();
  t.true(Number(before) > 0);
  t.is(await reads(), before);

  t.is(await run(ACQUIRE, 'a'), 1);
  await kv.put('job', 'b');
  t.deepEqual([await run(RELEASE, 'a'), await kv.get('job')], [0, 'b']);
  await kv.put('other', 'b');
  t.deepEqual([await client.call('EVAL', ACQUIRE, 1, 'other', 'a'), await kv.get('other')], [0, 'b']);
});
