/** Writes the rescue file of a node that has stopped with writes that are not in the store (S31). */
import { assert } from '../../base/assert.ts';
import { hexOf } from '../../base/bytes.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { RESCUE_SUFFIX, type RescueFolder } from '../../durable/rescue-port.ts';
import type { NodeContext } from '../context.ts';
import type { DurablePartition } from './durable-partition.ts';
import type { FinalFlush } from './final-flush.ts';
import { applyTail } from './log-tail.ts';
import { encodeRescue, type RescuePart } from './rescue-format.ts';
import { TableBatch } from './table-batch.ts';

export interface WrittenRescue {
  readonly name: string;
  readonly partitions: readonly number[];
}

/**
 * Saves the state of `partitions`, including the writes that this node has not applied yet. The node must have closed
 * its connections. The rows are streamed page by page, so a node at its memory limit can write the file.
 * @throws StoreError if the file cannot be written
 */
export async function writeRescueFile(
  context: NodeContext,
  folder: RescueFolder,
  flush: FinalFlush,
  partitions: readonly DurablePartition[],
): Promise<WrittenRescue> {
  const { clusterId: cluster, partitions: count } = (context.clusterMap as ClusterMap).settings;
  const sources = new Map(partitions.map((partition) => [preparePart(cluster, flush, partition), partition]));
  const header = { cluster, partitions: count, version: context.settings.version, parts: [...sources.keys()] };
  // The incarnation makes the file name unique, so that an earlier rescue file with unstored writes is never
  // overwritten.
  const name = `rescued-${hexOf(context.incarnation)}${RESCUE_SUFFIX}`;
  await folder.write(
    name,
    encodeRescue(header, (part) => pagesOf(part, sources.get(part) as DurablePartition)),
  );
  return { name, partitions: partitions.map(({ id }) => id) };
}

function preparePart(cluster: string, flush: FinalFlush, partition: DurablePartition): RescuePart {
  const { id, firstEpoch, replica, notes, primary } = partition;
  const base = flush.basePosition(partition);
  const times = partition.markTimes();
  const lastChange = flush.lastWrite(partition);
  if (!primary?.primary.serving) applyTail(replica, lastChange);
  const { keys, appliedEpoch: epoch, appliedOperation: operation } = replica.state;
  const mark = {
    cluster,
    epoch,
    operation,
    position: replica.applied,
    ...times,
    keys: keys.persistentSize,
    refused: 0,
  };
  const hasDifference = base > 0 && base >= notes.since && !flush.lacksRows(partition);
  return { partition: id, firstEpoch, since: hasDifference ? base : null, lastChange, mark };
}

function* pagesOf({ partition, since, mark }: RescuePart, { replica }: DurablePartition): Generator<Uint8Array> {
  // The key table no longer changes, so the batch never needs memory to preserve an overwritten entry.
  const batch = new TableBatch(() => true);
  const part = { partition, writerEpoch: 0, from: null, to: mark, isWhole: since === null, rescueAbove: null };
  if (since === null) batch.addAll(part, replica.state.keys, () => mark);
  else batch.add(part, replica.state.keys, since);
  for (let isLast = false; !isLast;) {
    const page = batch.next();
    assert(page !== null, 'rescue: the key table of a stopped node must not change');
    yield page.rows;
    isLast = page.isLast;
  }
}
