/**
 * Stands before the request handler on the connection of a user, and passes on what the user's rights allow. Every frame comes
 * through here, also those inside a batch, before it is served, parked or forwarded; an opcode that is not listed does not
 * pass. Connections of those who know the secret have no gate.
 */
import { hexOf } from '../../base/bytes.ts';
import * as codec from '../../protocol/client-codec.ts';
import { EXPORT_PREFIX, HASH_KEY } from '../../protocol/export-codec.ts';
import { OWNER_BYTES } from '../../protocol/hello-codec.ts';
import * as op from '../../protocol/opcode.ts';
import { VINE_COMMAND, VINE_KEY, VineCommand, vineKeyEnd } from '../../protocol/vine-codec.ts';
import {
  fenceLength,
  hasFlag,
  keyEndOf,
  lockKeyEnd,
  uploadIn,
  WRITE_FLAGS,
  WRITE_KEY,
  WriteFlag,
} from '../../protocol/write.ts';
import { forbiddenText, type Right, type User } from '../access/user.ts';
import type { ClientUploads } from '../connection/client-uploads.ts';
import type { Connection, FrameHandler } from '../connection/connection.ts';
import { malformed } from '../connection/refusals.ts';
import { replyFail } from '../connection/reply.ts';
import type { RequestStats } from '../metrics/request-stats.ts';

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
    if (this.#admits(connection)) this.#requests.frame(connection);
    else this.#stats.began(connection, connection.decoder.opcode, connection.decoder.messageId);
  }

  badLength(connection: Connection, length: number): void {
    this.#requests.badLength(connection, length);
  }

  closed(connection: Connection, error: Error | null): void {
    this.#requests.closed(connection, error);
  }

  /** False: the request has been refused. */
  #admits(from: Connection): boolean {
    const { opcode, messageId, buffer, bodyStart, bodyEnd } = from.decoder;
    switch (opcode) {
      case op.GETK:
        return admitsRead(from, codec.READ_KEY);
      case op.SCAN:
        return admitsRead(from, codec.SCAN_PREFIX);
      case op.XPRT:
        return admitsRead(from, EXPORT_PREFIX);
      case op.HASH: // of a partition it has no key, which is the prefix of all
        return admitsRead(from, HASH_KEY);
      case op.PUTK:
      case op.CASK:
      case op.DELK:
      case op.TTLK:
      case op.INCR:
      case op.LCKK:
      case op.ULKK:
        return this.#admitsWrite(from);
      case op.STGE: // the key comes with the write that names the upload
      case op.LOAD: // each row is checked in bulk-requests.ts
        return (from.user as User).mayAnywhere('write') || refusedAsReader(from);
      case op.ATCH:
        return bindSession(from, bodyStart + codec.ATTACH_SESSION);
      case op.KEEP:
      case op.CLOS:
        return bindSession(from, bodyStart + codec.KEEP_SESSION);
      case op.VINE:
        return admitsGossip(from);
      case op.STAT:
        return bodyEnd === bodyStart || buffer[bodyStart] === codec.StatusOf.node || needs(from, 'admin', 0, 0);
      case op.CLUS: // each command is checked in admin/command-rights.ts
      case op.CNCL: // these three concern only what the caller has already
      case op.WANT:
      case op.DROP:
      case op.BTCH:
      case op.PING:
      case op.TABL:
        return true;
      default:
        replyFail(from, messageId, 'KV_UNKNOWN_OPCODE', `this node does not know ${op.opcodeName(opcode)}`);
        return false;
    }
  }

  #admitsWrite(from: Connection): boolean {
    const { buffer, bodyStart, bodyEnd } = from.decoder;
    const keyStart = bodyStart + WRITE_KEY;
    if (keyStart > bodyEnd) return refusedAsCut(from);
    const keyEnd = keyEndOf(buffer, bodyStart);
    if (keyEnd > bodyEnd) return refusedAsCut(from);
    if (admitsKey(from, keyStart, keyEnd) && admitsFence(from, keyStart, keyEnd)) return true;
    // A write uses its upload up, however it is answered.
    const namesUpload = hasFlag(buffer, bodyStart, WriteFlag.uploaded) && keyEnd + 4 <= bodyEnd;
    if (namesUpload) this.#uploads.drop(from, uploadIn(buffer, bodyStart));
    return false;
  }
}

/** The key or prefix is the rest of the body; the request handler refuses a length field that says otherwise. */
function admitsRead(from: Connection, offset: number): boolean {
  const { bodyStart, bodyEnd } = from.decoder;
  return bodyStart + offset > bodyEnd ? refusedAsCut(from) : needs(from, 'read', bodyStart + offset, bodyEnd);
}

/** Without a key nothing is written, and gossip/node/change-pages.ts leaves out what the user may not read. */
function admitsGossip(from: Connection): boolean {
  const { buffer, bodyStart, bodyEnd } = from.decoder;
  const start = bodyStart + VINE_KEY;
  const end = vineKeyEnd(buffer, bodyStart, bodyEnd);
  if (end < 0) return refusedAsCut(from);
  const right = buffer[bodyStart + VINE_COMMAND] === VineCommand.set ? 'write' : 'read';
  return end === start || needs(from, right, start, end);
}

function admitsKey(from: Connection, start: number, end: number): boolean {
  const { opcode, buffer, bodyStart } = from.decoder;
  // A holder may always let go, also after it has lost the right to lock.
  if (opcode === op.ULKK && !hasFlag(buffer, bodyStart, WriteFlag.store)) return true;
  if (!needs(from, opcode === op.LCKK ? 'lock' : 'write', start, end)) return false;
  // Clients ask for the value with every lock unless told otherwise: a user that may not read it gets the lock alone.
  if (opcode === op.LCKK && !from.user?.may('read', buffer, start, end)) {
    buffer[bodyStart + WRITE_FLAGS] = (buffer[bodyStart + WRITE_FLAGS] as number) & ~WriteFlag.wantsValue;
  }
  return opcode !== op.INCR || needs(from, 'read', start, end);
}

/** The answer to a fenced write tells whether the lock is held. */
function admitsFence(from: Connection, keyStart: number, keyEnd: number): boolean {
  const { buffer, bodyStart, bodyEnd } = from.decoder;
  if (!hasFlag(buffer, bodyStart, WriteFlag.fenced)) return true;
  const length = fenceLength(buffer, keyEnd, bodyEnd);
  if (length < 0) return refusedAsCut(from);
  const start = bodyEnd - length;
  const end = lockKeyEnd(bodyEnd);
  return start === end ? needs(from, 'lock', keyStart, keyEnd) : needs(from, 'lock', start, end);
}

/** Puts the owner that the cluster knows in the place of the one that HELO has named. The request handler refuses any other. */
function bindSession(from: Connection, at: number): boolean {
  const { buffer, bodyEnd } = from.decoder;
  if (at + OWNER_BYTES > bodyEnd) return refusedAsCut(from);
  const { alias } = from;
  if (alias?.claimed === hexOf(buffer, at, at + OWNER_BYTES)) buffer.set(alias.owner, at);
  return true;
}

/** The key lies in the frame at hand. */
function needs(from: Connection, right: Right, start: number, end: number): boolean {
  const { buffer, messageId } = from.decoder;
  const user = from.user as User;
  if (user.may(right, buffer, start, end)) return true;
  replyFail(from, messageId, 'KV_FORBIDDEN', forbiddenText(user, right, buffer.subarray(start, end)));
  return false;
}

function refusedAsReader(from: Connection): false {
  const text = `user '${from.user?.name}' has the right 'write' for no key; rights are granted in the nodes' --users file`;
  replyFail(from, from.decoder.messageId, 'KV_FORBIDDEN', text);
  return false;
}

function refusedAsCut(from: Connection): false {
  malformed(from, from.decoder.messageId, op.opcodeName(from.decoder.opcode));
  return false;
}
