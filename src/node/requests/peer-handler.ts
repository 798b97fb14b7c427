/**
 * Dispatches the frames from other nodes: log entries, acknowledgements, heartbeats, chunks of large values and
 * snapshots, control plane messages, and forwarded requests and their replies.
 *
 * Every message about a partition carries the sender's incarnation or arrives on a connection that is bound to it (R2).
 * Only the incarnation listed in the cluster map is accepted (R3).
 */

import { hexOf, readU16, readU32, readU48 } from '../../base/bytes.ts';
import { sharedViewOf } from '../../base/shared-view.ts';
import { KeyvalError } from '../../errors.ts';
import { raftTypes } from '../../protocol/control-codec.ts';
import { OWNER_BYTES } from '../../protocol/hello-codec.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import * as op from '../../protocol/opcode.ts';
import * as codec from '../../protocol/peer-codec.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import { FollowerState } from '../../replication/follower.ts';
import { isEntry } from '../../state/entry-check.ts';
import { type Connection, type FrameHandler, NO_OWNER } from '../connection/connection.ts';
import type { NodeContext } from '../context.ts';
import type { DataPlane } from '../data-plane.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Forwarder } from '../peers/forwarder.ts';
import type { Peer } from '../peers/peer.ts';

/** The handlers for peer messages that do not belong to replication. */
export interface PeerHost {
  /** Handles a request that a peer has forwarded for a client or sent on its own behalf. */
  request(connection: Connection): void;
  /** Handles a primary's report that it cannot reach the replicas in `slots` (R18). */
  reported(peer: Peer, partition: number, epoch: number, slots: readonly number[]): void;
  peerClosed(connection: Connection, error: Error | null): void;
  /** Called after a heartbeat of the Raft leader has been passed to the control plane. */
  onLeaderHeartbeat(): void;
}

export class PeerHandler implements FrameHandler {
  readonly #context: NodeContext;
  readonly #dataPlane: DataPlane;
  readonly #forwarder: Forwarder;
  readonly #host: PeerHost;

  constructor(context: NodeContext, dataPlane: DataPlane, forwarder: Forwarder, host: PeerHost) {
    this.#context = context;
    this.#dataPlane = dataPlane;
    this.#forwarder = forwarder;
    this.#host = host;
  }

  frame(connection: Connection): void {
    const peer = this.#context.peers[connection.peer] as Peer;
    const { decoder } = connection;
    if (decoder.opcode === op.PONG) return; // A keep-alive of the bulk connection does not replace a heartbeat.
    peer.heardAtMs = this.#context.nowMs;
    switch (decoder.opcode) {
      case op.APND:
        return this.#append(peer, connection);
      case op.ACKN:
        return this.#acknowledged(peer, connection);
      case op.BEAT:
        return this.#onHeartbeat(peer, connection);
      case op.STGE:
        return this.#upload(peer, connection);
      case op.STGD:
        return this.#dataPlane.largeWrites.uploaded(peer, decoder.messageId, null);
      case op.DROP:
        return peer.uploads.drop(decoder.messageId);
      case op.GOTK:
      case op.DONE:
      case op.LKDK:
      case op.WAIT:
      case op.MGOT:
      case op.MOVD:
      case op.FAIL:
        return this.#reply(peer, connection);
      default:
        return this.#onRareFrame(peer, connection);
    }
  }

  #onRareFrame(peer: Peer, connection: Connection): void {
    const { opcode, messageId, buffer, bodyStart, bodyEnd } = connection.decoder;
    const dataPlane = this.#dataPlane;
    switch (opcode) {
      case op.SNAP:
        return this.#check(dataPlane.catchUp.receiver.slice(peer, buffer, bodyStart, bodyEnd, messageId), connection);
      case op.SNPD:
        return this.#check(dataPlane.catchUp.received(peer, buffer, bodyStart, bodyEnd), connection);
      case op.STOR:
        return this.#check(dataPlane.durability.frame(peer, buffer.subarray(bodyStart, bodyEnd)), connection);
      case op.OPTS:
        this.#check(this.#context.agreement.frame(peer, buffer.subarray(bodyStart, bodyEnd)), connection);
        return dataPlane.partitions.beginEpochs();
      case op.DLKV:
      case op.DLKS:
      case op.DLKP:
        return this.#check(dataPlane.deadlocks.frame(peer, connection), connection);
      case op.LEND:
      case op.BORW:
      case op.COPY:
        return this.#check(dataPlane.hotKeys.frame(peer, connection), connection);
      case op.CONF:
      case op.CNFD:
      case op.LRLS:
      case op.REPT:
      case op.WISH:
      case op.EVCT:
      case op.IDLE:
        return this.#onPartitionFrame(peer, connection);
      case op.USED:
        if (bodyEnd === bodyStart || bodyEnd - bodyStart > KEY_BYTES_MAX) return this.#check(false, connection);
        return peer.isNamed ? dataPlane.evictor.uses.onUseReport(buffer, bodyStart, bodyEnd) : undefined;
      case op.RBEA:
        this.#check(this.#context.control.frame(peer.name, opcode, buffer, bodyStart, bodyEnd), connection);
        return this.#host.onLeaderHeartbeat();
      case op.OWNR:
        return this.#onOwner(connection);
      default:
        if (!CONTROL_OPCODES.has(opcode)) return this.#host.request(connection);
        return this.#check(this.#context.control.frame(peer.name, opcode, buffer, bodyStart, bodyEnd), connection);
    }
  }

  /** Handles an OWNR frame, which identifies the client whose sessions the following forwarded request refers to. */
  #onOwner(connection: Connection): void {
    const { buffer, bodyStart, bodyEnd } = connection.decoder;
    this.#check(bodyEnd === bodyStart || bodyEnd - bodyStart === OWNER_BYTES, connection);
    connection.owner = bodyEnd === bodyStart ? NO_OWNER : hexOf(buffer, bodyStart, bodyEnd);
  }

  #check(isValid: boolean, connection: Connection): void {
    if (!isValid) this.#malformed(connection, op.opcodeName(connection.decoder.opcode));
  }

  /** Handles the short messages that start with a partition and an epoch. */
  #onPartitionFrame(peer: Peer, connection: Connection): void {
    const { opcode, messageId, buffer, bodyStart, bodyEnd } = connection.decoder;
    if (bodyEnd - bodyStart < codec.NAMED_REST) return this.#check(false, connection);
    const partition = readU16(buffer, bodyStart + codec.NAMED_PARTITION);
    const epoch = readU32(buffer, bodyStart + codec.NAMED_EPOCH);
    const dataPlane = this.#dataPlane;
    if (opcode === op.CONF) return dataPlane.confirmEpoch(peer, connection, partition, epoch, messageId);
    if (!peer.isNamed) return;
    const rest = bodyStart + codec.NAMED_REST;
    if (opcode === op.CNFD) return dataPlane.strictReads.confirmed(peer, partition, epoch, messageId);
    if (opcode === op.LRLS) return dataPlane.partitions.released(partition, epoch);
    if (opcode === op.EVCT) {
      if (bodyEnd - rest < 8) return this.#check(false, connection);
      return dataPlane.evictor.onRequest(peer, partition, epoch, buffer, rest, bodyEnd);
    }
    if (opcode === op.IDLE) {
      if (bodyEnd - rest < 4) return this.#check(false, connection);
      if (bodyEnd - rest > 4)
        return this.#check(
          dataPlane.evictor.transfers.onChunk(partition, epoch, buffer, rest + 4, bodyEnd),
          connection,
        );
      return dataPlane.evictor.uses.onIdleReport(peer, partition, epoch, readU32(buffer, rest));
    }
    if (opcode === op.WISH) {
      if (bodyEnd - rest < 2) return this.#check(false, connection);
      return void dataPlane.handOvers.begin(partition, readU16(buffer, rest));
    }
    const count = bodyEnd > rest ? (buffer[rest] as number) : 0;
    if (bodyEnd - rest !== 1 + count * 2) return this.#check(false, connection);
    const slots = Array.from({ length: count }, (_, index) => readU16(buffer, rest + 1 + index * 2));
    this.#host.reported(peer, partition, epoch, slots);
  }

  #reply(peer: Peer, connection: Connection): void {
    const { decoder } = connection;
    if (connection === peer.bulk && decoder.opcode === op.FAIL) {
      const error = new KeyvalError('KV_NO_QUORUM', `${peer.name} rejected the upload of the value`);
      return this.#dataPlane.largeWrites.uploaded(peer, decoder.messageId, error);
    }
    this.#forwarder.reply(peer.index, decoder);
  }

  #hasKnownIncarnation(peer: Peer, connection: Connection): boolean {
    const { buffer, bodyStart, bodyEnd } = connection.decoder;
    if (bodyEnd - bodyStart < codec.PEER_RECORDS || peer.incarnation === null) return false;
    return codec.sameIncarnation(buffer, bodyStart, peer.incarnation);
  }

  /**
   * Handles a batch of log entries from a primary. Entries are ignored unless their sender and epoch match the local
   * cluster map (R2).
   */
  #append(peer: Peer, connection: Connection): void {
    if (!this.#hasKnownIncarnation(peer, connection) || !peer.isNamed) return;
    const { buffer, bodyStart, bodyEnd } = connection.decoder;
    const { backups, nowMs } = this.#context;
    const view = sharedViewOf(buffer);
    for (let at = bodyStart + codec.PEER_RECORDS; at < bodyEnd;) {
      const length = at + 4 > bodyEnd ? 0 : view.getUint32(at + codec.RECORD_LENGTH);
      const end = at + 4 + length;
      if (length < codec.RECORD_BODY - 4 || end > bodyEnd) return this.#malformed(connection, 'APND');
      const partition = backups[view.getUint16(at + codec.RECORD_PARTITION)] ?? null;
      const isFollowed =
        partition !== null &&
        partition.primaryMember === peer.slot &&
        partition.epoch === view.getUint32(at + codec.RECORD_CONFIGURATION);
      if (isFollowed) {
        if (!isEntry(buffer, at + codec.RECORD_KIND, end)) return this.#malformed(connection, 'APND');
        const isNew = buffer[at + codec.RECORD_KIND] !== EntryKind.commitOnly;
        if (isNew && !partition.canTake(buffer, at, peer.uploads)) return this.#malformed(connection, 'APND');
        if (partition.record(buffer, at, end, nowMs)) this.#dataPlane.replicator.acknowledge(partition);
      }
      at = end;
    }
    // In write-through mode, store the applied entries immediately.
    const { isThrough, changed } = this.#dataPlane.durability;
    if (isThrough && changed.isSet) this.#context.ports.turn.wake();
  }

  #acknowledged(peer: Peer, connection: Connection): void {
    if (!this.#hasKnownIncarnation(peer, connection) || !peer.isNamed) return;
    const { buffer, bodyStart, bodyEnd } = connection.decoder;
    const view = sharedViewOf(buffer);
    for (let at = bodyStart + codec.PEER_RECORDS; at + codec.ACK_BYTES <= bodyEnd; at += codec.ACK_BYTES) {
      const partition = this.#context.primaries[view.getUint16(at + codec.ACK_PARTITION)] ?? null;
      if (partition === null || partition.epoch !== view.getUint32(at + codec.ACK_CONFIGURATION)) continue;
      if (!this.#applyAcknowledgement(peer, partition, view, at)) return this.#malformed(connection, 'ACKN');
    }
  }

  /**
   * Processes one acknowledgement for a partition that this node leads. Returns false if it refers to an entry that was
   * never appended.
   */
  #applyAcknowledgement(peer: Peer, partition: PartitionPrimary, view: DataView, at: number): boolean {
    const follower = partition.primary.follower(peer.slot);
    if (follower === null) return true;
    const epoch = view.getUint32(at + codec.ACK_EPOCH);
    const operation = view.getInt32(at + codec.ACK_OPERATION);
    if (!partition.primary.hasAppended(epoch, operation)) return false;
    // The follower was skipped when the commit point was sent. Send it again, because no further entry may come to
    // carry it (R13).
    if (follower.state !== FollowerState.following) partition.commitSent = 0;
    if (view.getUint8(at + codec.ACK_STATUS) === codec.AckStatus.held)
      partition.acknowledged(follower, epoch, operation);
    else if (view.getUint8(at + codec.ACK_STATUS) === codec.AckStatus.mismatch) {
      // An entry of the current epoch came from this primary, so the follower's log matches up to that entry.
      if (epoch === partition.epoch) partition.acknowledged(follower, epoch, operation);
      partition.primary.onMismatch(follower, epoch, operation);
      partition.commitSent = 0;
      partition.changed();
    }
    return true;
  }

  #onHeartbeat(peer: Peer, connection: Connection): void {
    if (!this.#hasKnownIncarnation(peer, connection)) return;
    const { buffer, bodyStart, bodyEnd } = connection.decoder;
    const healthAt = bodyStart + codec.BEAT_BYTES + codec.BEAT_CAPACITY_BYTES;
    if (bodyEnd < healthAt) return this.#malformed(connection, 'BEAT');
    const flags = buffer[bodyStart + codec.BEAT_FLAGS] as number;
    peer.memoryFull = (flags & codec.BeatFlag.memoryFull) !== 0;
    peer.receivedOptional = (flags & codec.BeatFlag.optional) !== 0;
    const version = readU32(buffer, bodyStart + codec.BEAT_VERSION);
    const sent = readU48(buffer, bodyStart + codec.BEAT_SENT);
    const echo = codec.readOwnTime(buffer, bodyStart + codec.BEAT_ECHO, this.#context.nowMs);
    const capacity = readU48(buffer, bodyStart + codec.BEAT_BYTES);
    peer.capacityBytes = capacity < codec.CAPACITY_UNLIMITED ? capacity : Number.POSITIVE_INFINITY;
    if (!this.#dataPlane.leases.health.read(peer, sent, buffer, healthAt, bodyEnd))
      return this.#malformed(connection, 'BEAT');
    this.#dataPlane.onHeartbeat(peer, flags, version, sent, echo);
  }

  /** Handles a chunk of a large value, which the peer will reference in a later log entry. */
  #upload(peer: Peer, connection: Connection): void {
    const { buffer, bodyStart, bodyEnd, messageId } = connection.decoder;
    try {
      if (!peer.uploads.receive(buffer, bodyStart, bodyEnd)) return;
      connection.frames.write(op.STGD, messageId);
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      connection.frames.begin(op.FAIL, messageId);
      connection.frames.u16(0);
      connection.frames.end();
    }
  }

  #malformed(connection: Connection, what: string): void {
    this.#context.log.write('error', 'protocol error of a peer', { peer: connection.name, frame: what });
    connection.destroy();
  }

  badLength(connection: Connection, length: number): void {
    this.#context.log.write('error', 'protocol error of a peer', { peer: connection.name, frameBytes: length });
  }

  closed(connection: Connection, error: Error | null): void {
    this.#host.peerClosed(connection, error);
  }
}

const CONTROL_OPCODES: ReadonlySet<number> = new Set([
  ...raftTypes.keys(),
  op.FNDQ,
  op.FNDA,
  op.FNDC,
  op.FNDV,
  op.JOIN,
  op.GONE,
  op.PROP,
]);
