/** Tests the detection of data loss in a cluster during a backup or restore. */
import test from 'ava';
import { type ClusterState, clusterStateOf, DataLossWatch } from '../../../src/cli/backup/cluster-state.ts';
import type { BytesClient } from '../../../src/cli/shared/connection.ts';
import { startNode } from '../../../src/index.ts';

test('S26: a backup fails with KV_RESTARTED if every replica of a partition restarted while it ran', async (t) => {
  const node = await startNode({ port: 0, logLevel: 'silent', partitions: 2 });
  t.teardown(() => node.close());
  await node.ready();
  await using client = await node.client<Uint8Array>({ codec: 'buffer' });
  const limits = { timeoutMs: 30_000, retryForMs: 30_000, signal: new AbortController().signal };
  const state = await clusterStateOf(client, limits);
  const partitions = state.partitions.map((one) => ({ ...one, inSync: ['gone:1', ...one.inSync] }));
  using survived = new DataLossWatch(client, limits, { ...state, partitions });
  await t.notThrowsAsync(survived.check(''));
  const members = state.members.map((one) => ({ ...one, incarnation: 'former' }));
  using restarted = new DataLossWatch(client, limits, { ...state, members });
  await t.throwsAsync(restarted.check(''), { code: 'KV_RESTARTED' });
});

/** Returns the state of a cluster whose only partition is on all nodes. Each node has been started `starts[n]` times. */
function stateAfter(starts: readonly number[]): ClusterState {
  const members = starts.map((count, node) => ({ address: `node${node}`, incarnation: `${node}.${count}` }));
  const partitions = [{ partition: 0, inSync: members.map(({ address }) => address), eligible: [], lost: null }];
  return { id: 'id', members, partitions } as unknown as ClusterState;
}

/** Lets a watch observe the cluster after each step, and then checks for data loss. */
async function checkAfter(...steps: readonly (readonly number[])[]): Promise<void> {
  let state = stateAfter([1, 1]);
  const admin = {
    views: async () => [{ endpoint: 'node0', answer: { cluster: { id: 'id', bookVersion: 1 } } }],
    at: () => ({ members: async () => state, partitions: async () => state.partitions }),
  };
  const limits = { timeoutMs: 30_000, retryForMs: 30_000, signal: new AbortController().signal };
  using watch = new DataLossWatch({ admin: () => admin } as unknown as BytesClient, limits, state);
  for (const starts of steps) {
    state = stateAfter(starts);
    await watch.refresh();
  }
  await watch.check('');
}

test('S26: a rolling restart during a backup or restore does not count as data loss', async (t) => {
  await t.notThrowsAsync(checkAfter([2, 1], [2, 2], [3, 2]));
});

test('S26: a simultaneous restart of all replicas counts as data loss, even after they have recovered', async (t) => {
  await t.throwsAsync(checkAfter([2, 1], [3, 2], [3, 2], [3, 3]), { code: 'KV_RESTARTED' });
});
