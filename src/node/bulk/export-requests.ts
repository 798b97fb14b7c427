/**
 * Validates export (XPRT) and digest (HASH) requests and dispatches them to the local replica. These requests are never
 * forwarded: if this node cannot serve one, it redirects the client to the primary.
 */
import { readU16, readU32 } from '../../base/bytes.ts';
import { hashSlot, partitionShift } from '../../base/hash-slot.ts';
import { NO_MEMBER } from '../../cluster/cluster-map.ts';
import * as codec from '../../protocol/export-codec.ts';
import { HASH, XPRT } from '../../protocol/opcode.ts';
import type { Connection } from '../connection/connection.ts';
import { emptyKey, malformed, rejectIfLate } from '../connection/rejections.ts';
import { replyFail, replyMoved } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { BulkWork } from './bulk-work.ts';
import { Digests } from './digests.ts';
import { Exports } from './exports.ts';

export class ExportRequests {
  readonly #context: NodeContext;
  readonly #exports: Exports;
  readonly #digests: Digests;

  constructor(context: NodeContext, work: BulkWork) {
    this.#context = context;
    this.#exports = new Exports(context, work);
    this.#digests = new Digests(context, work);
  }

  /** The memory in bytes held by export pages in flight. */
  get bytes(): number {
    return this.#exports.bytes;
  }

  /** Handles an XPRT request, which starts an export of a partition or fetches its next page. */
  export(from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    const { primaries } = this.#context;
    const prefixStart = start + codec.EXPORT_PREFIX;
    if (prefixStart > end || prefixStart + readU16(bytes, start + codec.EXPORT_PREFIX_LENGTH) !== end) {
      return void malformed(from, messageId, 'XPRT');
    }
    const partition = readU16(bytes, start + codec.EXPORT_PARTITION);
    const flags = bytes[start + codec.EXPORT_FLAGS] as number;
    const isPacked = flags === codec.ExportFlag.packed;
    if (flags > codec.ExportFlag.keep && !isPacked) return void malformed(from, messageId, 'XPRT');
    if (rejectIfLate(this.#context.stopping, from, messageId, bytes, start)) return;
    const primary = primaries[partition] ?? null;
    if (primary === null) return this.#redirect(from, messageId, partition);
    const snapshot = readU32(bytes, start + codec.EXPORT_SNAPSHOT);
    const rowsMax = readU32(bytes, start + codec.EXPORT_ROWS_MAX) || Number.POSITIVE_INFINITY;
    if (flags !== 0 && isPacked !== (snapshot === 0)) return void malformed(from, messageId, 'XPRT');
    primary.reads.whenCurrent(from, messageId, XPRT, bytes.subarray(start, end), (body) => {
      if (snapshot !== 0) return this.#exports.next(partition, snapshot, from, messageId, rowsMax, flags);
      this.#exports.begin(primary, from, messageId, rowsMax, body.slice(codec.EXPORT_PREFIX), isPacked);
    });
  }

  /** Handles a HASH request, which returns the digest of one value or of an entire partition. */
  hash(from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    const { partitionCount, primaries, backups } = this.#context;
    if (end - start < codec.HASH_KEY) return void malformed(from, messageId, 'HASH');
    const kind = bytes[start + codec.HASH_KIND] as number;
    const keyStart = start + codec.HASH_KEY;
    const keyLength = readU16(bytes, start + codec.HASH_KEY_LENGTH);
    const named = readU16(bytes, start + codec.HASH_PARTITION);
    const ofKey = kind === codec.HashKind.value;
    if (keyStart + keyLength !== end || (!ofKey && (kind !== codec.HashKind.partition || keyLength > 0))) {
      return void malformed(from, messageId, 'HASH');
    }
    if (ofKey && keyLength === 0) return void emptyKey(from, messageId);
    if (rejectIfLate(this.#context.stopping, from, messageId, bytes, start)) return;
    const partition = ofKey ? hashSlot(bytes, keyStart, end) >>> partitionShift(partitionCount) : named;
    const primary = primaries[partition] ?? null;
    const replica = (primary ?? (ofKey ? null : (backups[partition] ?? null)))?.replica ?? null;
    if (replica === null && !ofKey && this.#isReplicaPending(partition))
      return replyFail(
        from,
        messageId,
        'KV_NO_QUORUM',
        `partition ${partition}: this replica is starting, so try again`,
      );
    if (replica === null) return this.#redirect(from, messageId, partition);
    if (!ofKey) {
      if (primary !== null && !primary.serving)
        return replyFail(from, messageId, 'KV_NO_QUORUM', primary.blockingReason());
      this.#digests.partition(replica.state, from, messageId, bytes, start);
    } else if (primary !== null)
      primary.reads.whenCurrent(from, messageId, HASH, bytes.subarray(start, end), (body) =>
        this.#digests.value(primary, from, messageId, body, 0),
      );
  }

  closed(connection: Connection): void {
    this.#exports.closed(connection);
    this.#digests.closed(connection);
  }

  /**
   * Returns true if this node is about to become the primary, or has not joined yet. A redirect would report that it
   * hosts no replica, so a check would succeed without it.
   */
  #isReplicaPending(partition: number): boolean {
    const { elected, members } = this.#context;
    return elected.has(partition) || members.self === NO_MEMBER;
  }

  #redirect(from: Connection, messageId: number, partition: number): void {
    replyMoved(from, messageId, partition, this.#context.primaryOf(partition));
  }
}
