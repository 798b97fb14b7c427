import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { readyNode, startedNode } from '../../helpers/node.ts';
import { keyval } from '../../helpers/processes.ts';

test('status --hot lists a frequently read key that a client has cached', async (t) => {
  const node = await readyNode(t, { hotCopyMs: 60_000 });
  const run = async (...args: string[]): Promise<string> =>
    (await keyval(t, node.address, [...args, '--timeout', '30s'])).stdout;
  t.regex(await run('status', '--hot'), /^No hot keys/);
  await using client = await node.client({ nearCache: true, timeoutMs: 30_000 });
  await client.put('banner', 'open');
  while (node.status().hot === undefined) await client.get('banner').then(() => sleep(20));
  t.regex(await run('status', '--hot'), /^KEY .*NEAR CACHES\nbanner +\S+ +primary +\d+ +0 +1\n$/);
  t.like(JSON.parse(await run('status', '--hot', '--output', 'json')).hot, [{ key: 'banner', node: node.address }]);
  t.like(JSON.parse(await run('get', 'banner', '--reads', 'cached', '--output', 'json')), {
    value: 'open',
    staleMs: 0,
  });
});

test('a node does not start if a hot-key option (--hot-reads or --hot-copy) is out of range', async (t) => {
  for (const options of [{ hotReads: -1 }, { hotReads: 0.5 }, { hotCopyMs: 49 }, { hotCopyMs: 60_001 }])
    await t.throwsAsync(startedNode(t, options), { code: 'KV_USAGE', message: /^--hot-/ });
});
