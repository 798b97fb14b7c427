/** Whether the keys of a cluster have lasted since a backup or a restore began. */
import test from 'ava';
import { checkNoDataLoss, clusterStateOf } from '../../../src/cli/backup/cluster-state.ts';
import { startNode } from '../../../src/index.ts';

test('S26: one holder of each partition must have lived through the work', async (t) => {
  const node = await startNode({ port: 0, logLevel: 'silent', partitions: 2 });
  t.teardown(() => node.close());
  await node.ready();
  await using client = await node.client<Uint8Array>({ codec: 'buffer' });
  const limits = { timeoutMs: 30_000, retryForMs: 30_000, signal: new AbortController().signal };
  const state = await clusterStateOf(client, limits);
  const partitions = state.partitions.map((one) => ({ ...one, inSync: ['gone:1', ...one.inSync] }));
  await t.notThrowsAsync(checkNoDataLoss(client, limits, { ...state, partitions }, ''));
  const members = state.members.map((one) => ({ ...one, incarnation: 'former' }));
  await t.throwsAsync(checkNoDataLoss(client, limits, { ...state, members }, ''), { code: 'KV_RESTARTED' });
});
