/**
 * Attaches the client's session to a partition, before or together with its first write there (R22, R31). At
 * most one attach request (ATCH) per partition is in flight.
 */

import { concatBytes, writeU16, writeU32, writeU48 } from '../../base/bytes.ts';
import { CLOCK_DRIFT } from '../../base/clock-drift.ts';
import type { Clock } from '../../base/ports.ts';
import { KeyvalError, reasonOf } from '../../errors.ts';
import * as codec from '../../protocol/client-codec.ts';
import { NAME_BYTES_MAX } from '../../protocol/limits.ts';
import { ATCH, CLOS } from '../../protocol/opcode.ts';
import { PENDING_EPOCH } from '../../protocol/write.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { Shape } from '../connection/reply-decoders.ts';
import { Operation } from './operation.ts';
import type { Session } from './session.ts';

/** The minimum timeout of an attach request. If the session's lease is longer, the lease is used as the timeout. */
const ATTACH_TIMEOUT_MS = 5000;
/** The greatest age that an attach request can encode, about 49 days. */
const TICKET_AGE_MS_MAX = 0xffff_ffff;

export interface AttachListener {
  attached(): void;
  /**
   * Called if the primary still has an attachment that the client has treated as lost. The listener must send
   * `request`, which ends that attachment.
   */
  leave(request: Operation): void;
  /**
   * Called when the session's lease has been lowered to the cluster's limit. The waiting requests must attach again.
   */
  leaseLowered(): void;
  failed(error: KeyvalError): void;
}

export class Attacher {
  readonly #session: Session;
  readonly #name: Uint8Array;
  readonly #clock: Clock;

  constructor(session: Session, name: string, clock: Clock) {
    this.#session = session;
    this.#name = new TextEncoder().encode(name);
    this.#clock = clock;
  }

  /** Makes `write` the partition's first write and returns true, if it may directly follow the attach request. */
  tryPipeline(
    write: Operation,
    { tickets, welcomedAtMs, lastReceivedAtMs, clusterId }: NodeLink,
    nowMs: number,
  ): boolean {
    const { leaseMs, leaseLimitMs, ordersAmbiguousWrites, pauses } = this.#session;
    const attachment = this.#session.at(write.partition);
    const issued = tickets?.get(write.partition);
    // Like any write, it is not risked on a connection that may have died during a pause or a lease of silence (R22).
    if (issued === undefined || nowMs - lastReceivedAtMs > leaseMs || pauses.resumedAtMs > welcomedAtMs) return false;
    if (write.wave !== null) return false;
    if (attachment.hasRequested || write.isLarge || leaseMs > leaseLimitMs || ordersAmbiguousWrites) return false;
    const elapsedMs = Math.max(0, nowMs - welcomedAtMs);
    // The primary accepts a time from the last lease, but none in its future.
    const ageMs = Math.floor(elapsedMs - Math.min(elapsedMs * CLOCK_DRIFT, leaseMs / 2));
    if (ageMs > TICKET_AGE_MS_MAX) return false;
    const ticket = new Uint8Array(codec.ATTACH_FIRST_BYTES);
    writeU32(ticket, 0, issued.epoch);
    writeU48(ticket, codec.ATTACH_TICKET_TIME, issued.timeMs + ageMs);
    writeU32(ticket, codec.ATTACH_TICKET_BYTES, ageMs);
    attachment.first = { write, clusterId, ticket, mayBeAppended: true };
    write.attachEpoch = PENDING_EPOCH;
    write.sequence = attachment.takeSequence();
    return true;
  }

  /** Returns the attach request to send on `link`, or null if one is already in flight for the partition. */
  begin(partition: number, link: NodeLink, listener: AttachListener): Operation | null {
    const attachment = this.#session.at(partition);
    if (attachment.attaching) return null;
    attachment.attaching = true;
    const { first, hasRequested } = attachment;
    attachment.hasRequested = true;
    if (first !== null && first.clusterId !== link.clusterId) first.ticket = null;
    const { leaseMs } = this.#session;
    const attached = (reply: unknown): void => {
      const { epoch, operation } = splitRevision(reply as bigint);
      if (first?.ticket === null && first.mayBeAppended) {
        // If a deposed primary rejected the ticket, this attachment may contain the first write.
        first.mayBeAppended = false;
        attachment.attachedAt(epoch, operation, 0);
        attachment.lost();
        attachment.attaching = true;
      }
      if (attachment.isGivenUp(epoch, operation)) return listener.leave(this.#detachRequest(partition, link, ended));
      const nowMs = this.#session.pauses.observe(this.#clock);
      attachment.attachedAt(epoch, operation, request.sentAtMs + leaseMs);
      this.#session.confirm(partition, request.sentAtMs, nowMs);
      listener.attached();
    };
    const ended = (): void => {
      attachment.attaching = false;
      listener.attached(); // A waiting request will start a new attachment.
    };
    const failed = (error: KeyvalError): void => {
      attachment.attaching = false;
      if (first !== null && error.code === 'KV_NO_SESSION') {
        first.ticket = null;
        first.mayBeAppended = hasRequested;
        link.tickets = undefined; // Each further rejection would cost a round trip.
        return listener.attached();
      }
      const reason = reasonOf(error);
      if (reason?.kind !== 'lease-limit' || reason.limitMs >= leaseMs) return listener.failed(error);
      const { limitMs } = reason;
      if (!this.#session.isLeaseFlexible) return listener.failed(leaseAboveLimit(leaseMs, limitMs));
      this.#session.leaseMs = Math.min(this.#session.leaseMs, limitMs);
      listener.leaseLowered();
    };
    const request = new Operation(
      ATCH,
      '',
      null,
      this.#clock.monotonicMs() + Math.max(leaseMs, ATTACH_TIMEOUT_MS),
      attached,
      failed,
    );
    request.partition = partition;
    request.pausedMs = this.#session.pauses.pausedMs;
    request.shape = Shape.revision;
    request.link = link;
    request.body = attachBody(this.#session.id, partition, leaseMs, this.#name);
    const ticket = hasRequested ? first?.ticket?.subarray(0, codec.ATTACH_TICKET_BYTES) : first?.ticket;
    if (ticket) request.body = concatBytes(request.body, ticket);
    return request;
  }

  /** Builds a CLOS request that detaches the session from a single partition. */
  #detachRequest(partition: number, link: NodeLink, ended: () => void): Operation {
    const body = new Uint8Array(codec.KEEP_PARTITIONS + 2);
    body.set(this.#session.id, codec.KEEP_SESSION);
    writeU16(body, codec.KEEP_COUNT, 1);
    writeU16(body, codec.KEEP_PARTITIONS, partition);
    const request = new Operation(CLOS, '', null, this.#clock.monotonicMs() + ATTACH_TIMEOUT_MS, ended, ended);
    request.shape = Shape.raw;
    request.link = link;
    request.body = body;
    return request;
  }
}

export function leaseAboveLimit(leaseMs: number, limitMs: number): KeyvalError {
  const text = `a lease of ${leaseMs} ms is above the cluster's limit of ${limitMs} ms, which the nodes' --max-lease sets; request at most ${limitMs} ms (leaseMs, or --lease on the command line)`;
  return new KeyvalError('KV_BAD_REQUEST', text);
}

/** Encodes the body of an ATCH request. The client name is truncated to `NAME_BYTES_MAX` bytes. */
export function attachBody(session: Uint8Array, partition: number, leaseMs: number, name: Uint8Array): Uint8Array {
  const truncatedName = name.subarray(0, NAME_BYTES_MAX);
  const body = new Uint8Array(codec.ATTACH_NAME + truncatedName.length);
  writeU32(body, 0, leaseMs);
  writeU16(body, codec.ATTACH_PARTITION, partition);
  body.set(session, codec.ATTACH_SESSION);
  writeU32(body, codec.ATTACH_LEASE, leaseMs);
  body[codec.ATTACH_NAME_LENGTH] = truncatedName.length;
  body.set(truncatedName, codec.ATTACH_NAME);
  return body;
}

function splitRevision(revision: bigint): { epoch: number; operation: number } {
  return { epoch: Number(revision >> 32n), operation: Number(BigInt.asIntN(32, revision)) };
}
