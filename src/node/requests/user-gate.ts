/**
 * Enforces a user's permissions in front of the request handler. Every frame on a user's connection, including those
 * inside a batch, is checked here before it is served, deferred or forwarded. Unknown opcodes are rejected. Connections
 * that logged in with the cluster secret bypass this check.
 *
 * A user's session IDs get a prefix that is a keyed hash, which separates users without any replicated state. When a
 * user loses a permission, the node closes the user's connections, so requests in flight need no second check.
 */

import { hexOf, readU16 } from '../../base/bytes.ts';
import { operationsIn } from '../../protocol/atomic-codec.ts';
import * as codec from '../../protocol/client-codec.ts';
import { OWNER_BYTES } from '../../protocol/hello-codec.ts';
import * as op from '../../protocol/opcode.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOf, writesKey } from '../../protocol/operations.ts';
import { POLL_FLAGS, PollFlag } from '../../protocol/poll-codec.ts';
import { isQueued, TURN_BYTES, TurnFlag } from '../../protocol/turn-codec.ts';
import { VINE_COMMAND, VineCommand, vineKeyEnd } from '../../protocol/vine-codec.ts';
import {
  fenceLength,
  fenceLocksIn,
  hasFlag,
  hasFurtherPredecessor,
  keyEndOf,
  LOCK_STEALS,
  lockFlagsOf,
  Payload,
  uploadIn,
  WRITE_FLAGS,
  WRITE_KEY,
  WriteFlag,
} from '../../protocol/write.ts';
import { forbiddenRelayText, forbiddenText, type Right, type User } from '../access/user.ts';
import type { ClientUploads } from '../connection/client-uploads.ts';
import type { Connection, FrameHandler } from '../connection/connection.ts';
import { ForbiddenWrites } from '../connection/forbidden-writes.ts';
import { malformed, unknownOpcode } from '../connection/rejections.ts';
import { replyFail } from '../connection/reply.ts';
import type { RequestStats } from '../connection/request-stats.ts';

export class UserGate implements FrameHandler {
  readonly #requests: FrameHandler;
  readonly #uploads: ClientUploads;
  readonly #stats: RequestStats;

  constructor(requests: FrameHandler, uploads: ClientUploads, stats: RequestStats) {
    this.#requests = requests;
    this.#uploads = uploads;
    this.#stats = stats;
  }

  frame(connection: Connection): void {
    const { opcode, messageId } = connection.decoder;
    const row = operationOf(opcode);
    const isAdmitted = row !== null && this.#admits(connection, row);
    if (row !== null && (!isAdmitted || connection.forbiddenWrites !== null)) trackOrder(connection, row, isAdmitted);
    if (isAdmitted) return this.#requests.frame(connection);
    if (row === null) unknownOpcode(connection, messageId, opcode);
    this.#stats.began(connection, row, messageId);
  }

  badLength(connection: Connection, length: number): void {
    this.#requests.badLength(connection, length);
  }

  closed(connection: Connection, error: Error | null): void {
    this.#requests.closed(connection, error);
  }

  /** Returns true if the user may send the request. Otherwise it has replied with an error. */
  #admits(from: Connection, row: OperationRow): boolean {
    const { buffer, bodyStart, bodyEnd } = from.decoder;
    const keyStart = bodyStart + (row.keyOffset ?? 0);
    switch (row.permission) {
      case 'read':
      case 'write':
      case 'read-write':
      case 'lock':
      case 'write-if-storing':
      case 'per-key':
        if (keyStart > bodyEnd) return rejectTruncated(from);
        return row.payload === null ? admitsRead(from, row, keyStart) : this.#admitsWrite(from, row, keyStart);
      case 'write-any-key':
        return (from.user as User).mayAnywhere('write') || rejectReadOnlyUser(from);
      case 'own-session':
        return bindSession(from, keyStart);
      case 'gossip':
        return admitsGossip(from, keyStart);
      case 'status':
        return bodyEnd === bodyStart || buffer[bodyStart] === codec.StatusOf.node || requireRight(from, 'admin', 0, 0);
      case 'none':
        return true;
    }
  }

  #admitsWrite(from: Connection, row: OperationRow, keyStart: number): boolean {
    const { buffer, bodyStart, bodyEnd } = from.decoder;
    const keyEnd = keyEndOf(buffer, bodyStart);
    if (keyEnd > bodyEnd) return rejectTruncated(from);
    const steals = row.payload === Payload.lock && (lockFlagsOf(buffer, keyEnd, bodyEnd) & LOCK_STEALS) !== 0;
    if (steals && !requireRight(from, 'admin', keyStart, keyEnd)) return false;
    if (admitsKeys(from, row, keyStart, keyEnd) && admitsFence(from, keyEnd)) return true;
    // A write consumes its uploaded value even if it is rejected.
    const namesUpload = hasFlag(buffer, bodyStart, WriteFlag.uploaded) && keyEnd + 4 <= bodyEnd;
    if (namesUpload) this.#uploads.drop(from, uploadIn(buffer, bodyStart));
    return false;
  }
}

/** Records a forbidden write, or lets an admitted one bypass a forbidden predecessor (R29). */
function trackOrder(from: Connection, row: OperationRow, isAdmitted: boolean): void {
  const { buffer, bodyStart, bodyEnd } = from.decoder;
  if (row.payload === Payload.lock || (row.flags & WriteFlag.follows) === 0) return;
  if (bodyEnd - bodyStart < WRITE_KEY || keyEndOf(buffer, bodyStart) > bodyEnd) return;
  from.forbiddenWrites ??= new ForbiddenWrites();
  // A bypass would drop the further predecessors, so the client has to repeat the requests instead.
  if (hasFurtherPredecessor(row, buffer, bodyStart, 0)) from.forbiddenWrites.forget(buffer, bodyStart);
  else if (isAdmitted) from.forbiddenWrites.bypass(buffer, bodyStart);
  else from.forbiddenWrites.add(buffer, bodyStart);
}

/**
 * Checks the permission for a gossip request. Requests without a key write nothing and are allowed, because
 * gossip/node/change-feed.ts filters out the keys that the user may not read.
 */
function admitsGossip(from: Connection, start: number): boolean {
  const { buffer, bodyStart, bodyEnd } = from.decoder;
  const end = vineKeyEnd(buffer, bodyStart, bodyEnd);
  if (end < 0) return rejectTruncated(from);
  const right = buffer[bodyStart + VINE_COMMAND] === VineCommand.set ? 'write' : 'read';
  return end === start || requireRight(from, right, start, end);
}

/** Checks the permissions for a request that does not have the write layout. */
function admitsRead(from: Connection, row: OperationRow, keyStart: number): boolean {
  const { buffer, bodyEnd } = from.decoder;
  // If no fields follow the key or prefix, it is the rest of the body, and the request handler checks its length field.
  const hasMoreFields = row.keys !== null || row.opcode === op.RNGE || row.opcode === op.POLL;
  const keyEnd = hasMoreFields ? keyStart + readU16(buffer, keyStart - 2) : bodyEnd;
  if (keyEnd > bodyEnd) return rejectTruncated(from);
  // The page omits any other keys under that prefix (Q14).
  if (row.opcode === op.RNGE && from.user?.mayListRecords(buffer, keyStart, keyEnd)) return true;
  if (!admitsKeys(from, row, keyStart, keyEnd)) return false;
  if (row.opcode === op.MGET) rationTurn(from, keyEnd);
  const flags = row.opcode === op.POLL ? (buffer[from.decoder.bodyStart + POLL_FLAGS] as number) : 0;
  if ((flags & PollFlag.channel) === 0) return true;
  return admitsRelayed(from, 'read', keyStart, keyEnd, (flags & PollFlag.prefix) !== 0);
}

/**
 * Checks the permissions for the key in the header and for every key in the payload (C6). The request handler rejects a
 * malformed payload.
 */
function admitsKeys(from: Connection, row: OperationRow, keyStart: number, keyEnd: number): boolean {
  if (row.permission !== 'per-key' && !admitsKey(from, row, keyStart, keyEnd)) return false;
  if (row.keys === null) return true;
  for (const key = row.keys.keysIn(from.decoder.buffer, keyEnd, from.decoder.bodyEnd); key.next();) {
    if (key.isWrite && !requireRight(from, 'write', key.keyStart, key.keyEnd)) return false;
    if (key.isChannel && !admitsRelayed(from, 'write', key.keyStart, key.keyEnd, false)) return false;
    if (key.isRead && !requireRight(from, 'read', key.keyStart, key.keyEnd)) return false;
  }
  return true;
}

/** Marks the turn of an MGET, whose operations begin at `start`, if it covers a key that the user may not write (C43). */
function rationTurn({ decoder, user }: Connection, start: number): void {
  const { buffer, bodyStart, bodyEnd } = decoder;
  const flags = buffer[bodyStart + codec.READ_FLAGS] as number;
  if ((flags & TurnFlag.named) === 0) return;
  for (const operation = operationsIn(buffer, start, bodyEnd - TURN_BYTES); operation.next();) {
    const isCovered = (flags & TurnFlag.guards) !== 0 || isQueued(buffer, bodyEnd, operation.index);
    if (isCovered && !user?.may('write', buffer, operation.keyStart, operation.keyEnd))
      buffer[bodyStart + codec.READ_FLAGS] = flags | TurnFlag.rationed;
  }
}

function admitsKey(from: Connection, row: OperationRow, start: number, end: number): boolean {
  const { buffer, bodyStart } = from.decoder;
  const { permission } = row;
  if (permission === 'write-if-storing' && !writesKey(row, buffer, bodyStart)) return true;
  if (!requireRight(from, permission === 'read' || permission === 'lock' ? permission : 'write', start, end))
    return false;
  // By default clients request the value with every lock. A user who may not read the key gets the lock without the
  // value.
  if (row.opcode === op.LCKK && !from.user?.may('read', buffer, start, end)) {
    buffer[bodyStart + WRITE_FLAGS] = (buffer[bodyStart + WRITE_FLAGS] as number) & ~WriteFlag.wantsValue;
  }
  return permission !== 'read-write' || requireRight(from, 'read', start, end);
}

/**
 * Checks that the user has the `lock` permission for a fenced write's locks, because the reply reveals whether they
 * are held.
 */
function admitsFence(from: Connection, keyEnd: number): boolean {
  const { buffer, bodyStart, bodyEnd } = from.decoder;
  if (!hasFlag(buffer, bodyStart, WriteFlag.fenced)) return true;
  if (fenceLength(buffer, keyEnd, bodyEnd) < 0) return rejectTruncated(from);
  for (const lock = fenceLocksIn(buffer, bodyStart, bodyEnd); lock.next();)
    if (!requireRight(from, 'lock', lock.keyStart, lock.keyEnd)) return false;
  return true;
}

/**
 * Rewrites the session id in a request, replacing the prefix that the client claimed at login with the prefix derived
 * for its user. The request handler rejects any other prefix.
 */
function bindSession(from: Connection, at: number): boolean {
  const { buffer, bodyEnd } = from.decoder;
  if (at + OWNER_BYTES > bodyEnd) return rejectTruncated(from);
  const { alias } = from;
  if (alias?.claimed === hexOf(buffer, at, at + OWNER_BYTES)) buffer.set(alias.owner, at);
  return true;
}

/**
 * Returns whether the user has `right` for the key at `[start, end)` in the current frame. If not, it replies with
 * KV_FORBIDDEN.
 */
function requireRight(from: Connection, right: Right, start: number, end: number): boolean {
  const { buffer, messageId } = from.decoder;
  const user = from.user as User;
  if (user.may(right, buffer, start, end)) return true;
  replyFail(from, messageId, 'KV_FORBIDDEN', forbiddenText(user, right, buffer.subarray(start, end)));
  return false;
}

/** Like `requireRight`, for the Redis channels that a native channel or prefix reaches. */
function admitsRelayed(from: Connection, right: Right, start: number, end: number, isPrefix: boolean): boolean {
  const { buffer, messageId } = from.decoder;
  const user = from.user as User;
  if (user.permissions.allowsRelayed(right, buffer, start, end, isPrefix)) return true;
  replyFail(from, messageId, 'KV_FORBIDDEN', forbiddenRelayText(user, right, buffer.subarray(start, end)));
  return false;
}

function rejectReadOnlyUser(from: Connection): false {
  const text = `user '${from.user?.name}' does not have the permission 'write' for any key; permissions are granted in the nodes' --users file`;
  replyFail(from, from.decoder.messageId, 'KV_FORBIDDEN', text);
  return false;
}

function rejectTruncated(from: Connection): false {
  malformed(from, from.decoder.messageId, op.opcodeName(from.decoder.opcode));
  return false;
}
