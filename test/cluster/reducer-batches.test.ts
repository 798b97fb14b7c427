/** H26: the command `batch`, and the queue in which the commander builds it. */
import test from 'ava';
import type { ClusterMap, MapPartition } from '../../src/cluster/cluster-map.ts';
import { decodeCommand, encodeCommand } from '../../src/cluster/command-codec.ts';
import type { Command, PartitionCommand } from '../../src/cluster/commands.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import { COMMAND_BATCHES_VERSION } from '../../src/cluster/versions.ts';
import { CommandQueue } from '../../src/node/control/cluster-member.ts';
import { mapOf, partitionOf } from './support/cluster-maps.ts';

function mapAt(clusterVersion: number): ClusterMap {
  const clusterMap = mapOf(3, { partitions: 4 });
  return { ...clusterMap, settings: { ...clusterMap.settings, clusterVersion } };
}

function handOverOf(clusterMap: ClusterMap, partition: number, to?: number): PartitionCommand {
  const { version, epoch, primary, isr } = partitionOf(clusterMap, partition);
  const backup = isr.find((slot) => slot !== primary) as number;
  return { kind: 'hand-over', partition, version, epoch, by: primary, to: to ?? backup };
}

function withoutVersions({ partitions }: ClusterMap): MapPartition[] {
  return partitions.map((partition) => ({ ...partition, version: 0 }));
}

test('a batch of cluster commands has the same effect as applying them one by one', (t) => {
  const before = mapAt(COMMAND_BATCHES_VERSION);
  const commands: PartitionCommand[] = [
    handOverOf(before, 0),
    handOverOf(before, 1, 200),
    { kind: 'touch', partition: 2, version: 99 },
    { kind: 'touch', partition: 3, version: partitionOf(before, 3).version },
    handOverOf(before, 3),
  ];
  const { clusterMap } = applyCommand(before, { kind: 'batch', commands });
  const oneByOne = commands.reduce((map, command) => applyCommand(map, command).clusterMap, before);
  t.deepEqual(withoutVersions(clusterMap), withoutVersions(oneByOne));
  t.is(clusterMap.version, before.version + 1);
  t.deepEqual(
    clusterMap.partitions.map(({ version }) => version === clusterMap.version),
    [true, true, false, true],
  );
  t.not(partitionOf(clusterMap, 0).primary, partitionOf(before, 0).primary);
  t.is(partitionOf(clusterMap, 3).primary, partitionOf(before, 3).primary);
});

test('a batch of cluster commands is rejected below protocol version 6', (t) => {
  const before = mapAt(COMMAND_BATCHES_VERSION - 1);
  t.is(applyCommand(before, { kind: 'batch', commands: [handOverOf(before, 0)] }).clusterMap, before);
});

test('a batch of cluster commands fails to decode unless each command targets a single partition', (t) => {
  const batch: Command = { kind: 'batch', commands: [handOverOf(mapAt(COMMAND_BATCHES_VERSION), 0)] };
  t.deepEqual(decodeCommand(encodeCommand(batch)), batch);
  for (const inner of ['["batch",[]]', '["raise-epochs",1]', '["touch",0]', '7'])
    t.is(decodeCommand(Buffer.from(`["batch",[${inner}]]`)), null, inner);
});

test('CommandQueue retains one command per partition and returns batches of at most 1,024', (t) => {
  const queue = new CommandQueue();
  const revive: PartitionCommand = { kind: 'revive', partition: 0, version: 2, nowMs: 0 };
  queue.add({ kind: 'touch', partition: 0, version: 1 });
  queue.add(revive);
  queue.add({ kind: 'touch', partition: 0, version: 2 });
  t.deepEqual(queue.take(), [revive]);
  for (let partition = 0; partition < 1500; partition += 1) queue.add({ kind: 'touch', partition, version: 1 });
  t.deepEqual(
    queue.take().map((entry) => entry.kind === 'batch' && entry.commands.length),
    [1024, 476],
  );
  t.deepEqual(queue.take(), []);
});
