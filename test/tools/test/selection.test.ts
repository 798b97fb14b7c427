/** Tests which files a test run selects. */
import test from 'ava';
import { selectShard } from '../../../tools/shard.ts';
import { type Selection, selectTests } from '../../../tools/test/selection.ts';

const select = async (line: string, isLinux = true): Promise<Selection> =>
  (await selectTests(line.split(' '), () => isLinux)) as Selection;

test('every slow file is in exactly one shard', async (t) => {
  const shards = await Promise.all([1, 2, 3].map((index) => select(`--slow --shard ${index}/3`)));
  t.deepEqual(shards.flatMap(({ files }) => files).sort(), [...(await select('--slow')).files]);
});

test('shards are balanced by duration', (t) => {
  t.deepEqual(selectShard([1, 6, 2, 3], { index: 2, count: 2 }, Number), [1, 2, 3]);
});

test('an invalid shard, an empty shard and an unknown path are rejected', async (t) => {
  for (const shard of ['0/2', '3/2', '2', '1/0', '1/2x', '1/2 test/docs.test.ts'])
    await t.throwsAsync(select(`--shard ${shard}`), { code: 'KV_USAGE', message: /--shard/ });
  await t.throwsAsync(select('test/absent'), { code: 'KV_USAGE', message: /test\/absent/ });
});

test('other systems than Linux skip the slow files that need it, and run the simulations', async (t) => {
  const [real, simulated] = ['test/cluster/export.slow.test.ts', 'test/client/transactions/turns.slow.test.ts'];
  const { files, skipped } = await select(`--slow ${real} ${simulated}`, false);
  t.deepEqual(files, [simulated]);
  t.deepEqual(skipped, [{ title: real, missing: ['linux', 'loopback-addresses'] }]);
});
