/** The ways to what a key holds: out of this node's state where that is allowed, else by a request. */
import { hashSlot, partitionOfSlot } from '../base/hash-slot.ts';
import { type Entry, type Outline, Shape } from '../client/connection/answers.ts';
import { Operation, type Settle } from '../client/requests/operation.ts';
import { KeyvalError } from '../errors.ts';
import type { Node } from '../node/node.ts';
import { NOT_NOW } from '../node/partition/partition-reads.ts';
import { ReadsFlag } from '../protocol/client-codec.ts';
import { INLINE_VALUE_BYTES_MAX } from '../protocol/limits.ts';
import { GETK } from '../protocol/opcode.ts';
import type { Call } from './call.ts';

/** Null: the key is absent. */
export type Found = Outline<Buffer> | null;

export function partitionOf({ context }: Node, key: Uint8Array): number {
  return partitionOfSlot(hashSlot(key, 0, key.length), context.partitionCount);
}

/** Where this node is primary and nothing has to be waited for; else undefined. A large value is left out. */
export function readAtOnce(node: Node, key: Uint8Array): Found | undefined {
  const primary = node.context.primaries[partitionOf(node, key)];
  if (!primary || node.context.stopping) return undefined;
  const slot = primary.reads.slotNow(key);
  if (slot === NOT_NOW) return undefined;
  node.requestStats.readAtOnce();
  node.dataPlane.popularKeys.counts.read(key, 0, key.length, false);
  if (slot < 0) return null;
  const { keys } = primary.state;
  const size = keys.valueLength(slot);
  const value = size > INLINE_VALUE_BYTES_MAX ? null : Buffer.allocUnsafe(size);
  if (value !== null) keys.copyValue(slot, value, 0);
  const dueMs = keys.deadlineMs(slot);
  const ttlMs = dueMs === 0 ? null : Math.max(1, dueMs - primary.logTimeMs());
  return { value, size, revision: revisionOf(keys.epoch(slot), keys.operation(slot)), ttlMs };
}

/** The large value of that revision, if a copy here has it: a revision names one value, however old the copy is otherwise. */
export function storedValue(node: Node, key: Uint8Array, revision: bigint): Uint8Array | null {
  const keys = node.dataPlane.staleReads.readable(partitionOf(node, key))?.state.keys;
  const slot = keys?.find(key, 0, key.length) ?? -1;
  if (keys === undefined || slot < 0) return null;
  return revisionOf(keys.epoch(slot), keys.operation(slot)) === revision ? keys.largeValue(slot) : null;
}

function revisionOf(epoch: number, operation: number): bigint {
  return (BigInt(epoch) << 32n) | BigInt(operation);
}

/** `omit`: an `OmitFlag`. */
export function readOutline(call: Call, key: Uint8Array, omit: number): Promise<Found> {
  return read(call, key, (operation) => {
    operation.shape = Shape.outline;
    operation.flags |= omit;
  });
}

/** `reserve` may refuse a large value before it takes memory. */
export async function readWhole(call: Call, key: Uint8Array, reserve: (bytes: number) => void): Promise<Found> {
  const entry = await read<Entry<Buffer> | null>(call, key, (operation) => {
    operation.shape = Shape.entry;
    operation.reserve = reserve;
  });
  return entry && { ...entry, size: entry.value.length };
}

/** With `?local` from this node's copy. */
function read<T>({ clients, node, query }: Call, key: Uint8Array, fill: (operation: Operation) => void): Promise<T> {
  const { dispatcher, timeoutMs } = clients.keys;
  const deadlineMs = dispatcher.ports.clock.monotonicMs() + timeoutMs;
  return new Promise((resolve, reject) => {
    const operation = new Operation(GETK, key, null, deadlineMs, resolve as Settle, reject);
    if (query.flag('local')) {
      operation.flags = ReadsFlag.stale;
      operation.link = dispatcher.links.find(({ endpoint }) => endpoint === node.context.settings.address) ?? null;
      if (operation.link === null) throw new KeyvalError('KV_MOVED', 'this node is no member of the cluster');
    }
    fill(operation);
    dispatcher.submit(operation);
  });
}
