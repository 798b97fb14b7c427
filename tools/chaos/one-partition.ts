/** The option `--one-partition` of the memory, durability and sick scenarios. */
import type { Client } from '../../src/index.ts';

export interface Partitioning {
  readonly onePartition?: boolean;
}

export const ONE_PARTITION_HELP = 'put all keys into one partition, by starting the nodes with --partitions 1';

export function partitionArgs({ onePartition }: Partitioning): string[] {
  return onePartition ? ['--partitions', '1'] : [];
}

/** Checks that the option has taken effect. @throws Error if the cluster of `client` has too many partitions */
export function checkPartitions({ partitions }: Client, { onePartition }: Partitioning): void {
  if (onePartition && partitions !== 1)
    throw new Error(`--one-partition had no effect: the cluster has ${partitions} partitions`);
}

/** Adds the option to the title of a report. */
export function titleWith(title: string, { onePartition }: Partitioning): string {
  return onePartition ? `${title}, in one partition` : title;
}
