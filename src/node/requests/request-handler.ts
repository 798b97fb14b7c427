/**
 * Dispatches client requests, including those that a peer forwards. It validates each request, finds its partition, and
 * then serves, forwards or redirects it. Requests are read in place, without allocating.
 */

import { readU16, readU32 } from '../../base/bytes.ts';
import { hashSlot, partitionShift } from '../../base/hash-slot.ts';
import { NO_MEMBER } from '../../cluster/cluster-map.ts';
import { codes, KeyvalError } from '../../errors.ts';
import * as codec from '../../protocol/client-codec.ts';
import { leaseRejectionText } from '../../protocol/error-texts.ts';
import { encodeTable } from '../../protocol/hello-codec.ts';
import {
  BATCH_FRAMES_MAX,
  FRAME_HEADER_BYTES,
  FRAME_LENGTH_MIN,
  LEASE_MS_MAX,
  LEASE_MS_MIN,
} from '../../protocol/limits.ts';
import * as op from '../../protocol/opcode.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOf, WriteKind } from '../../protocol/operations.ts';
import { isPoll } from '../../protocol/poll-codec.ts';
import { checkRange } from '../../protocol/range-codec.ts';
import { isSpanningRead, operationsEndOf } from '../../protocol/turn-codec.ts';
import { hasFlag, keyEndOf, uploadIn, WRITE_FLAGS, WRITE_KEY, WriteFlag } from '../../protocol/write.ts';
import { handleClusterFrame } from '../admin/cluster-requests.ts';
import { OperatorLockRequests } from '../admin/operator-lock-requests.ts';
import { BulkRequests } from '../bulk/bulk-requests.ts';
import { poolWork } from '../bulk/bulk-work.ts';
import { ExportRequests } from '../bulk/export-requests.ts';
import type { ClientUploads } from '../connection/client-uploads.ts';
import type { Connection, FrameHandler } from '../connection/connection.ts';
import {
  emptyKey,
  malformed,
  noPrimaryText,
  rejectIfLate,
  rejectIfTooManySteps,
  unknownOpcode,
} from '../connection/rejections.ts';
import { type ReplyTarget, replyFail, replyMoved } from '../connection/reply.ts';
import { attachmentIn, rejectIfForeignAttachment } from '../connection/session-ownership.ts';
import type { NodeContext } from '../context.ts';
import type { Node } from '../node.ts';
import { multiGetOperationsAt } from '../partition/multi-get.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { Until } from '../partition/primary-host.ts';
import type { Turns } from '../turns/turns.ts';
import { acceptsTicket, bindFirstWrite } from './first-writes.ts';
import { handleVine } from './gossip-service.ts';
import { keepAlive, leave, rejectIfSessionDenied, withUser } from './session-requests.ts';
import { replySpanningRead } from './spanning-read.ts';
import { WaveRequests } from './waves.ts';
import { checkWrite, rejectIfKeysElsewhere } from './write-check.ts';

/**
 * The extra cost of a write and of a status request, in the work units that fair-share.ts uses to schedule connections.
 */
const WRITE_UNITS = 3;
const STATUS_UNITS = 128;

const utf8 = new TextEncoder();

export class RequestHandler implements FrameHandler {
  readonly #host: Node;
  readonly #context: NodeContext;
  #shift: number;
  readonly #uploads: ClientUploads;
  readonly #turns: Turns;
  readonly #exports: ExportRequests;
  readonly #bulk: BulkRequests;
  readonly #operatorLocks: OperatorLockRequests;
  readonly #waves: WaveRequests;

  constructor(host: Node) {
    const { context } = host;
    this.#host = host;
    this.#context = context;
    this.#shift = partitionShift(context.partitionCount);
    this.#uploads = host.uploads;
    this.#turns = host.dataPlane.turns;
    this.#exports = new ExportRequests(context, poolWork(context.ports.workers, context.ports.timers));
    this.#bulk = new BulkRequests(context, host.dataPlane.evictor);
    this.#operatorLocks = new OperatorLockRequests(context);
    this.#waves = new WaveRequests(host, ({ row, from, messageId, bytes, start, end }) =>
      this.#dispatch(row, from, messageId, bytes, start, end),
    );
  }

  /** Sets the cluster's number of partitions. */
  resize(partitions: number): void {
    this.#shift = partitionShift(partitions);
  }

  frame(connection: Connection): void {
    const { opcode, messageId, buffer, bodyStart, bodyEnd } = connection.decoder;
    const row = operationOf(opcode);
    if (connection.peer < 0) this.#host.requestStats.began(connection, row, messageId);
    if (row === null) unknownOpcode(connection, messageId, opcode);
    else this.#dispatch(row, connection, messageId, buffer, bodyStart, bodyEnd);
  }

  request(from: Connection, opcode: number, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    const row = operationOf(opcode);
    if (row === null) unknownOpcode(from, messageId, opcode);
    else this.#dispatch(row, from, messageId, bytes, start, end);
  }

  #dispatch(
    row: OperationRow,
    from: Connection,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): void {
    if (row.payload !== null) this.#write(row, from, messageId, bytes, start, end);
    else if (row.opcode === op.GETK) this.#get(from, messageId, bytes, start, end);
    else this.#dispatchOther(row, from, messageId, bytes, start, end);
  }

  #dispatchOther(
    row: OperationRow,
    from: Connection,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): void {
    const { opcode } = row;
    switch (opcode) {
      case op.ATCH:
        return this.#attach(from, messageId, bytes, start, end);
      case op.KEEP:
        return keepAlive(this.#context, this.#host.dataPlane.renewals, from, messageId, bytes, start, end);
      case op.CLOS:
        return leave(this.#context.primaries, from, messageId, bytes, start, end);
      case op.RNGE:
        return this.#range(from, messageId, bytes, start, end);
      case op.MGET:
        return this.#multiGet(row, from, messageId, bytes, start, end);
      case op.POLL:
        return this.#poll(from, messageId, bytes, start, end);
      case op.UNPL:
        return this.#host.dataPlane.polls.cancel(from, messageId);
      case op.XPRT:
        return this.#exports.export(from, messageId, bytes, start, end);
      case op.HASH:
        return this.#exports.hash(from, messageId, bytes, start, end);
      case op.LOAD:
        return this.#bulk.load(from, messageId, bytes, start, end);
      case op.DROP:
        return this.#uploads.drop(from, messageId);
      case op.STGE:
        return this.#upload(from, messageId, bytes, start, end);
      case op.BTCH:
        return enterBatch(from, messageId, bytes, start, end);
      case op.WAVE:
        return this.#waves.handle(from, messageId, bytes, start, end);
      case op.PING:
        return from.frames.write(op.PONG, messageId, bytes, start, end);
      case op.STAT:
        return this.#status(from, messageId, bytes, start, end);
      case op.CLUS:
        return handleClusterFrame(this.#host, from, messageId, bytes, start, end, this.#operatorLocks);
      case op.VINE:
        return handleVine(this.#host, from, messageId, bytes.subarray(start, end));
      case op.TABL:
        from.frames.begin(op.TABL, messageId);
        encodeTable(from.frames, this.#context.table);
        return from.frames.end();
      default:
        return unknownOpcode(from, messageId, opcode);
    }
  }

  #rejectIfLate(from: ReplyTarget, messageId: number, bytes: Uint8Array, start: number): boolean {
    return rejectIfLate(this.#context.stopping, from, messageId, bytes, start);
  }

  #get(from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    if (end - start < codec.READ_KEY) return void malformed(from, messageId, 'GETK');
    const keyLength = readU16(bytes, start + codec.READ_KEY_LENGTH);
    const keyStart = start + codec.READ_KEY;
    if (keyLength === 0) return void emptyKey(from, messageId);
    if (keyStart + keyLength !== end) return void malformed(from, messageId, 'GETK');
    if (this.#rejectIfLate(from, messageId, bytes, start)) return;
    const partition = hashSlot(bytes, keyStart, end) >>> this.#shift;
    const flags = bytes[start + codec.READ_FLAGS] as number;
    const isStale = (flags & codec.ReadsFlag.mask) === codec.ReadsFlag.stale;
    if (isStale && this.#host.dataPlane.staleReads.get(partition, from, messageId, bytes, start)) return;
    const { hotKeys } = this.#host.dataPlane;
    const isCached = codec.isCachedRead(flags) && from.peer < 0;
    if (isCached && hotKeys.get(partition, from, messageId, bytes, start, end)) return;
    const primary = this.#context.primaries[partition] ?? null;
    if (primary === null) return this.#forwardOrRedirect(partition, op.GETK, from, messageId, bytes, start, end);
    if (!isCached) hotKeys.counts.read(bytes, keyStart, end, false);
    if (!primary.serving && primary.starting)
      return this.#parkUntilServing(partition, op.GETK, from, messageId, bytes, start, end);
    primary.reads.get(from, messageId, bytes, start, op.GETK);
  }

  /** Handles every request that has the common write layout. */
  #write(row: OperationRow, from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    const { opcode, entryKind } = row;
    const keyEnd = checkWrite(this.#context, row, from, messageId, bytes, start, end);
    if (end - start > WRITE_FLAGS && hasFlag(bytes, start, WriteFlag.uploaded))
      return this.#writeUploaded(row, from, messageId, bytes, start, keyEnd, end);
    if (keyEnd < 0) return;
    from.units += WRITE_UNITS;
    const slot = hashSlot(bytes, start + WRITE_KEY, keyEnd);
    const partition = slot >>> this.#shift;
    if (
      (row.keys !== null || hasFlag(bytes, start, WriteFlag.fenced)) &&
      rejectIfKeysElsewhere(this.#context, row, from, messageId, this.#shift, slot, bytes, start, keyEnd, end)
    )
      return;
    const primary = this.#context.primaries[partition] ?? null;
    if (primary === null) return this.#forwardOrRedirect(partition, opcode, from, messageId, bytes, start, end);
    if (from.pendingAttachment !== null && this.#writeFirst(primary, row, from, messageId, bytes, start, end)) return;
    if (primary.starting) return this.#parkUntilServing(partition, opcode, from, messageId, bytes, start, end);
    if (this.#turns.isActive && this.#turns.delayWrite(partition, row, from, messageId, bytes, start, end)) return;
    if (entryKind === WriteKind.acquire && !this.#host.dataPlane.leaseBounds.admitsLock(primary, bytes, start, end))
      return this.#waitForBound(partition, opcode, from, messageId, bytes.slice(start, end));
    if (entryKind === WriteKind.read) this.#host.dataPlane.hotKeys.counts.read(bytes, start + WRITE_KEY, keyEnd, false);
    if (entryKind !== null) primary.write(entryKind, from, messageId, bytes, start, end);
    else if (opcode === op.CNCL) primary.locks.cancel(from, messageId, bytes, start, end);
    else if (opcode === op.WANT) primary.locks.watch(from, messageId, bytes, start, end);
    else unknownOpcode(from, messageId, opcode);
  }

  /** Appends or defers a write and returns true if its attach entry has not been applied yet (R31). */
  #writeFirst(
    primary: PartitionPrimary,
    row: OperationRow,
    from: Connection,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    const pending = bindFirstWrite(from, primary.id, bytes, start);
    if (pending?.epoch !== primary.epoch || pending.position < primary.applied) return false;
    const { leaseBounds, parked } = this.#host.dataPlane;
    const isWithinBound = row.opcode !== op.LCKK || leaseBounds.admitsLock(primary, bytes, start, end, true);
    if (!isWithinBound || this.#turns.isActive || !primary.writeFirst(row, from, messageId, bytes, start, end))
      parked.park(primary.id, pending.position, from, messageId, row.opcode, bytes.slice(start, end));
    return true;
  }

  /**
   * Handles a write whose value was uploaded earlier on the same connection. A negative `keyEnd` means that the request
   * has already been rejected.
   */
  #writeUploaded(
    row: OperationRow,
    from: Connection,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    keyEnd: number,
    end: number,
  ): void {
    // The upload is consumed even if the write is rejected.
    const value = keyEndOf(bytes, start) + 8 > end ? null : this.#uploads.take(from, uploadIn(bytes, start));
    if (keyEnd < 0) return;
    const slot = hashSlot(bytes, start + WRITE_KEY, keyEnd);
    const partition = slot >>> this.#shift;
    if (rejectIfKeysElsewhere(this.#context, row, from, messageId, this.#shift, slot, bytes, start, keyEnd, end))
      return;
    const primary = this.#context.primaries[partition] ?? null;
    if (primary === null) return this.#redirect(partition, from, messageId);
    const { attachments } = primary.state;
    if (rejectIfForeignAttachment(attachments, attachmentIn(attachments, bytes, start), from, messageId)) return;
    if (value === null) {
      return replyFail(
        from,
        messageId,
        'KV_BAD_REQUEST',
        'the uploaded value is missing or incomplete; upload it again (STGE)',
      );
    }
    const { evictor, policies, largeWrites } = this.#host.dataPlane;
    if (evictor.rejectIfBackupFull(primary, from, messageId, value.length)) return;
    const body = bytes.slice(start, end);
    const violation = policies.isOn ? policies.checkUpload(primary, row, body, value.length) : null;
    if (violation !== null) return replyFail(from, messageId, violation.code, violation.text);
    if (this.#turns.isActive) this.#turns.releaseWritesOf(partition, from);
    largeWrites.begin(primary, row.entryKind as number, from, messageId, body, value);
  }

  #upload(from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    const uploads = this.#uploads.of(from);
    try {
      if (!uploads.receive(bytes, start, end)) return;
      from.frames.write(op.STGD, messageId);
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      if (end - start >= codec.UPLOAD_BYTES) uploads.drop(readU32(bytes, start + codec.UPLOAD_NUMBER));
      replyFail(from, messageId, error.code, error.message);
    }
  }

  /** The memory used by uploads that are not in a log yet, by export pages and by imports. */
  get uploadedBytes(): number {
    return this.#uploads.bytes + this.#exports.bytes + this.#bulk.bytes;
  }

  /** The part of `uploadedBytes` that export pages use. */
  get exportBytes(): number {
    return this.#exports.bytes;
  }

  /** Stops the imports in progress when the node shuts down. */
  stop(): Promise<void> {
    return this.#bulk.stop();
  }

  /** Discards stale uploads. Call it on every timer tick. */
  tick(): void {
    this.#uploads.tick();
  }

  #attach(from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    from.pendingAttachment = null;
    if (end - start < codec.ATTACH_NAME) return void malformed(from, messageId, 'ATCH');
    const partition = readU16(bytes, start + codec.ATTACH_PARTITION);
    const leaseMs = readU32(bytes, start + codec.ATTACH_LEASE);
    const nameLength = bytes[start + codec.ATTACH_NAME_LENGTH] as number;
    const excess = end - start - codec.ATTACH_NAME - nameLength;
    const hasTicket = from.routes && (excess === codec.ATTACH_TICKET_BYTES || excess === codec.ATTACH_FIRST_BYTES);
    // Only a node may name the user, when it forwards the request.
    const isComplete = excess === 0 || hasTicket || (from.peer >= 0 && excess === codec.ATTACH_USER_BYTES);
    if (!isComplete) return void malformed(from, messageId, 'ATCH');
    const leaseMsMax = Math.min(LEASE_MS_MAX, this.#context.clusterMap?.settings.maxLeaseMs ?? LEASE_MS_MAX);
    if (leaseMs < LEASE_MS_MIN || leaseMs > leaseMsMax)
      return replyFail(from, messageId, 'KV_BAD_REQUEST', leaseRejectionText(leaseMs, leaseMsMax));
    if (partition >= this.#context.partitionCount) return this.#redirect(partition, from, messageId);
    if (this.#rejectIfLate(from, messageId, bytes, start)) return;
    if (rejectIfSessionDenied(from, messageId, partition, bytes, start + codec.ATTACH_SESSION)) return;
    const primary = this.#context.primaries[partition] ?? null;
    if (this.#context.elected.has(partition) || primary?.starting)
      return this.#parkUntilServing(partition, op.ATCH, from, messageId, bytes, start, end);
    const body = withUser(this.#context, from, bytes.subarray(start, hasTicket ? end - excess : end));
    if (primary === null) return this.#forwardOrRedirect(partition, op.ATCH, from, messageId, body, 0, body.length);
    const ticketAt = codec.ATTACH_NAME + nameLength;
    if (hasTicket && primary.writable && !acceptsTicket(this.#context, primary, bytes.subarray(start, end), ticketAt))
      return replyFail(from, messageId, 'KV_NO_SESSION', 'the ticket is out of date; attach without it');
    if (!this.#host.dataPlane.leaseBounds.admitsAttach(primary, leaseMs, bytes, start))
      return this.#waitForBound(partition, op.ATCH, from, messageId, bytes.slice(start, end));
    primary.attach(from, messageId, body, 0, body.length, excess === codec.ATTACH_FIRST_BYTES ? from : undefined);
  }

  #waitForBound(partition: number, opcode: number, from: Connection, messageId: number, body: Uint8Array): void {
    this.#host.dataPlane.parked.park(partition, Until.leaseBound, from, messageId, opcode, body);
  }

  #range(from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    const partition = checkRange(bytes, start, end);
    if (partition < 0) return void malformed(from, messageId, 'RNGE');
    if (partition >= this.#context.partitionCount) return this.#redirect(partition, from, messageId);
    if (this.#rejectIfLate(from, messageId, bytes, start)) return;
    const primary = this.#primaryForRead(partition, op.RNGE, from, messageId, bytes, start, end);
    primary?.reads.range(from, messageId, bytes, start, end);
  }

  #multiGet(
    row: OperationRow,
    from: Connection,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): void {
    const keyStart = start + codec.READ_KEY;
    const keyEnd = keyStart > end ? keyStart : multiGetOperationsAt(bytes, start);
    const operationsEnd = operationsEndOf(bytes, start, end);
    if (keyEnd === keyStart || !row.keys?.isValid(bytes, keyEnd, operationsEnd))
      return void malformed(from, messageId, 'MGET');
    if (this.#rejectIfLate(from, messageId, bytes, start)) return;
    if (rejectIfTooManySteps(from, messageId, bytes, keyEnd, operationsEnd)) return;
    const slot = hashSlot(bytes, keyStart, keyEnd);
    const partition = slot >>> this.#shift;
    if (from.decoder.acceptsLongFrames && isSpanningRead(bytes, start)) {
      const { counts } = this.#host.dataPlane.hotKeys;
      if (this.#context.primaries[partition])
        replySpanningRead(this.#context, counts, from, messageId, bytes, keyEnd, end);
      else this.#forwardOrRedirect(partition, op.MGET, from, messageId, bytes, start, end);
      return;
    }
    if (rejectIfKeysElsewhere(this.#context, row, from, messageId, this.#shift, slot, bytes, start, keyEnd, end))
      return;
    const primary = this.#primaryForRead(partition, op.MGET, from, messageId, bytes, start, end);
    const hasTurn = operationsEnd < end && primary?.serving;
    if (hasTurn && this.#turns.deferRead(primary, from, messageId, bytes, start, end)) return;
    primary?.reads.multiGet(from, messageId, bytes, start, end);
  }

  #poll(from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    if (!isPoll(bytes, start, end)) return void malformed(from, messageId, 'POLL');
    if (this.#rejectIfLate(from, messageId, bytes, start)) return;
    this.#host.dataPlane.polls.poll(from, messageId, bytes, start, end);
  }

  /** Returns the primary that serves a read, or null if the read was forwarded, redirected or deferred instead. */
  #primaryForRead(
    partition: number,
    opcode: number,
    from: Connection,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): PartitionPrimary | null {
    const primary = this.#context.primaries[partition] ?? null;
    if (primary === null) this.#forwardOrRedirect(partition, opcode, from, messageId, bytes, start, end);
    else if (primary.serving || !primary.starting) return primary;
    else this.#parkUntilServing(partition, opcode, from, messageId, bytes, start, end);
    return null;
  }

  #status(from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    const what = end > start ? (bytes[start] as number) : codec.StatusOf.node;
    if (end - start > 1 || what > codec.StatusOf.connections) return void malformed(from, messageId, 'STAT');
    from.units += STATUS_UNITS;
    const text =
      what === codec.StatusOf.node ? this.#host.status(from.user) : JSON.stringify(this.#host.connections.list());
    from.frames.write(op.STAD, messageId, utf8.encode(text));
  }

  /**
   * Handles a request for a partition that this node is not serving as primary. It redirects clients that route
   * requests themselves, and forwards the request for other clients.
   */
  #forwardOrRedirect(
    partition: number,
    opcode: number,
    from: Connection,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): void {
    const { elected, members, clusterMap } = this.#context;
    if (elected.has(partition)) return this.#parkUntilServing(partition, opcode, from, messageId, bytes, start, end);
    const slot = this.#context.primaryOf(partition);
    if (slot === NO_MEMBER) {
      const why = this.#host.dataPlane.durability.loadBlockerOf(partition)?.why;
      return replyFail(from, messageId, 'KV_NO_QUORUM', noPrimaryText(clusterMap, partition, why));
    }
    const row = operationOf(opcode) as OperationRow;
    if (from.routes || from.peer >= 0 || row.forwarding === 'never') return this.#redirect(partition, from, messageId);
    const peer = members.anyPeerOf(slot);
    if (peer === null) return this.#redirect(partition, from, messageId);
    peer.forwardedAtMs = this.#context.nowMs;
    if (!peer.healthy || peer.control === null) {
      const text = `partition ${partition}: its primary ${peer.name} is unreachable: ${peer.reason}`;
      return replyFail(from, messageId, 'KV_NO_QUORUM', text);
    }
    const { forwarder } = this.#host;
    if (!forwarder.forward(from, messageId, peer.index, peer.control.frames, opcode, bytes, start, end)) {
      replyFail(from, messageId, 'KV_OVERLOADED', 'too many forwarded requests are in flight; retry later');
    }
  }

  /** Defers a request until this node starts serving its partition. */
  #parkUntilServing(
    partition: number,
    opcode: number,
    from: Connection,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): void {
    this.#host.dataPlane.parked.park(partition, Until.serving, from, messageId, opcode, bytes.slice(start, end));
  }

  #redirect(partition: number, from: ReplyTarget, messageId: number): void {
    replyMoved(from, messageId, partition, this.#context.primaryOf(partition));
  }

  badLength(connection: Connection, length: number): void {
    const text = `frame length must be from 8 to ${connection.decoder.lengthMax} bytes, got ${length}`;
    codec.writeFail(connection.frames, op.FAIL, 0, codes.KV_BAD_FRAME.wire, text);
  }

  closed(connection: Connection): void {
    this.#uploads.closed(connection);
    this.#exports.closed(connection);
    this.#bulk.closed(connection);
    this.#host.dataPlane.polls.closed(connection);
    this.#host.connections.clientClosed(connection);
  }
}

/** Validates a batch of frames, and then lets the decoder deliver them as if they had arrived individually. */
function enterBatch(from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
  let count = 0;
  for (let at = start; at < end; count += 1) {
    const length = end - at < FRAME_HEADER_BYTES ? 0 : readU32(bytes, at);
    const opcode = length < FRAME_LENGTH_MIN ? op.BTCH : readU32(bytes, at + 4);
    at += 4 + length;
    if (opcode === op.BTCH || at > end || count >= BATCH_FRAMES_MAX) return void malformed(from, messageId, 'BTCH');
  }
  from.decoder.enter();
}
