/** What a replica knows of its partition's way into the store, for one history of it: what has changed, and what is settled. */

import type { MapPartition } from '../../cluster/cluster-map.ts';
import type { StoredPartition } from '../../cluster/map-store.ts';
import type { Mark, RefusedRow } from '../../durable/store-port.ts';
import { ChangeNotes } from '../../keyspace/change-notes.ts';
import { AGE_UNKNOWN } from '../../protocol/client-codec.ts';
import { shown } from '../../protocol/deadlock-cycle.ts';
import { keyEndOf, WRITE_KEY } from '../../protocol/write.ts';
import { type ReplyTarget, replyFail } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { PartitionReplica } from '../partition/partition-replica.ts';
import type { StaleReads } from '../partition/stale-reads.ts';
import { ChangeTimes } from './change-times.ts';
import { HeldReplies, keyHashOf, READ } from './held-replies.ts';

/** With more than this held back, further requests that would be are refused. */
const HELD_BYTES_MAX: number = 4 * 1024 * 1024;
const FULL_TEXT = 'too many replies wait for the store';

const utf8 = new TextDecoder();

export class DurablePartition {
  readonly id: number;
  readonly kept: PartitionReplica;
  readonly firstEpoch: number;
  /** The entries before this position were written before the store had its current kind and mode. */
  readonly inheritedUntil: number;
  readonly times: ChangeTimes;
  readonly held: HeldReplies = new HeldReplies();
  /** Every change up to this position is settled. */
  settled = 0;
  /** S12: why nothing settles, for clients; null: it does. */
  stall: string | null = null;
  /** When this node began its last batch for it, and its last comparison. */
  writtenAtMs: number;
  comparedAtMs: number;
  /** The position of the state that a running comparison writes; null if none is running. */
  comparingAt: number | null = null;
  #refused: readonly RefusedRow[] = [];
  readonly #refusals: Map<number, string> = new Map();
  readonly #context: NodeContext;
  readonly #ages: StaleReads;
  /** When the state here was last known to be the latest; null: never. */
  #latestMs: number | null = null;

  constructor(context: NodeContext, kept: PartitionReplica, ages: StaleReads) {
    this.#ages = ages;
    this.#context = context;
    this.id = kept.id;
    this.kept = kept;
    this.firstEpoch = this.entry.firstEpoch;
    this.inheritedUntil = kept.log.next;
    this.times = new ChangeTimes(context.nowMs);
    this.writtenAtMs = context.nowMs;
    this.comparedAtMs = context.nowMs;
    kept.state.keys.notes = new ChangeNotes(kept.applied, context.clusterMap?.store?.mode === 'through');
  }

  get notes(): ChangeNotes {
    return this.kept.state.keys.notes as ChangeNotes;
  }

  get entry(): MapPartition {
    return this.#context.clusterMap?.partitions[this.id] as MapPartition;
  }

  get stored(): StoredPartition {
    return this.#context.clusterMap?.store?.partitions[this.id] as StoredPartition;
  }

  /** Null: another node is primary, or none. */
  get primary(): PartitionPrimary | null {
    return this.#context.primaries[this.id] ?? null;
  }

  /** At a backup: that of its last entry, and what has passed since. */
  logTimeMs(): number {
    return this.primary?.logTimeMs() ?? this.kept.replica.logTimeAt(this.#context.nowMs);
  }

  /**
   * Every write that was answered before this moment is applied here (R13). Only a replica that nobody has vouched for yet goes by the
   * time of its last entry, which may have been long on its way.
   */
  completeUntilUnixMs(): number {
    return this.markTimes().unixMs;
  }

  /** S18: returns the moment of `completeUntilUnixMs` on both clocks, so that a load can convert between them. */
  markTimes(): Pick<Mark, 'logMs' | 'unixMs'> {
    const ageMs = this.#ages.ageMs(this.id);
    const { nowMs } = this.#context;
    if (ageMs !== AGE_UNKNOWN) this.#latestMs = nowMs - ageMs;
    const agoMs = this.#latestMs === null ? this.logTimeMs() - this.kept.state.appliedTimeMs : nowMs - this.#latestMs;
    return {
      logMs: Math.max(1, Math.floor(this.logTimeMs() - agoMs)),
      unixMs: Math.max(0, Math.floor(this.#context.ports.clock.unixMs() - agoMs)),
    };
  }

  /** S13: keys that the copy lacks. */
  get refused(): readonly RefusedRow[] {
    return this.#refused;
  }

  set refused(rows: readonly RefusedRow[]) {
    this.#refused = rows;
    this.#refusals.clear();
    for (const { key, reason } of rows) {
      const text = `'${keyText(key)}' is in memory only, the store refuses its row: ${reason}`;
      this.#refusals.set(keyHashOf(key, 0, key.length), text);
    }
  }

  /**
   * S4: frees the notes up to `position`. In `through` mode the replica still has to know which keys are not settled, or it could
   * serve no read at all. That takes a few bytes per key, and it is bounded because writes are rejected while nothing settles (S12).
   */
  dropNotes(position: number): void {
    this.notes.forget(this.kept.gate === null ? position : Math.min(position, this.settled));
    this.notes.forgetNames(position);
  }

  settle(position: number): void {
    if (position > this.settled) this.settled = position;
    this.held.release(this.settled, this.#refusals);
  }

  // ---- S11: asked by those who answer, where the mode is `through`

  get isUnsettled(): boolean {
    return this.notes.lastChange > this.settled;
  }

  /** The key `key[start, end)` stands in `slot`; −1: it is not there. */
  isKeyUnsettled(slot: number, key: Uint8Array, start: number, end: number): boolean {
    if (!this.isUnsettled) return false;
    const { notes, settled } = this;
    return slot < 0 ? notes.isRemovedAfter(settled, key, start, end) : notes.isWrittenAfter(settled, slot);
  }

  /** Refuses a request that would have to wait for a store that stands still (R7, S12). True when it did. */
  refuses(to: ReplyTarget, messageId: number): boolean {
    if (this.stall !== null) replyFail(to, messageId, 'KV_NO_QUORUM', this.stall);
    else if (this.held.bytes > HELD_BYTES_MAX) replyFail(to, messageId, 'KV_OVERLOADED', FULL_TEXT);
    else return false;
    return true;
  }

  /** Holds the reply to a read that was written to `to` from offset `at` on. */
  holdRead(to: ReplyTarget, at: number): void {
    this.held.hold(to, at, this.notes.lastChange, READ);
  }

  /** `send` answers with what was read now. */
  deferRead(to: ReplyTarget, messageId: number, send: () => void): void {
    this.held.defer(to, messageId, this.notes.lastChange, send);
  }

  /** Holds the reply to the write whose body begins at `bytes[start]`, as `holdRead` does. */
  holdWrite(to: ReplyTarget, at: number, bytes: Uint8Array, start: number): void {
    this.held.hold(to, at, this.notes.lastChange, keyHashOf(bytes, start + WRITE_KEY, keyEndOf(bytes, start)));
    if (!this.isUnsettled) this.settle(0);
  }
}

export function keyText(key: Uint8Array): string {
  return shown(utf8.decode(key));
}
