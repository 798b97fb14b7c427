/**
 * Sends a primary's use order to the other replicas when one of them has caught up or takes over, because they have not
 * seen its reads (C38). The oldest keys go first, at a bounded rate, and nothing waits for the transfer.
 */
import { readU16, readU32 } from '../../base/bytes.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { IDLE } from '../../protocol/opcode.ts';
import { beginNamed } from '../../protocol/peer-codec.ts';
import type { NodeContext } from '../context.ts';
import type { UseOrder } from './use-order.ts';
import type { UseTracking } from './use-tracking.ts';

/** All transfers of a node together send this much to each replica in one step. */
const STEP_BYTES: number = 32 * 1024;
const STEP_MS = 10;
/** The size of the idle time and the length that precede a key. */
const KEY_HEADER_BYTES = 6;

interface Transfer {
  readonly epoch: number;
  readonly keys: KeyTable;
  readonly order: UseOrder;
  /** The number of keys at the start. It ends the transfer even if clients use keys faster than they are sent. */
  readonly count: number;
  sentCount: number;
}

export class OrderTransfers {
  readonly #context: NodeContext;
  readonly #uses: UseTracking;
  readonly #transfers: Map<number, Transfer> = new Map();
  #previousMap: ClusterMap | null = null;

  constructor(context: NodeContext, uses: UseTracking) {
    this.#context = context;
    this.#uses = uses;
  }

  /** Starts the transfers that a change of the cluster map calls for. */
  onMapChanged(): void {
    const { clusterMap, members, replicas } = this.#context;
    const previous = this.#previousMap;
    this.#previousMap = clusterMap;
    if (previous === null || clusterMap === null || !this.#uses.isOn) return;
    const wasIdle = this.#transfers.size === 0;
    for (const [id, { primary, isr }] of clusterMap.partitions.entries()) {
      const [before, keys] = [previous.partitions[id], replicas[id]?.state.keys];
      // A primary that has left the in-sync set may have been cut off for long, so its order is out of date.
      if (before?.primary !== members.self || keys === undefined || !isr.includes(members.self)) continue;
      const isLeaving = clusterMap.members[members.self]?.health === 'leaving';
      const isHandingOver = (isLeaving || primary !== members.self) && !this.#transfers.has(id);
      if (!isHandingOver && isr.every((member) => before.isr.includes(member))) continue;
      const order = this.#uses.orderOf(keys);
      order.startSending();
      this.#transfers.set(id, { epoch: before.epoch, keys, order, count: keys.evictableCount, sentCount: 0 });
    }
    if (wasIdle) this.#step();
  }

  readonly #step = (): void => {
    const bytes = STEP_BYTES / this.#transfers.size;
    for (const [id, transfer] of this.#transfers) if (!this.#sendChunk(id, transfer, bytes)) this.#transfers.delete(id);
    if (this.#transfers.size > 0) this.#context.ports.timers.after(STEP_MS, this.#step);
  };

  /** Sends about `bytes` of keys unless a link is congested. Returns false if the transfer has ended. */
  #sendChunk(id: number, transfer: Transfer, bytes: number): boolean {
    const { clusterMap, members } = this.#context;
    const { epoch, keys, order, count } = transfer;
    const isr = clusterMap?.partitions[id]?.isr ?? [];
    const writers = isr.flatMap((member) => members.peerOf(member)?.bulk?.frames ?? []);
    if (keys.uses !== order || writers.length === 0) return false;
    if (!order.isBuilt || writers.some(({ queuedBytes }) => queuedBytes > 2 * STEP_BYTES)) return true;
    for (const frames of writers) {
      beginNamed(frames, IDLE, 0, id, epoch);
      frames.u32(order.oldestIdleMs);
      frames.u8(transfer.sentCount === 0 ? 1 : 0);
    }
    let left = bytes;
    for (; left > 0 && transfer.sentCount < count; transfer.sentCount += 1) {
      const slot = order.takeUnsent();
      if (slot < 0) break;
      const [start, length] = [keys.keyOffset(slot), keys.keyLength(slot)];
      for (const frames of writers) {
        frames.u32(order.idleMs(slot));
        frames.u16(length);
        frames.bytes(keys.keyChunk(slot), start, start + length);
      }
      left -= KEY_HEADER_BYTES + length;
    }
    for (const frames of writers) frames.end();
    return left <= 0;
  }

  /** Handles the chunk in `body[start, end)` of an IDLE frame. Returns false if it is malformed. */
  onChunk(id: number, epoch: number, body: Uint8Array, start: number, end: number): boolean {
    const keys = this.#context.replicas[id]?.state.keys;
    if (keys === undefined || !this.#uses.isOn) return true;
    const order = this.#uses.orderOf(keys);
    if (!order.acceptChunk(epoch, body[start] === 1)) return true;
    for (let at = start + 1; at < end;) {
      const keyStart = at + KEY_HEADER_BYTES;
      const keyEnd = keyStart + (keyStart < end ? readU16(body, at + 4) : 0);
      if (keyEnd > end || keyEnd === keyStart) return false;
      const slot = keys.find(body, keyStart, keyEnd);
      if (slot >= 0 && order.tracks(slot)) order.place(slot, readU32(body, at));
      at = keyEnd;
    }
    return true;
  }
}
