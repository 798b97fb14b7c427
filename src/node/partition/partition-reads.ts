/**
 * Serves gets and scans on a partition's primary. Reads return only committed state, and only while no other node can
 * be primary. That is guaranteed either by the primary's lease (R12) or by a round of confirmations from the other
 * replicas (R10).
 */

import { readU16 } from '../../base/bytes.ts';
import type { KeyRange } from '../../keyspace/key-range.ts';
import { operationsIn } from '../../protocol/atomic-codec.ts';
import * as codec from '../../protocol/client-codec.ts';
import { GETK, MGET, RNGE } from '../../protocol/opcode.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import { multiGetOperationsAt, replyMultiGet } from './multi-get.ts';
import type { PartitionPrimary } from './partition-primary.ts';
import type { PrimaryHost } from './primary-host.ts';
import { requestedRange, writeRangePage } from './range-page.ts';
import type { ServeRead } from './strict-reads.ts';
import { replyValue } from './value-reply.ts';

export const NOT_NOW = -2;

export class PartitionReads {
  readonly #partition: PartitionPrimary;
  readonly #context: NodeContext;
  readonly #host: PrimaryHost;
  /**
   * Maps the body of each deferred scan or multi-get to the log time at which it arrived. It waits only for the keys
   * that had expired by then. Otherwise it would never run in a partition where keys expire continuously.
   */
  readonly #arrivedAtMs: WeakMap<Uint8Array, number> = new WeakMap();
  /** The bodies of the reads that have waited for a wave. They need not wait for later ones, which could starve them. */
  readonly #hasTrailed: WeakSet<Uint8Array> = new WeakSet();

  constructor(partition: PartitionPrimary, context: NodeContext, host: PrimaryHost) {
    this.#partition = partition;
    this.#context = context;
    this.#host = host;
  }

  /**
   * Returns whether a read may be served now. If not, the read is rejected, or is deferred until a wave is committed
   * (R33) or the other replicas have confirmed the primary.
   */
  #mayServe(
    to: ReplyTarget,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    opcode: number,
    confirmed: boolean,
  ): boolean {
    if (!this.#partition.serving) return this.#partition.rejectAsUnavailable(to, messageId);
    if (confirmed) return true;
    const { waves } = this.#partition;
    if (!waves.isEmpty && waves.isTrailing && !this.#hasTrailed.has(bytes))
      return this.#awaitWaves(to, messageId, opcode, this.#copy(bytes, start, end));
    const strict = this.isStrict(bytes[start + codec.READ_FLAGS] as number);
    if (!strict && this.#host.leasedReplies.may(this.#partition.lease, to)) return true;
    if (!strict) this.#host.strictReads.leaseWaits += 1;
    this.#host.strictReads.add(this.#partition.id, to, messageId, opcode, this.#copy(bytes, start, end));
    return false;
  }

  #awaitWaves(to: ReplyTarget, messageId: number, opcode: number, body: Uint8Array): false {
    this.#hasTrailed.add(body);
    this.#host.parked.park(this.#partition.id, this.#partition.waves.lastAwaited, to, messageId, opcode, body);
    return false;
  }

  /**
   * Calls `serve` with the body of a read other than a get or scan: immediately if the primary holds its lease, and
   * otherwise once the other replicas have confirmed the primary. Rejects the read if neither is possible.
   */
  whenCurrent(to: ReplyTarget, messageId: number, opcode: number, body: Uint8Array, serve: ServeRead): void {
    const { id, serving, lease } = this.#partition;
    if (serving && lease.holds) return serve(body);
    if (!serving || !lease.isInContact) return void this.#partition.rejectAsUnavailable(to, messageId);
    this.#host.strictReads.leaseWaits += 1;
    this.#host.strictReads.add(id, to, messageId, opcode, Uint8Array.from(body), serve);
  }

  /** Returns whether a read with these flags needs a round of confirmations instead of the lease. */
  isStrict(flags: number): boolean {
    const asked = flags & codec.ReadsFlag.mask;
    const { reads } = this.#context.settings;
    return asked === codec.ReadsFlag.strict || (asked === codec.ReadsFlag.byNode && reads === 'strict');
  }

  /**
   * Copies the body of a request that is being deferred, and preserves its original arrival time if one was recorded.
   */
  #copy(bytes: Uint8Array, start: number, end: number): Uint8Array {
    const copy = bytes.slice(start, end);
    const arrivedAtMs = this.#arrivedAtMs.get(bytes);
    if (arrivedAtMs !== undefined) this.#arrivedAtMs.set(copy, arrivedAtMs);
    return copy;
  }

  /**
   * Serves a read of one key. `confirmed` is true if the other replicas have just confirmed that this node is still the
   * primary.
   */
  get(
    to: ReplyTarget,
    messageId: number,
    bytes: Uint8Array,
    bodyStart: number,
    opcode: number,
    confirmed: boolean = false,
  ): void {
    const keyStart = bodyStart + codec.READ_KEY;
    const keyEnd = keyStart + readU16(bytes, bodyStart + codec.READ_KEY_LENGTH);
    if (!this.#mayServe(to, messageId, bytes, bodyStart, keyEnd, opcode, confirmed)) return;
    const { keys } = this.#partition.state;
    const flags = bytes[bodyStart + codec.READ_FLAGS] as number;
    const isListing = (flags & codec.LISTING_FLAG) !== 0;
    const slot = isListing ? keys.find(bytes, keyStart, keyEnd) : keys.access(bytes, keyStart, keyEnd);
    const deadline = slot < 0 ? 0 : keys.deadlineMs(slot);
    const ttlMs = deadline === 0 ? 0 : deadline - this.#partition.logTimeMs();
    if (deadline !== 0 && ttlMs <= 0)
      return this.#awaitExpiry(slot, to, messageId, opcode, bytes.slice(bodyStart, keyEnd));
    const { gate } = this.#partition.replica;
    const holding = gate?.isKeyUnsettled(slot, bytes, keyStart, keyEnd) ? gate : null;
    replyValue(to, messageId, flags, keys, slot, ttlMs, holding);
  }

  /**
   * Looks up a key synchronously for a reader inside the node. Returns the key's slot, −1 if the key does not exist, or
   * NOT_NOW if `get` would defer or reject the read.
   */
  slotNow(key: Uint8Array): number {
    const { serving, state, replica, waves } = this.#partition;
    if (!serving || waves.isTrailing || this.#context.settings.reads === 'strict') return NOT_NOW;
    if (!this.#host.leasedReplies.mayNow(this.#partition.lease)) return NOT_NOW;
    const slot = state.keys.access(key, 0, key.length);
    const dueMs = slot < 0 ? 0 : state.keys.deadlineMs(slot);
    if (dueMs !== 0 && dueMs <= this.#partition.logTimeMs()) return NOT_NOW;
    return replica.gate?.isKeyUnsettled(slot, key, 0, key.length) ? NOT_NOW : slot;
  }

  /** Defers a read of a key whose TTL has ended until the key's expiry is committed (R23). */
  #awaitExpiry(slot: number, to: ReplyTarget, messageId: number, opcode: number, body: Uint8Array): void {
    const position = this.#partition.expire(slot);
    if (position < 0) return void this.#partition.rejectAsUnavailable(to, messageId);
    this.#host.parked.park(this.#partition.id, position, to, messageId, opcode, body);
    this.#partition.changed();
  }

  /**
   * Returns whether the partition's keys in `range` may be added to a reply to `to` in this event-loop turn, which is the
   * case if `scan` would neither defer nor hold back a request with these flags.
   */
  canListNow(to: ReplyTarget, flags: number, range: KeyRange): boolean {
    const { serving, state, replica, lease, waves } = this.#partition;
    if (!serving || waves.isTrailing || this.isStrict(flags) || replica.gate?.isRangeUnsettled(range)) return false;
    return this.#host.leasedReplies.may(lease, to) && state.keys.dueSlot(this.#partition.logTimeMs()) < 0;
  }

  /** Serves a read of any kind, after the other replicas have just confirmed that this node is still the primary. */
  serveConfirmed(to: ReplyTarget, messageId: number, opcode: number, body: Uint8Array): void {
    if (opcode === GETK) this.get(to, messageId, body, 0, opcode, true);
    else if (opcode === MGET) this.multiGet(to, messageId, body, 0, body.length, true);
    else this.range(to, messageId, body, 0, body.length, true);
  }

  /** Serves the reads and checks of a transaction (MGET) from one state (C3). */
  multiGet(to: ReplyTarget, messageId: number, bytes: Uint8Array, start: number, end: number, confirmed = false): void {
    if (!this.#mayServe(to, messageId, bytes, start, end, MGET, confirmed)) return;
    const { state, replica } = this.#partition;
    const arrivedAtMs = this.#arrivedAtMs.get(bytes) ?? this.#partition.logTimeMs();
    let due = -1;
    let isUnsettled = false;
    if (state.keys.earliestDeadlineMs() <= arrivedAtMs || replica.gate?.isUnsettled) {
      for (const named = operationsIn(bytes, multiGetOperationsAt(bytes, start), end); named.next();) {
        const slot = state.keys.find(bytes, named.keyStart, named.keyEnd);
        const deadlineMs = slot < 0 ? 0 : state.keys.deadlineMs(slot);
        if (deadlineMs !== 0 && deadlineMs <= arrivedAtMs) due = slot;
        isUnsettled ||= replica.gate?.isKeyUnsettled(slot, bytes, named.keyStart, named.keyEnd) === true;
      }
    }
    if (due >= 0)
      return this.#awaitExpiry(due, to, messageId, MGET, this.#copyArrivedAt(bytes, start, end, arrivedAtMs));
    const gate = isUnsettled ? replica.gate : null;
    if (gate?.rejectIfStalled(to, messageId)) return;
    const at = to.frames.length;
    replyMultiGet(to, messageId, this.#partition, this.#partition.logTimeMs(), bytes, start, end);
    gate?.holdRead(to, at);
  }

  #copyArrivedAt(bytes: Uint8Array, start: number, end: number, arrivedAtMs: number): Uint8Array {
    const body = bytes.slice(start, end);
    this.#arrivedAtMs.set(body, arrivedAtMs);
    return body;
  }

  /** Serves one page of a range (RNGE) whose first partition is this one. */
  range(
    to: ReplyTarget,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    confirmed: boolean = false,
  ): void {
    if (!this.#mayServe(to, messageId, bytes, start, end, RNGE, confirmed)) return;
    const { state, replica } = this.#partition;
    const arrivedAtMs = this.#arrivedAtMs.get(bytes) ?? this.#partition.logTimeMs();
    const due = state.keys.dueSlot(arrivedAtMs);
    if (due >= 0)
      return this.#awaitExpiry(due, to, messageId, RNGE, this.#copyArrivedAt(bytes, start, end, arrivedAtMs));
    const gate = replica.gate?.isRangeUnsettled(requestedRange(bytes, start)) ? replica.gate : null;
    if (gate?.rejectIfStalled(to, messageId)) return;
    const at = to.frames.length;
    writeRangePage(to, messageId, this.#context.primaries, bytes, start, end);
    gate?.holdRead(to, at);
  }
}
