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

test('S27: in a cluster with persistence, a new node is a standby without partitions until it is admitted', (t) => {
  const joined = applyCommand(withStore(5), join(4)).clusterMap;
  const { role, incarnation } = memberOfSlot(joined, 3);
  t.deepEqual([role, joined.unplacedSince], ['standby', 0]);
  t.deepEqual(decodeMap(encodeMap(joined)), joined);
  const stale = applyCommand(joined, { kind: 'admit', slot: 3, incarnation: 'f'.repeat(16) });
  t.regex(String(stale.refused), /has restarted/);
  const admitted = applyCommand(joined, { kind: 'admit', slot: 3, incarnation }).clusterMap;
  t.deepEqual([memberOfSlot(admitted, 3).role, admitted.unplacedSince], ['data', admitted.version]);
});

test("S27, S29: below protocol version 5, no node joins as a standby and no other cluster's data is adopted", (t) => {
  t.is(memberOfSlot(applyCommand(withStore(4), join(4)).clusterMap, 3).role, 'data');
  const isMarked = (version: number): unknown => withStore(version, true).store?.partitions.every(isAdopting);
  t.deepEqual([isMarked(4), isMarked(5)], [false, true]);
});

test("S26: the `raise-epochs` command never lowers a partition's epoch or changes its primary", (t) => {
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
