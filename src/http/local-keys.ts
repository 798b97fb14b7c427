/**
 * Lists the keys in this node's own replicas for `?local` listings, which may be stale (R13). The binary protocol has
 * no request for this, so the key tables are read directly.
 */

import { type KeySpan, partitionOfPrefix, spanAfter } from '../client/requests/key-span.ts';
import { KeyvalError } from '../errors.ts';
import { visitLocalRange } from '../node/partition/local-range.ts';
import type { PartitionReplica } from '../node/partition/partition-replica.ts';
import { AGE_UNKNOWN } from '../protocol/client-codec.ts';
import { delay } from '../waiting.ts';
import { type Call, yieldTurn } from './call.ts';
import type { PageBuilder } from './paging.ts';

const KEYS_PER_TURN = 2048;
const SETTLE_POLL_MS = 5;
const SETTLE_MS_MAX = 5000;

/**
 * Fills `page` with the first local keys of `span`. Returns the age of the most outdated replica in milliseconds, or
 * `AGE_UNKNOWN`.
 */
export async function readLocalPage(call: Call, span: KeySpan, page: PageBuilder): Promise<number> {
  const { context, dataPlane } = call.node;
  const { staleReads } = dataPlane;
  const only = partitionOfPrefix(span.prefix, context.partitionCount);
  const ids = only >= 0 ? [only] : Array.from({ length: context.partitionCount }, (_, id) => id);
  const replicas = ids.flatMap((id) => staleReads.readable(id) ?? []);
  const tables = replicas.map(({ state }) => state.keys);
  const ageMs = replicas.reduce((most, { id }) => Math.max(most, staleReads.ageMs(id)), -1);
  for (
    let unread = addKeys(call, replicas, span, page);
    unread !== null;
    unread = addKeys(call, replicas, unread, page)
  ) {
    await yieldTurn(call);
    const replaced = replicas.find(({ id }, at) => staleReads.readable(id)?.state.keys !== tables[at]);
    if (replaced !== undefined)
      throw new KeyvalError(
        'KV_MOVED',
        `the local replica of partition ${replaced.id} was replaced during the listing; try again`,
      );
  }
  await Promise.all(replicas.map((replica) => settled(call, replica)));
  return ageMs < 0 ? AGE_UNKNOWN : ageMs;
}

/** Adds keys to `page` for one event-loop turn. Returns the rest of the span, or null if the page is complete. */
function addKeys(call: Call, replicas: readonly PartitionReplica[], span: KeySpan, page: PageBuilder): KeySpan | null {
  const { staleReads } = call.node.dataPlane;
  let rest: KeySpan | null = null;
  let visited = 0;
  visitLocalRange(replicas, span, span.reverse, (key, replica, slot) => {
    if (!staleReads.isLoadedAndExpired(replica, slot) && !page.add(key)) return false;
    visited += 1;
    if (visited === KEYS_PER_TURN) rest = spanAfter(span, key);
    return rest === null;
  });
  return rest;
}

/**
 * Waits until the replica's latest change has reached the durable store, so that a listing never exposes a write that
 * could still be lost (S11).
 * @throws KeyvalError KV_NO_QUORUM if the durable store is stalled or the wait times out.
 */
async function settled({ node }: Call, { gate, id }: PartitionReplica): Promise<void> {
  if (!gate?.isUnsettled) return;
  const position = gate.notes.lastChange;
  gate.requestSettled();
  for (let ms = 0; gate.settled < position; ms += SETTLE_POLL_MS) {
    if (gate.stall !== null || ms >= SETTLE_MS_MAX)
      throw new KeyvalError('KV_NO_QUORUM', gate.stall ?? `partition ${id} is waiting for the durable store`);
    await delay(node.context.ports.timers, SETTLE_POLL_MS);
  }
}
