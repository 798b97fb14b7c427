/**
 * Lists the keys in this node's own replicas for `?local` listings, which may be stale (R13). The binary protocol has
 * no request for this, so the key tables are read directly.
 */
import { KeyvalError } from '../errors.ts';
import type { PartitionReplica } from '../node/partition/partition-replica.ts';
import { AGE_UNKNOWN } from '../protocol/client-codec.ts';
import { type Call, yieldTurn } from './call.ts';
import type { KeySink } from './paging.ts';

const SLOTS_PER_TURN = 2048;
const SETTLE_POLL_MS = 5;
const SETTLE_MS_MAX = 5000;

/**
 * Adds every local key that has the requested prefix to `found`. Returns the age of the most outdated replica in
 * milliseconds, or `AGE_UNKNOWN`.
 */
export async function addLocalKeys(call: Call, found: KeySink): Promise<number> {
  const { context, dataPlane } = call.node;
  let ageMs = -1;
  for (let partition = 0; partition < context.partitionCount; partition += 1) {
    const replica = dataPlane.staleReads.readable(partition);
    if (replica === null) continue;
    ageMs = Math.max(ageMs, dataPlane.staleReads.ageMs(partition));
    await scanReplica(call, replica, found);
    await settled(call, replica);
  }
  return ageMs < 0 ? AGE_UNKNOWN : ageMs;
}

async function scanReplica(call: Call, replica: PartitionReplica, found: KeySink): Promise<void> {
  const { keys } = replica.state;
  for (let first = 0; first < keys.capacity; first += SLOTS_PER_TURN) {
    const end = Math.min(keys.capacity, first + SLOTS_PER_TURN);
    for (let slot = keys.next(first, end); slot >= 0; slot = keys.next(slot + 1, end)) {
      if (!keys.keyStartsWith(slot, call.key, 0, call.key.length)) continue;
      if (call.node.dataPlane.staleReads.isLoadedAndExpired(replica, slot)) continue;
      const at = keys.keyOffset(slot);
      found.add(keys.keyChunk(slot).subarray(at, at + keys.keyLength(slot)));
    }
    await yieldTurn(call);
    if (call.node.dataPlane.staleReads.readable(replica.id)?.state.keys !== keys)
      throw new KeyvalError(
        'KV_MOVED',
        `the local replica of partition ${replica.id} was replaced during the listing; try again`,
      );
  }
}

/**
 * Waits until the replica's latest change has reached the durable store, so that a listing never exposes a write that
 * could still be lost (S11).
 * @throws KeyvalError KV_NO_QUORUM if the durable store is stalled or the wait times out.
 */
async function settled({ node }: Call, { gate, id }: PartitionReplica): Promise<void> {
  if (!gate?.isUnsettled) return;
  const position = gate.notes.lastChange;
  for (let ms = 0; gate.settled < position; ms += SETTLE_POLL_MS) {
    if (gate.stall !== null || ms >= SETTLE_MS_MAX)
      throw new KeyvalError('KV_NO_QUORUM', gate.stall ?? `partition ${id} is waiting for the durable store`);
    await node.context.pause(SETTLE_POLL_MS);
  }
}
