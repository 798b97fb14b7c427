// The reducer rules and commands of cluster version 5 for standby members, adoption and raised epochs.
import test from 'ava';
import type { ClusterMap } from '../../src/cluster/cluster-map.ts';
import { decodeCommand, decodeMap, encodeCommand, encodeMap } from '../../src/cluster/cluster-map-codec.ts';
import type { Command } from '../../src/cluster/commands.ts';
import { isAdopting } from '../../src/cluster/map-store.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import { join, mapOf, memberOfSlot, partitionOf } from './support/cluster-maps.ts';

function withStore(clusterVersion: number, adopts = false): ClusterMap {
  const choice = { kind: 'local', mode: 'behind' } as const;
  const command = { kind: 'use-store', choice, adopts, onLoss: 'auto', nowMs: 1 } as const;
  return applyCommand(mapOf(3, { clusterVersion }), command).clusterMap;
}

test('S27: a node that joins a cluster with persistence holds no partitions until a separate `admit` command makes it a data node', (t) => {
  const joined = applyCommand(withStore(5), join(4)).clusterMap;
  const { role, incarnation } = memberOfSlot(joined, 3);
  t.deepEqual([role, joined.unplacedSince], ['standby', 0]);
  t.deepEqual(decodeMap(encodeMap(joined)), joined);
  const stale = applyCommand(joined, { kind: 'admit', slot: 3, incarnation: 'f'.repeat(16) });
  t.regex(String(stale.refused), /has restarted/);
  const admitted = applyCommand(joined, { kind: 'admit', slot: 3, incarnation }).clusterMap;
  t.deepEqual([memberOfSlot(admitted, 3).role, admitted.unplacedSince], ['data', admitted.version]);
});

test("S27, S29: below protocol version 5, a joining node is a data node immediately, and no partition is marked as expecting another cluster's data", (t) => {
  t.is(memberOfSlot(applyCommand(withStore(4), join(4)).clusterMap, 3).role, 'data');
  const isMarked = (version: number): unknown => withStore(version, true).store?.partitions.every(isAdopting);
  t.deepEqual([isMarked(4), isMarked(5)], [false, true]);
});

test("S26: the `raise-epochs` cluster command raises a partition's epoch to a given number without changing its primary, and never lowers it", (t) => {
  const before = withStore(5);
  const { epoch, primary, firstEpoch } = partitionOf(before);
  const raised = applyCommand(before, { kind: 'raise-epochs', epoch: epoch + 9 }).clusterMap;
  t.like(partitionOf(raised), { epoch: epoch + 9, primary, firstEpoch, version: raised.version });
  t.is(applyCommand(raised, { kind: 'raise-epochs', epoch: epoch + 8 }).clusterMap, raised);
});

const encodings: readonly [Command, string][] = [
  [{ kind: 'admit', slot: 3, incarnation: '0123456789abcdef' }, '["admit",3,"0123456789abcdef"]'],
  [{ kind: 'raise-epochs', epoch: 7 }, '["raise-epochs",7]'],
];

for (const [command, json] of encodings) {
  test(`the \`${command.kind}\` command has a fixed encoding and requires protocol version 5`, (t) => {
    t.is(new TextDecoder().decode(encodeCommand(command)), json);
    t.deepEqual(decodeCommand(encodeCommand(command)), command);
    t.is(applyCommand(withStore(4), command).refused, 'the command requires cluster version 5');
  });
}
