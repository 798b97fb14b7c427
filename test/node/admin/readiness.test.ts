/** `/readyz`: which conditions make a node unready, and which do not. */

import test from 'ava';
import { obstacleText } from '../../../src/client/admin/health.ts';
import { type ClusterMap, NO_MEMBER } from '../../../src/cluster/cluster-map.ts';
import { partitionWithoutPrimary, readiness } from '../../../src/node/admin/readiness.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import { controlOf, mapOf, withPartition } from '../../helpers/cluster-maps.ts';
import { contextOf, type Given } from '../support/context.ts';

const founded = mapOf({ addresses: ['10.0.0.1:1', '10.0.0.2:1', '10.0.0.3:1'] });

/** The member that is primary. */
const self = founded.partitions[0]?.primary as number;

/** Returns the context of that member. All of its primaries accept writes. */
function memberOf(clusterMap: ClusterMap, changes: Given = {}): NodeContext {
  const writable = { writable: true } as PartitionPrimary;
  return contextOf({
    clusterMap,
    members: { self },
    primaries: clusterMap.partitions.map(({ primary }) => (primary === self ? writable : null)),
    nowMs: 10_000,
    control: { commanderHeardMs: 9_900, status: controlOf(clusterMap) },
    ...changes,
  });
}

test('a member that serves its partitions is ready', (t) => {
  t.deepEqual(readiness(memberOf(founded)), []);
  t.is(partitionWithoutPrimary(founded), null);
});

test('a node still reports ready while a partition that has lost its data awaits manual recovery', (t) => {
  const lost = { sinceMs: 1, keepers: ['10.0.0.1:1'], waitMs: 0 };
  const clusterMap = withPartition(founded, 2, { primary: NO_MEMBER, isr: [], eligible: [], lost });
  t.deepEqual(readiness(memberOf(clusterMap)), []);
  t.regex(String(partitionWithoutPrimary(clusterMap)), /^partition 2 is lost .* on-loss=empty$/);
});

test('a node stays ready while a partition that it does not host has no primary', (t) => {
  const clusterMap = withPartition(founded, 2, { primary: NO_MEMBER, isr: [1, 2], eligible: [] });
  t.deepEqual(readiness(memberOf(clusterMap)), []);
});

test('a node is not ready while one of its replicas lags, it is taking over as primary, or it has no Raft leader', (t) => {
  const behind = withPartition(founded, 2, { primary: 1, isr: [0, 1] });
  t.regex(readiness(memberOf(behind)).join(), /^1 partition assigned to this node is not in sync yet$/);
  t.regex(obstacleText({ endpoint: 'a', obstacle: readiness(memberOf(behind)).join() }) ?? '', /^a is catching up: /);
  t.regex(
    readiness(memberOf(founded, { primaries: [] })).join(),
    /^partition \d: this node has not taken over as primary yet$/,
  );
  t.regex(
    readiness(memberOf(founded, { control: { commanderHeardMs: 0 } })).join(),
    /^no contact with a commander for 10000 ms/,
  );
});

test('a load balancer is told to avoid a member that is set aside only while a healthy member is up', (t) => {
  const aside = { reason: 'leases', roundTripMs: 900, sinceMs: 1 } as const;
  const reasonsIf = (others: object): string[] => {
    const members = founded.members.map((one) => one && { ...one, ...(one.slot === self ? { aside } : others) });
    return readiness(memberOf({ ...founded, members }), 'balancer');
  };
  t.deepEqual(reasonsIf({}), ['this node is set aside (leases, round trip 900 ms)']);
  for (const others of [{ aside }, { health: 'down' }, { role: 'witness' }]) t.deepEqual(reasonsIf(others), []);
});
