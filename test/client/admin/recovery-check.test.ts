/** R9: the operator's client recovers a cluster from one node only if it can reach no other member. */
import test from 'ava';
import { findRecoveryBlocker, type SeenNode } from '../../../src/client/admin/cluster-admin.ts';
import type { KeyvalError } from '../../../src/errors.ts';
import { type SimulatedCluster, simulate } from '../../../src/testing/index.ts';

const [A, B, C] = ['a:1', 'b:1', 'c:1'].map((address) => ({ address, clusterId: '0e0f', commander: '' })) as [
  SeenNode,
  SeenNode,
  SeenNode,
];

test('an operator cannot force the cluster to recover from a single node while any other member is still reachable', (t) => {
  t.is(findRecoveryBlocker(A, [A]), null);
  t.is(findRecoveryBlocker(A, [B]), 'b:1 is still reachable; permanently stop every other member of the cluster first');
  t.regex(findRecoveryBlocker(A, [A, B, C]) ?? '', /^b:1, c:1 are still reachable; permanently stop/);
  const led = { ...C, commander: 'c:1' };
  t.regex(
    findRecoveryBlocker(A, [B, led]) ?? '',
    /^c:1 sees a commander, c:1: the cluster is running without a:1; repair/,
  );
  t.regex(
    findRecoveryBlocker(A, [{ ...B, clusterId: '0e0f~1-4f2a90c3' }]) ?? '',
    /^b:1 is still reachable/,
    'a member with a diverged history of the same cluster',
  );
  t.is(findRecoveryBlocker(A, [{ ...B, clusterId: '' }]), null, 'an empty node');
  t.is(findRecoveryBlocker(A, [{ ...led, clusterId: '0e10' }]), null, 'another cluster');
  t.is(
    findRecoveryBlocker({ ...A, clusterId: '' }, [B]),
    null,
    'the node itself reports that it has nothing to recover',
  );
});

/** A node continues to serve for 30 s after its last contact with a commander. */
const ALL_STOPPED_MS = 40_000;

/** Leaves the first of three nodes alone after 3 s, and returns the outcome of recovering the cluster from it. */
async function recovered(kind: 'isolate' | 'crashNode', targets: readonly number[]): Promise<string> {
  let outcome = '';
  const fault = { kind, atMs: 3000, forMs: 100_000, peer: -1, amount: 0 };
  const { breach } = await simulate({
    ...{ seed: 1, nodes: 3, partitions: 4, seconds: 100, withinSeconds: 300 },
    faults: targets.map((target) => ({ ...fault, target })),
    run: async (cluster: SimulatedCluster) => {
      const operator = await cluster.client({ name: 'operator' });
      await cluster.sleep(ALL_STOPPED_MS);
      const asking = operator.admin().recover('n1:7001', false);
      outcome = await asking.then(
        ({ isBegun }) => (isBegun ? 'begun' : 'not begun'),
        ({ code, message }: KeyvalError) => `${code} ${message}`,
      );
    },
  });
  return breach === null ? outcome : breach.rule;
}

test('forced recovery is rejected on an isolated node while the rest of the cluster is running', async (t) => {
  t.regex(await recovered('isolate', [0]), /^KV_NO_QUORUM .*n2:7001, n3:7001 see a commander/);
});

test('forced recovery of a cluster is allowed on its last surviving node', async (t) => {
  t.is(await recovered('crashNode', [1, 2]), 'begun');
});
