/** Finds the nodes that store a key. It uses the `partitions` admin request, which any user may send. */
import { KeyvalError } from '../../errors.ts';
import type { PartitionFacts, PartitionState, PartitionsAnswer } from '../../protocol/cluster-facts.ts';
import { type Key, scratchKey } from '../input/key-buffer.ts';
import type { Bounds } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { requestMap } from './cluster-request.ts';

/** Where a key is stored, or would be stored if it existed. Nodes are named by their addresses. */
export interface KeyLocation {
  /** The number of the key's partition. */
  readonly partition: number;
  /** The replication state of the partition, as in `keyval cluster partitions`. */
  readonly state: PartitionState;
  /** The address of the partition's primary, or null while it has none. */
  readonly primary: string | null;
  /** The nodes that hold every committed write, the primary first. */
  readonly replicas: readonly string[];
  /** The nodes that are assigned to the partition but are down or still catching up. */
  readonly outOfSync: readonly string[];
  /** Present if the reachable nodes have no commander (Raft leader). The other fields may then be out of date. */
  readonly stale?: true;
}

/**
 * Returns the partition of a key and the nodes that host it.
 * @throws KeyvalError KV_BAD_KEY or KV_USAGE if the key is invalid; KV_NO_QUORUM before the cluster is bootstrapped;
 *   KV_DEADLINE or KV_ABORTED.
 */
export async function locateKey(dispatcher: Dispatcher, key: Key, bounds: Bounds): Promise<KeyLocation> {
  scratchKey.set(key);
  const encoded = { bytes: scratchKey.bytes.slice(0, scratchKey.length), length: scratchKey.length };
  const { router } = dispatcher;
  // The number of partitions is unknown until a node that has the cluster map has replied.
  if (router.version === 0) await requestPartition(dispatcher, 0, bounds);
  const partition = router.partitionOf(encoded);
  const reply = await requestPartition(dispatcher, partition, bounds);
  const [found] = reply.partitions;
  if (found?.partition !== partition)
    throw new KeyvalError('KV_BAD_FRAME', `the reply to CLUS does not describe partition ${partition}`);
  return { ...locationOf(found), ...(reply.stale ? { stale: true } : {}) };
}

function locationOf({ partition, state, primary, inSync, target }: PartitionFacts): KeyLocation {
  const replicas = primary === null ? inSync : [primary, ...inSync.filter((address) => address !== primary)];
  return { partition, state, primary, replicas, outOfSync: target.filter((address) => !replicas.includes(address)) };
}

async function requestPartition(dispatcher: Dispatcher, partition: number, bounds: Bounds): Promise<PartitionsAnswer> {
  const request = { command: 'partitions', from: partition, limit: 1 } as const;
  return (await requestMap<PartitionsAnswer>(dispatcher, request, bounds)).answer;
}
