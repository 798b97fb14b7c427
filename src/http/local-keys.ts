/** The names in this node's own copies (R13), which no request of the protocol lists. */
import { KeyvalError } from '../errors.ts';
import type { PartitionReplica } from '../node/partition/partition-replica.ts';
import { AGE_UNKNOWN } from '../protocol/client-codec.ts';
import { type Call, yieldTurn } from './call.ts';
import type { KeySink } from './paging.ts';

const SLOTS_PER_TURN = 2048;
const SETTLE_LOOK_MS = 5;
const SETTLE_MS_MAX = 5000;

/** Adds those with the call's prefix. Gives the age of the oldest copy. */
export async function addLocalKeys(call: Call, found: KeySink): Promise<number> {
  const { context, dataPlane } = call.node;
  let ageMs = -1;
  for (let partition = 0; partition < context.partitionCount; partition += 1) {
    const kept = dataPlane.staleReads.readable(partition);
    if (kept === null) continue;
    ageMs = Math.max(ageMs, dataPlane.staleReads.ageMs(partition));
    await walk(call, kept, found);
    await settled(call, kept);
  }
  return ageMs < 0 ? AGE_UNKNOWN : ageMs;
}

async function walk(call: Call, kept: PartitionReplica, found: KeySink): Promise<void> {
  const { keys } = kept.state;
  for (let first = 0; first < keys.capacity; first += SLOTS_PER_TURN) {
    const end = Math.min(keys.capacity, first + SLOTS_PER_TURN);
    for (let slot = keys.next(first, end); slot >= 0; slot = keys.next(slot + 1, end)) {
      if (!keys.keyStartsWith(slot, call.key, 0, call.key.length)) continue;
      if (call.node.dataPlane.staleReads.isLoadedAndExpired(kept, slot)) continue;
      const at = keys.keyOffset(slot);
      found.add(keys.keyChunk(slot).subarray(at, at + keys.keyLength(slot)));
    }
    await yieldTurn(call);
    if (call.node.dataPlane.staleReads.readable(kept.id)?.state.keys !== keys)
      throw new KeyvalError('KV_MOVED', `the copy of partition ${kept.id} was replaced while it was listed; ask again`);
  }
}

/** S11: nothing is shown before the store has it. */
async function settled({ node }: Call, { gate, id }: PartitionReplica): Promise<void> {
  if (!gate?.isUnsettled) return;
  const position = gate.notes.lastChange;
  for (let ms = 0; gate.settled < position; ms += SETTLE_LOOK_MS) {
    if (gate.stall !== null || ms >= SETTLE_MS_MAX)
      throw new KeyvalError('KV_NO_QUORUM', gate.stall ?? `partition ${id} waits for the store`);
    await node.context.pause(SETTLE_LOOK_MS);
  }
}
