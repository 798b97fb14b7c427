/**
 * Reads at the primary of a partition: of committed state, and only while nobody else can be primary: under the lease of
 * the electorate (R12), or after a round that has confirmed it (R10).
 */

import { readU16 } from '../../base/bytes.ts';
import * as codec from '../../protocol/client-codec.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { EpochLease } from './epoch-lease.ts';
import type { PartitionReplica } from './partition-replica.ts';
import type { PartitionState } from './partition-state.ts';
import { type PrimaryHost, Until } from './primary-host.ts';
import { writeScanPage } from './scan-page.ts';
import { replyValue } from './value-reply.ts';

export const NOT_NOW = -2;

export interface ReadingPartition {
  readonly id: number;
  readonly state: PartitionState;
  readonly kept: Pick<PartitionReplica, 'gate'>;
  readonly serving: boolean;
  readonly epoch: number;
  readonly commitOperation: number;
  logTimeMs(): number;
  /** Appends the expiry of a slot, unless one is on its way; gives its position, −1 when nothing can be appended. */
  expire(slot: number): number;
  changed(): void;
  /** Answers that it cannot be served now. */
  refuseNow(to: ReplyTarget, messageId: number): false;
}

export class PartitionReads {
  readonly #partition: ReadingPartition;
  readonly #context: NodeContext;
  readonly #host: PrimaryHost;
  readonly #lease: EpochLease;
  /**
   * Scans that were put aside, by their copies: the log time at which they were asked. Where keys fall due all the time, there is
   * no moment at which none is; those that were alive when it was asked may be told.
   */
  readonly #askedAtMs: WeakMap<Uint8Array, number> = new WeakMap();

  constructor(partition: ReadingPartition, context: NodeContext, host: PrimaryHost, lease: EpochLease) {
    this.#partition = partition;
    this.#context = context;
    this.#host = host;
    this.#lease = lease;
  }

  /** Whether a read may be answered now from the state; if not, it is put aside until it may. */
  #mayAnswer(
    to: ReplyTarget,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    opcode: number,
    confirmed: boolean,
  ): boolean {
    if (!this.#partition.serving) return this.#partition.refuseNow(to, messageId);
    if (confirmed) return true;
    const asked = (bytes[start + codec.READ_FLAGS] as number) & codec.ReadsFlag.mask;
    const { reads } = this.#context.settings;
    const strict = asked === codec.ReadsFlag.strict || (asked === codec.ReadsFlag.byNode && reads === 'strict');
    if (!strict && this.#host.leasedAnswers.may(this.#lease, to)) return true;
    const body = this.#copy(bytes, start, end);
    if (strict) this.#host.strictReads.add(this.#partition.id, to, messageId, opcode, body);
    else this.#host.parked.park(this.#partition.id, Until.leased, to, messageId, opcode, body);
    return false;
  }

  /** Of a request that is put aside, perhaps again. */
  #copy(bytes: Uint8Array, start: number, end: number): Uint8Array {
    const copy = bytes.slice(start, end);
    const askedAtMs = this.#askedAtMs.get(bytes);
    if (askedAtMs !== undefined) this.#askedAtMs.set(copy, askedAtMs);
    return copy;
  }

  /** `confirmed`: a round has just confirmed that nobody has passed this epoch. */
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
    if (!this.#mayAnswer(to, messageId, bytes, bodyStart, keyEnd, opcode, confirmed)) return;
    const { keys } = this.#partition.state;
    const slot = keys.find(bytes, keyStart, keyEnd);
    const deadline = slot < 0 ? 0 : keys.deadlineMs(slot);
    const ttlMs = deadline === 0 ? 0 : deadline - this.#partition.logTimeMs();
    if (deadline !== 0 && ttlMs <= 0)
      return this.#awaitExpiry(slot, to, messageId, opcode, bytes.slice(bodyStart, keyEnd));
    const { gate } = this.#partition.kept;
    const holding = gate?.isKeyUnsettled(slot, bytes, keyStart, keyEnd) ? gate : null;
    replyValue(to, messageId, bytes[bodyStart + codec.READ_FLAGS] as number, keys, slot, ttlMs, holding);
  }

  /** For a reader inside the node: the key's slot, −1 if it is absent; NOT_NOW wherever `get` would wait or refuse. */
  slotNow(key: Uint8Array): number {
    const { serving, state, kept } = this.#partition;
    if (!serving || this.#context.settings.reads === 'strict') return NOT_NOW;
    if (!this.#host.leasedAnswers.mayNow(this.#lease)) return NOT_NOW;
    const slot = state.keys.find(key, 0, key.length);
    const dueMs = slot < 0 ? 0 : state.keys.deadlineMs(slot);
    if (dueMs !== 0 && dueMs <= this.#partition.logTimeMs()) return NOT_NOW;
    return kept.gate?.isKeyUnsettled(slot, key, 0, key.length) ? NOT_NOW : slot;
  }

  /** R23: a read that finds a key due waits until its expiry is committed. */
  #awaitExpiry(slot: number, to: ReplyTarget, messageId: number, opcode: number, body: Uint8Array): void {
    const position = this.#partition.expire(slot);
    if (position < 0) return void this.#partition.refuseNow(to, messageId);
    this.#host.parked.park(this.#partition.id, position, to, messageId, opcode, body);
    this.#partition.changed();
  }

  /** One page of the partition's committed state. */
  scan(
    to: ReplyTarget,
    messageId: number,
    bytes: Uint8Array,
    bodyStart: number,
    bodyEnd: number,
    opcode: number,
    confirmed: boolean = false,
  ): void {
    if (!this.#mayAnswer(to, messageId, bytes, bodyStart, bodyEnd, opcode, confirmed)) return;
    const { id, state, epoch, commitOperation: operation } = this.#partition;
    const nowMs = this.#partition.logTimeMs();
    const askedAtMs = this.#askedAtMs.get(bytes) ?? nowMs;
    const due = state.keys.dueSlot(askedAtMs);
    if (due >= 0) {
      const body = bytes.slice(bodyStart, bodyEnd);
      this.#askedAtMs.set(body, askedAtMs);
      return this.#awaitExpiry(due, to, messageId, opcode, body);
    }
    const gate = this.#partition.kept.gate?.isUnsettled ? this.#partition.kept.gate : null;
    if (gate?.refuses(to, messageId)) return;
    const at = to.frames.length;
    writeScanPage(to, messageId, id, state.keys, nowMs, { epoch, operation }, bytes, bodyStart);
    gate?.holdRead(to, at);
  }
}
