/**
 * Computes digests for HASH requests and sends the HSHD replies. The digest of a value is computed by the partition's
 * primary. The digest of a partition can be computed by any replica, at exactly the revision that the client specifies.
 * A replica that has not reached that revision waits for it, so that all replicas can be compared while writes
 * continue. The key table is hashed incrementally from a snapshot.
 */

import { readU16, readU32 } from '../../base/bytes.ts';
import type { TimerHandle } from '../../base/ports.ts';
import { admitsAnother } from '../../base/shares.ts';
import { KeyvalError } from '../../errors.ts';
import { SlicedDigest } from '../../keyspace/sliced-digest.ts';
import { SnapshotState, TableSnapshot } from '../../keyspace/table-snapshot.ts';
import * as codec from '../../protocol/export-codec.ts';
import { DIGESTS_MAX } from '../../protocol/limits.ts';
import { HSHD } from '../../protocol/opcode.ts';
import type { PartitionState } from '../../state/partition-state.ts';
import type { Connection } from '../connection/connection.ts';
import { unitsOfBulk } from '../connection/fair-share.ts';
import { replyFail } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { BulkWork } from './bulk-work.ts';

interface Waiting {
  readonly state: PartitionState;
  readonly to: Connection;
  readonly messageId: number;
  readonly epoch: number;
  readonly operation: number;
  timer: TimerHandle | null;
}

interface Running {
  readonly digest: SlicedDigest;
  readonly to: Connection;
  readonly messageId: number;
}

/** The maximum time that a replica waits to reach the requested revision, even if the client's timeout is longer. */
const WAIT_MS_MAX = 5000;
/** The limit on the total size of the values that are being hashed asynchronously. */
const HASHING_BYTES_MAX: number = 128 * 1024 * 1024;
const NO_DIGEST = new Uint8Array(0);

export class Digests {
  readonly #context: NodeContext;
  readonly #work: BulkWork;
  readonly #waiting: Set<Waiting> = new Set();
  readonly #running: Running[] = [];
  readonly #turn = (): void => this.#slice();
  #hashingBytes = 0;

  constructor(context: NodeContext, work: BulkWork) {
    this.#context = context;
    this.#work = work;
  }

  /** Replies with the SHA-256 of a key's committed value. */
  value(partition: PartitionPrimary, to: Connection, messageId: number, bytes: Uint8Array, start: number): void {
    const { keys } = partition.state;
    const keyStart = start + codec.HASH_KEY;
    const keyEnd = keyStart + readU16(bytes, start + codec.HASH_KEY_LENGTH);
    const slot = keys.find(bytes, keyStart, keyEnd);
    const isUnsettled = partition.replica.gate?.isKeyUnsettled(slot, bytes, keyStart, keyEnd) === true;
    const whenSettled = (send: () => void): void =>
      isUnsettled ? sendWhenSettled(partition, to, messageId, send) : send();
    const deadlineMs = slot < 0 ? 0 : keys.deadlineMs(slot);
    if (slot < 0 || (deadlineMs !== 0 && deadlineMs <= partition.logTimeMs())) {
      return whenSettled(() => writeDigest(to, messageId, codec.HashedState.absent, 0, 0, 0, NO_DIGEST));
    }
    const epoch = keys.epoch(slot);
    const operation = keys.operation(slot);
    const length = keys.valueLength(slot);
    to.units += unitsOfBulk(length);
    if (this.#hashingBytes > 0 && this.#hashingBytes + length > HASHING_BYTES_MAX) {
      return replyFail(to, messageId, 'KV_OVERLOADED', 'too many large values are being hashed');
    }
    const digest = this.#work.sha256(bytesOfValue(partition.state, slot));
    const reply = (sum: Uint8Array): void =>
      whenSettled(() => writeDigest(to, messageId, codec.HashedState.digest, epoch, operation, length, sum));
    if (digest instanceof Uint8Array) return reply(digest);
    this.#hashingBytes += length;
    const ended = digest.finally(() => {
      this.#hashingBytes -= length;
    });
    ended.then(reply, (error: unknown) => {
      const code = error instanceof KeyvalError ? error.code : 'KV_INTERNAL';
      replyFail(to, messageId, code, error instanceof Error ? error.message : String(error));
    });
  }

  /**
   * Replies with a digest of the partition's contents, computed from the local replica `state` at the revision
   * specified in the request.
   */
  partition(state: PartitionState, to: Connection, messageId: number, bytes: Uint8Array, start: number): void {
    const users = [...this.#running, ...this.#waiting].map((digest) => digest.to.userId);
    if (!admitsAnother(this.#context.access, to.userId, users, DIGESTS_MAX)) {
      return replyFail(to, messageId, 'KV_OVERLOADED', 'too many partition digests are in progress; retry later');
    }
    const epoch = readU32(bytes, start + codec.HASH_EPOCH);
    const operation = readU32(bytes, start + codec.HASH_OPERATION);
    const distance = epoch === 0 && operation === 0 ? 0 : compareToApplied(state, epoch, operation);
    if (distance === 0) return this.#start(state, to, messageId);
    if (distance < 0) return writePosition(state, to, messageId, codec.HashedState.passed);
    const waitMs = Math.min(WAIT_MS_MAX, readU32(bytes, start));
    const one: Waiting = { state, to, messageId, epoch, operation, timer: null };
    one.timer = this.#context.ports.timers.after(waitMs, () => {
      this.#removeWaiter(one);
      writePosition(state, to, messageId, codec.HashedState.notReached);
    });
    this.#waiting.add(one);
    state.onApplied ??= (): void => this.#onApplied(state);
  }

  closed(connection: Connection): void {
    for (const one of [...this.#waiting]) if (one.to === connection) this.#removeWaiter(one);
  }

  /**
   * Called after a log entry has been applied. Starts the digests that were waiting for this revision, and replies to
   * requests whose revision has been passed.
   */
  #onApplied(state: PartitionState): void {
    for (const one of [...this.#waiting]) {
      if (one.state !== state) continue;
      const distance = compareToApplied(state, one.epoch, one.operation);
      if (distance > 0) continue;
      this.#removeWaiter(one);
      if (distance === 0) this.#start(state, one.to, one.messageId);
      else writePosition(state, one.to, one.messageId, codec.HashedState.passed);
    }
  }

  #removeWaiter(one: Waiting): void {
    one.timer?.cancel();
    this.#waiting.delete(one);
    for (const other of this.#waiting) if (other.state === one.state) return;
    one.state.onApplied = null;
  }

  #start(state: PartitionState, to: Connection, messageId: number): void {
    const { appliedEpoch, appliedOperation } = state;
    const reserve = (bytes: number): boolean => this.#context.memory.reserveForCopy(bytes);
    const snapshot = new TableSnapshot(state.keys, appliedEpoch, appliedOperation, reserve);
    this.#running.push({ digest: new SlicedDigest(snapshot), to, messageId });
    if (this.#running.length === 1) this.#slice();
  }

  /**
   * Advances one running digest by one step per event-loop turn, round-robin. Other requests are thus delayed no more
   * by many digests than by one.
   */
  #slice(): void {
    const one = this.#running.shift();
    if (one === undefined) return;
    if (one.to.closed) one.digest.snapshot.close();
    const state = one.digest.slice();
    if (state === SnapshotState.open) this.#running.push(one);
    else reply(one, state);
    if (this.#running.length > 0) this.#context.ports.timers.atTurnEnd(this.#turn);
  }
}

function reply({ digest, to, messageId }: Running, state: number): void {
  const { epoch, operation } = digest.snapshot;
  if (state === SnapshotState.done) {
    const sum = new Uint8Array(8);
    new DataView(sum.buffer).setBigUint64(0, digest.digest);
    writeDigest(to, messageId, codec.HashedState.digest, epoch, operation, digest.keys, sum);
  } else if (state === SnapshotState.noRoom) {
    replyFail(
      to,
      messageId,
      'KV_OUT_OF_MEMORY',
      'not enough memory to retain a snapshot of the partition while writes continue',
    );
  } else replyFail(to, messageId, 'KV_NOT_FOUND', 'the partition was emptied');
}

/**
 * Returns 1 if the given revision is ahead of the replica's applied revision, 0 if they are equal, and −1 if it is
 * older.
 */
function compareToApplied(state: PartitionState, epoch: number, operation: number): number {
  const difference = epoch - state.appliedEpoch || operation - state.appliedOperation;
  return Math.sign(difference);
}

/**
 * Returns the value in `slot` as bytes that will not change. Small values are copied; large values are immutable and
 * are returned directly.
 */
function bytesOfValue({ keys }: PartitionState, slot: number): Uint8Array {
  const large = keys.largeValue(slot);
  if (large !== null) return large;
  const copy = new Uint8Array(keys.valueLength(slot));
  keys.copyValue(slot, copy, 0);
  return copy;
}

function writePosition(state: PartitionState, to: Connection, messageId: number, what: number): void {
  writeDigest(to, messageId, what, state.appliedEpoch, state.appliedOperation, 0, NO_DIGEST);
}

function writeDigest(
  to: Connection,
  messageId: number,
  state: number,
  epoch: number,
  operation: number,
  count: number,
  digest: Uint8Array,
): void {
  if (to.closed) return;
  const { frames } = to;
  frames.begin(HSHD, messageId);
  frames.u8(state);
  frames.u32(epoch);
  frames.u32(operation);
  frames.u48(count);
  frames.bytes(digest, 0, digest.length);
  frames.end();
}

/**
 * Calls `send` once the partition's current state is in the durable store (S11). Hashing a large value takes many
 * event-loop turns, so this also rejects the request if the node is no longer the primary.
 */
function sendWhenSettled(
  { id, ended, replica: { gate } }: PartitionPrimary,
  to: Connection,
  messageId: number,
  send: () => void,
): void {
  if (ended) replyFail(to, messageId, 'KV_NO_QUORUM', `partition ${id} has a new primary; retry the request`);
  else if (!gate?.isUnsettled) send();
  else if (!gate.rejectIfStalled(to, messageId)) gate.deferRead(to, messageId, send);
}
