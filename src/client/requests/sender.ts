/**
 * Performs one attempt of a request: finds the primary, attaches the session to the partition, uploads a large value if
 * needed, and encodes the frame. A request that cannot be sent yet is parked in `Waiting`. Requests from the same
 * event-loop turn are flushed in one socket write per node.
 */

import { assert } from '../../base/assert.ts';
import { readI32, readU32, writeU32 } from '../../base/bytes.ts';
import { hashSlot } from '../../base/hash-slot.ts';
import type { Clock } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import { WAVE_BYTES_MAX, WAVE_VERSION } from '../../protocol/limits.ts';
import * as op from '../../protocol/opcode.ts';
import { roundTripFlags, TurnFlag } from '../../protocol/turn-codec.ts';
import { PENDING_EPOCH, WRITE_KEY, WriteFlag } from '../../protocol/write.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Router } from '../connection/router.ts';
import { type Fence, fenceByChanceWarning, fencePartitionError, locksOf } from '../input/fence.ts';
import type { CallOrder } from '../order/call-order.ts';
import { hasLogEntry, precedesSentWrite } from '../order/pipelining.ts';
import { Attacher, leaseAboveLimit } from './attacher.ts';
import type { Availability } from './availability.ts';
import type { RequestParts } from './dispatcher.ts';
import type { Endings } from './endings.ts';
import { uploadValue } from './large-values.ts';
import type { Operation, ValueSource, WaveOrder } from './operation.ts';
import { RequestEncoder } from './request-encoder.ts';
import type { Retries } from './retries.ts';
import { type Attachment, type FirstWrite, NO_SEQUENCE, type Session } from './session.ts';
import type { Waiting } from './waiting.ts';
import { Wave, type WaveCalls } from './wave.ts';

/**
 * The maximum number of session renewals that a write waits for before it is sent anyway. Without a limit, a process
 * that pauses during every round trip would never send the write.
 */
const VERIFICATIONS_MAX = 3;
/** The share of the lease that must be left after attaching for the client to accept the grant of a pipelined lock. */
const LEASE_SHARE_MIN = 0.75;

export class Sender {
  readonly #parts: RequestParts;
  readonly #router: Router;
  readonly #session: Session;
  readonly #waiting: Waiting;
  readonly #endings: Endings;
  readonly #retries: Retries;
  readonly #availability: Availability;
  readonly #order: CallOrder;
  readonly #clock: Clock;
  readonly #encoder: RequestEncoder;
  readonly #attacher: Attacher;
  #hasWarnedOfFence = false;
  /** While a wave is being opened, the new requests of its current call. */
  #submitted: Operation[] | null = null;
  /**
   * For each partition, the writes that are held back because too many writes are unacknowledged. They are in FIFO
   * order, and `at` is the index of the next write to send.
   */
  readonly #held: Map<number, { readonly operations: Operation[]; at: number }> = new Map();

  constructor(parts: RequestParts, retries: Retries) {
    const { clock, router, session, waiting, endings, availability, order } = parts;
    this.#parts = parts;
    this.#router = router;
    this.#session = session;
    this.#waiting = waiting;
    this.#endings = endings;
    this.#retries = retries;
    this.#availability = availability;
    this.#order = order;
    this.#clock = clock;
    this.#encoder = new RequestEncoder();
    this.#attacher = new Attacher(session, parts.options.name, clock);
    session.hasRoom = this.#sendHeldWrites.bind(this);
    session.onVerified = waiting.wakeAt.bind(waiting);
    session.pauses.onLongPause(() => this.#reconsiderUnsentWrites());
  }

  /**
   * Resubmits writes that were encoded before a long process pause but not yet sent, so that they too wait until the
   * session has been verified.
   */
  #reconsiderUnsentWrites(): void {
    const writes = this.#router.links.flatMap((link) => (link.up ? withdrawUnsentWrites(link) : []));
    for (const write of writes) this.attempt(write);
  }

  /**
   * Reads the clock once for an attempt. Detecting a process pause can start other attempts, so call this before using
   * the shared encoder.
   */
  #startAttempt(operation: Operation, isNew = false): void {
    const { pauses } = this.#session;
    const nowMs = isNew && operation.sentAtMs > 0 ? operation.sentAtMs : this.#clock.monotonicMs();
    this.#encoder.nowMs = pauses.observe(this.#clock, nowMs);
    pauses.extendDeadlines(operation);
  }

  /** Sends or parks a request. A request that `isNew` first takes its position in the order of calls. */
  attempt(operation: Operation, isNew = false): void {
    if (operation.done) return;
    if (isNew && this.#submitted !== null) return void this.#submitted.push(operation);
    this.#startAttempt(operation, isNew);
    if (operation.retry !== null) operation.cancelRetry();
    if (operation.wave !== null && this.#attemptInWave(operation, operation.wave)) return;
    if (operation.source?.isUsed) return this.#retries.cannotRepeat(operation);
    const isRoutable = this.#router.known;
    const isKeyed = isRoutable && (operation.body === null || operation.key !== '');
    if (isKeyed && !this.#assignPartition(operation)) return;
    if (isNew) this.#order.enter(operation, isKeyed ? this.#encoder.key : null, this.#waiting);
    if (operation.failsFast && this.#availability.isBlocked(operation)) return this.#parts.failSoon(operation);
    if (!isRoutable) return this.#waiting.add(operation);
    const link = operation.link ?? this.#linkFor(operation);
    if (link === null && operation.partition >= this.#router.partitions) {
      const text = `the cluster was bootstrapped again and no longer has partition ${operation.partition}; start the operation again`;
      return this.#endings.reject(operation, new KeyvalError('KV_RESTARTED', text));
    }
    const isInOrder = this.#order.admits(operation, link, this.#session, this.#waiting);
    if (link === null || !isInOrder) return this.#waiting.add(operation);
    if (operation.opcode === op.GETK && link.up && operation.body === null) this.#sendGet(operation, link);
    else this.#send(operation, link);
  }

  startWave<T>(options: WaveCalls<T>): number {
    const wave = new Wave(this.#parts, options);
    const results: Promise<T | null>[] = [];
    const steps: Operation[] = [];
    this.#submitted = steps;
    try {
      for (const call of options.calls) {
        const { length } = steps;
        const result = call();
        if (result === undefined) break;
        assert(steps.length <= length + 1, 'a call in a wave may submit only one request');
        wave.add(steps[length] ?? null);
        results.push(result);
      }
    } finally {
      this.#submitted = null;
    }
    // Otherwise, each partition's first step would end a frame, and then wait for a round trip.
    for (const step of steps) if (hasLogEntry(step)) this.#attachAhead(step);
    void wave.run(results, options);
    return results.length;
  }

  #attachAhead(step: Operation): void {
    const link = this.#router.known && this.#assignPartition(step) ? this.#primaryOf(step) : null;
    if (!link?.up || this.#session.at(step.partition).attached) return;
    this.#startAttempt(step);
    this.#attachFirst(step, link);
  }

  /** Parks, fails or sends a step with those after it. Returns false if it must be sent as an ordinary request. */
  #attemptInWave(step: Operation, wave: WaveOrder): boolean {
    const steps = wave.take(step);
    if (steps.length === 0) return true;
    const link = steps.length > 1 ? this.#linkIfReady(step) : null;
    if (link === null || this.#linkIfReady(steps[1] as Operation) !== link) {
      // Nothing can follow a read that is sent alone.
      if (step.sequence === NO_SEQUENCE) step.isLogged = false;
      return step.done;
    }
    const { frames } = link;
    const at = frames.length;
    frames.write(op.WAVE, 0);
    for (const one of steps) {
      if (this.#linkIfReady(one) !== link) break;
      const bytes = frames.length - at + WRITE_KEY + this.#encoder.key.length + (one.payload?.length ?? 0);
      if (bytes > WAVE_BYTES_MAX && one !== step) break;
      this.#waiting.delete(one);
      one.cancelRetry();
      wave.onTakenAlong(one);
      if (one.opcode === op.GETK) this.#sendGet(one, link);
      else this.#send(one, link);
    }
    writeU32(frames.buffer, at, frames.length - at - LENGTH_BYTES);
    return true;
  }

  /** Returns the link of a step that can be encoded immediately, and otherwise null. It also encodes the step's key. */
  #linkIfReady(step: Operation): NodeLink | null {
    const link = this.#router.known && this.#assignPartition(step) ? this.#primaryOf(step) : null;
    if (!link?.up || link.version < WAVE_VERSION) return null;
    if (!hasLogEntry(step)) return link;
    const attachment = this.#session.at(step.partition);
    const hasSequence =
      step.sequence === NO_SEQUENCE
        ? attachment.attached && !attachment.isFull
        : attachment.is(step.attachEpoch, step.attachOperation);
    return hasSequence && this.#encoder.nowMs < attachment.trustedUntilMs ? link : null;
  }

  #send(operation: Operation, link: NodeLink): void {
    if (!link.up) return this.#waitFor(operation, link);
    if (link.version < (operation.row.minVersion ?? 0)) return this.#retries.failed(operation, tooOld(operation, link));
    if (operation.body !== null) return this.#sendBody(operation, link);
    if (operation.opcode === op.MGET) return this.#sendMultiGet(operation, link);
    this.#sendWrite(operation, link);
  }

  #linkFor(operation: Operation): NodeLink | null {
    if (operation.cached !== null) return this.#holderOrPrimary(operation, operation.cached.member);
    return operation.isStale ? this.#anyReplica(operation) : this.#primaryOf(operation);
  }

  /**
   * Chooses the node for a `cached` read. The first attempt goes to the member that holds a copy of the hot key, if it
   * is connected, and retries go to the primary (P5).
   */
  #holderOrPrimary(operation: Operation, member: number): NodeLink | null {
    const primary = this.#primaryOf(operation);
    const holder = operation.attempts === 0 && member >= 0 ? this.#router.linkAt(member) : null;
    operation.chosenReplica = holder?.up && holder !== primary ? holder : null;
    return operation.chosenReplica ?? primary;
  }

  #primaryOf({ partition }: Operation): NodeLink | null {
    return this.#router.linkOf(partition);
  }

  /**
   * Chooses the node for a `stale` read: a random connected node other than the one tried last (R13). Once a node has
   * turned out not to host the partition, the primary is preferred.
   */
  #anyReplica(operation: Operation): NodeLink | null {
    const primary = this.#primaryOf(operation);
    const { chosenReplica, hasMissedReplica } = operation;
    if (hasMissedReplica && primary?.up && primary !== chosenReplica) return primary;
    return this.#router.pickConnected(this.#parts.random, chosenReplica, this.#encoder.nowMs) ?? primary;
  }

  /**
   * Computes the partition of the request's key. Rejects the request and returns false if the key or fence is invalid,
   * or if the session's lease exceeds the cluster's limit.
   */
  #assignPartition(operation: Operation): boolean {
    try {
      // Reads do not need a session, but they fail too, so that a client with too long a lease finds out on its first
      // call.
      const { leaseMs, leaseLimitMs, isLeaseFlexible } = this.#session;
      if (leaseMs > leaseLimitMs && !isLeaseFlexible) throw leaseAboveLimit(leaseMs, leaseLimitMs);
      this.#encoder.key.set(operation.key);
      operation.partition = this.#router.partitionOf(this.#encoder.key);
      if (operation.fence !== null) for (const lock of locksOf(operation.fence)) this.#validateFence(lock, operation);
      return true;
    } catch (error) {
      this.#endings.reject(operation, error as KeyvalError);
      return false;
    }
  }

  /**
   * Checks that the lock of a fenced write is in the same partition as the key, and warns once if that is a
   * coincidence.
   * @throws KeyvalError KV_FENCE_PARTITION if it is not, or KV_BAD_KEY or KV_USAGE if the lock key is invalid.
   */
  #validateFence(fence: Fence, { key, partition }: Operation): void {
    const { key: written, lockKey } = this.#encoder;
    lockKey.set(fence.key);
    if (this.#router.partitionOf(lockKey) !== partition) throw fencePartitionError(key, fence);
    if (fence.key === key || this.#hasWarnedOfFence || this.#router.partitions === 1) return;
    if (hashSlot(lockKey.bytes, 0, lockKey.length) === hashSlot(written.bytes, 0, written.length)) return;
    this.#hasWarnedOfFence = true;
    const warning = fenceByChanceWarning(key, fence);
    // A listener may send requests, so it must not run while one is being encoded.
    this.#parts.timers.soon(() => this.#parts.events.warning?.(warning));
  }

  #waitFor(operation: Operation, link: NodeLink): void {
    if (link.state === 'closed') {
      const text = `${link.endpoint} is no longer a member of the cluster`;
      return this.#endings.reject(operation, new KeyvalError('KV_UNREACHABLE', text));
    }
    link.open();
    this.#waiting.add(operation);
  }

  #recordAttempt(operation: Operation, link: NodeLink): void {
    operation.attempts += 1;
    link.pending.add(operation);
    if (operation.keyUse !== null) this.#order.onSent(operation);
  }

  #sendGet(operation: Operation, link: NodeLink): void {
    if (operation.isLogged) return this.#sendLoggedRead(operation, link);
    if (operation.isStale) {
      operation.chosenReplica = link;
      operation.sentAtMs = this.#encoder.nowMs;
    }
    if (operation.cached !== null) operation.sentAtMs = operation.cached.askedMs;
    this.#recordAttempt(operation, link);
    this.#encoder.get(link.frames, operation);
  }

  #sendLoggedRead(read: Operation, link: NodeLink): void {
    const attachment = this.#session.at(read.partition);
    const isCurrent =
      read.sequence === NO_SEQUENCE ? attachment.attached : attachment.is(read.attachEpoch, read.attachOperation);
    if (!isCurrent && read.attempts > 0 && (read.wave !== null || precedesSentWrite(read))) {
      const text =
        'the session was lost before the reply arrived, and a repeated read could see later writes; read again';
      return this.#endings.reject(read, new KeyvalError('KV_UNREACHABLE', text, { cause: read.lastError }));
    }
    if (!isCurrent) {
      Object.assign(read, { isLogged: false, attempts: 0, sequence: NO_SEQUENCE });
      return this.attempt(read);
    }
    if (read.sequence === NO_SEQUENCE) read.copyInput();
    if (!assignSequence(read, attachment)) return this.#holdBack(read);
    this.#recordAttempt(read, link);
    this.#encoder.loggedRead(link.frames, read, attachment.lowestUnacknowledged, this.#order.predecessorsOf(read));
  }

  #sendMultiGet(operation: Operation, link: NodeLink): void {
    if (operation.isLogged) return this.#sendLoggedRead(operation, link);
    this.#recordAttempt(operation, link);
    operation.sentAtMs = this.#encoder.nowMs;
    if ((operation.flags & TurnFlag.named) !== 0) operation.flags |= roundTripFlags(link.roundTripMs);
    this.#encoder.multiGet(link.frames, operation);
  }

  #sendBody(operation: Operation, link: NodeLink): void {
    this.#recordAttempt(operation, link);
    operation.sentAtMs = this.#encoder.nowMs;
    this.#encoder.body(link.frames, operation);
  }

  #sendWrite(operation: Operation, link: NodeLink): void {
    const attachment = this.#session.at(operation.partition);
    const { payload, sequence, attachEpoch, attachOperation } = operation;
    if (attachEpoch === PENDING_EPOCH && attachment.first !== null) return this.#attachFirst(operation, link);
    if (operation.opcode === op.CNCL || operation.opcode === op.WANT) {
      // The session's locks and waits ended with its attachment.
      if (!attachment.is(attachEpoch, attachOperation)) return this.#endings.resolve(operation, undefined);
      return this.#writeFrame(operation, link, attachment.windowForWait(readI32(payload as Uint8Array, 0)), payload);
    }
    if (sequence !== NO_SEQUENCE && !attachment.is(attachEpoch, attachOperation) && !this.#retries.startOver(operation))
      return;
    const { leaseMs } = this.#session;
    if (operation.minLeaseMs > leaseMs)
      return this.#endings.reject(operation, leaseAboveLimit(operation.minLeaseMs, leaseMs));
    if (!attachment.attached) return this.#attachFirst(operation, link);
    if (this.#encoder.nowMs >= attachment.trustedUntilMs && this.#holdUntilVerified(operation, attachment)) return;
    if (!assignSequence(operation, attachment)) return this.#holdBack(operation);
    if (operation.isLarge) return this.#sendLarge(operation, link, operation.source ?? (payload as Uint8Array));
    const lowest = operation.queued ? attachment.windowForWait(sequence) : attachment.lowestUnacknowledged;
    this.#writeFrame(operation, link, lowest, payload);
  }

  /**
   * Holds a write back until a renewal confirms that the session is still attached to the partition. After a long
   * process pause or a full lease without renewal, the attachment may have expired and the connection may be dead. A
   * write lost on that connection could not be retried safely under a new attachment (R22).
   *
   * Returns false if the write should be sent now, for example because its outcome is already unknown and waiting
   * cannot help.
   */
  #holdUntilVerified(operation: Operation, attachment: Attachment): boolean {
    if (operation.unknown) return false;
    // If the lock is already lost, the outcome of its release does not matter. The release only has to stay behind
    // earlier writes.
    if (operation.opcode === op.ULKK && (operation.flags & WriteFlag.givenBack) !== 0 && !attachment.isVerifying)
      return false;
    if (operation.heldAtConfirmation < 0) operation.heldAtConfirmation = attachment.confirmations;
    if (attachment.confirmations - operation.heldAtConfirmation >= VERIFICATIONS_MAX) return false;
    this.#waiting.add(operation);
    if (attachment.isVerifying) return true;
    attachment.isVerifying = true;
    this.#session.verify(operation.partition);
    return true;
  }

  /**
   * Queues a write until earlier writes have been acknowledged. A node retains the outcomes of only a limited number of
   * writes per session and partition (R22).
   */
  #holdBack(operation: Operation): void {
    const { partition } = operation;
    this.#waiting.add(operation);
    const held = this.#held.get(partition);
    if (held === undefined) this.#held.set(partition, { operations: [operation], at: 0 });
    else held.operations.push(operation);
    this.#session.at(partition).hasHeldWrites = true;
  }

  #sendHeldWrites(partition: number): void {
    const attachment = this.#session.at(partition);
    const held = this.#held.get(partition);
    attachment.hasHeldWrites = false;
    while (held !== undefined && held.at < held.operations.length && !attachment.isFull) {
      const operation = held.operations[held.at] as Operation;
      held.at += 1;
      if (this.#waiting.delete(operation)) this.attempt(operation);
    }
    if (held === undefined || held.at === held.operations.length) this.#held.delete(partition);
    else attachment.hasHeldWrites = true;
  }

  #writeFrame(operation: Operation, link: NodeLink, lowestUnacknowledged: number, payload: Uint8Array | null): void {
    this.#recordAttempt(operation, link);
    this.#session.hasWritten = true;
    if (allowsFastRejection(operation)) operation.flags |= WriteFlag.onlyAttempt;
    else operation.flags &= ~WriteFlag.onlyAttempt;
    this.#encoder.write(link.frames, operation, lowestUnacknowledged, this.#order.predecessorsOf(operation), payload);
  }

  /** Uploads a large value in chunks, and then sends a small write request that refers to the upload. */
  #sendLarge(operation: Operation, link: NodeLink, value: Uint8Array | ValueSource): void {
    operation.link = link;
    this.#waiting.add(operation);
    this.#endings.active += 1;
    uploadValue(link, operation, value, {
      givenUp: () => operation.done,
      uploaded: (reference) => this.#sendUploadedWrite(operation, link, reference),
      failed: (error) => {
        operation.link = null;
        this.#retries.failed(operation, error);
      },
    });
  }

  /**
   * Sends the write that refers to a completed upload. Returns false if the upload cannot be used because the write has
   * ended, or the connection or the session's attachment was lost.
   */
  #sendUploadedWrite(operation: Operation, link: NodeLink, reference: Uint8Array): boolean {
    this.#startAttempt(operation);
    operation.link = null;
    this.#waiting.delete(operation);
    const attachment = this.#session.at(operation.partition);
    const current = attachment.is(operation.attachEpoch, operation.attachOperation);
    if (operation.done || !link.up || !current) {
      this.attempt(operation);
      return false;
    }
    this.#encoder.key.set(operation.key);
    operation.flags |= WriteFlag.uploaded;
    this.#writeFrame(operation, link, attachment.lowestUnacknowledged, reference);
    return true;
  }

  /** Ignores the reply to a first write that is in flight, and parks the write for a retry. */
  #recall(write: Operation, link: NodeLink): void {
    if (link.pending.get(write.messageId) !== write) return;
    link.pending.remove(write);
    write.unknown = true;
    this.#waiting.add(write);
  }

  /** Gives the first write, and any cancellation of it, the attachment that has just been confirmed (R31). */
  #bindFirstWrite(attachment: Attachment, { write, ticket }: FirstWrite): void {
    attachment.first = null;
    if (ticket === null) return;
    const sequence = attachment.takeSequence();
    for (const request of [write, ...this.#waiting.at(write.partition)]) {
      if (request.attachEpoch !== PENDING_EPOCH) continue;
      request.attachEpoch = attachment.epoch;
      request.attachOperation = attachment.operation;
    }
    if (write.done || write.sequence !== sequence) attachment.acknowledge(sequence);
  }

  /**
   * Attaches the session to the partition (R22). The write follows immediately if it may (R31), and otherwise waits.
   */
  #attachFirst(operation: Operation, link: NodeLink): void {
    const { partition } = operation;
    const attachment = this.#session.at(partition);
    const isPipelined = this.#attacher.tryPipeline(operation, link, this.#encoder.nowMs);
    if (!isPipelined) this.#waiting.add(operation);
    const request = this.#attacher.begin(partition, link, {
      attached: () => {
        const { first, attached } = attachment;
        if (first !== null && attached) this.#bindFirstWrite(attachment, first);
        // After a slow attach, the grant must follow a renewal, or too little of its lease would be left (L4).
        const leftMs = attachment.leaseUntilMs - link.lastReceivedAtMs;
        const isLate = attached && leftMs < LEASE_SHARE_MIN * this.#session.leaseMs;
        if (isPipelined && isLate && operation.opcode === op.LCKK) this.#recall(operation, link);
        this.#parts.events.attached(partition);
        if (first !== null) this.#waiting.wake([first.write]); // It was called before the others.
        this.#waiting.wakeAt(partition);
      },
      leaseLowered: () => {
        this.#parts.events.leaseLowered?.();
        this.#waiting.wakeAt(partition);
      },
      leave: (leaving) => {
        this.#endings.active += 1;
        this.attempt(leaving);
      },
      failed: (error) => {
        if (isPipelined && error.code === 'KV_DEADLINE') this.#recall(operation, link);
        // The attach request timed out. The waiting writes may have later deadlines, so let them try to attach again.
        if (error.code === 'KV_DEADLINE') return this.#waiting.wakeAt(partition);
        for (const waiting of this.#waiting.at(partition)) {
          if (waiting.row.mutates) this.#retries.failed(waiting, error);
          else if (waiting.attachEpoch === PENDING_EPOCH) this.#waiting.retryLater(waiting);
        }
      },
    });
    if (request === null) return;
    this.#endings.active += 1;
    this.#sendBody(request, link);
    if (isPipelined) this.#writeFrame(operation, link, operation.sequence, operation.payload);
  }
}

/** Gives a request a sequence number unless it has one. Returns false if none is available. */
function assignSequence(operation: Operation, attachment: Attachment): boolean {
  if (operation.sequence !== NO_SEQUENCE) return true;
  if (attachment.isFull) return false;
  operation.sequence = attachment.takeSequence();
  operation.attachEpoch = attachment.epoch;
  operation.attachOperation = attachment.operation;
  return true;
}

/**
 * Returns true for a conditional write or a non-waiting lock request that the primary may reject without a log entry.
 * After an attempt that got no reply, only a logged rejection is final, because that attempt may still arrive (R24). A
 * write that is pipelined with others needs a log entry too, so that its successor can be appended (R29, R32).
 */
function allowsFastRejection({ opcode, flags, span, unknown, keyUse, wave }: Operation): boolean {
  const isConditional = opcode === op.LCKK ? span === 0 : (flags & WriteFlag.ifRevision) !== 0;
  if (!isConditional || unknown || wave !== null) return false;
  return keyUse === null || (keyUse.previous === null && keyUse.next === null);
}

function tooOld({ row }: Operation, { endpoint, version }: NodeLink): KeyvalError {
  const text = `${row.feature} requires protocol version ${row.minVersion}, but ${endpoint} has version ${version}; upgrade every node first (see 'keyval cluster status')`;
  return new KeyvalError('KV_VERSION', text);
}

// Withdraws writes that are still in a connection's send buffer. No node can have received them, so they are safe to
// send again.

const LENGTH_BYTES = 4;
const MESSAGE_ID_OFFSET = 8;

/**
 * Removes the unsent writes from the send buffer and the pending requests of `link`, and returns them in their original
 * order.
 */
function withdrawUnsentWrites(link: NodeLink): Operation[] {
  const { frames, pending } = link;
  const { buffer, length } = frames;
  const withdrawn: Operation[] = [];
  let retained = 0;
  for (let start = 0, end = 0; start < length; start = end) {
    end = start + LENGTH_BYTES + readU32(buffer, start);
    const operation = pending.get(readU32(buffer, start + MESSAGE_ID_OFFSET));
    if (operation !== null && isWithdrawable(operation)) {
      pending.remove(operation);
      operation.attempts -= 1;
      withdrawn.push(operation);
    } else {
      buffer.copyWithin(retained, start, end);
      retained += end - start;
    }
  }
  frames.length = retained;
  return withdrawn;
}

/**
 * Returns true for a write or logged read that can be resent on any connection. A write that refers to an uploaded
 * value cannot, because the upload is tied to its connection.
 */
function isWithdrawable({ row, body, flags, isLogged }: Operation): boolean {
  return isLogged || (body === null && row.mutates && (flags & WriteFlag.uploaded) === 0);
}
