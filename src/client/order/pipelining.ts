/**
 * Decides whether a request may be sent while earlier requests on its keys are unfinished (R29).
 *
 * A pipelined write names its predecessor, and the primary appends it only after that one. A read among writes is *logged*,
 * which orders it in the same way (R30). Any other read waits for the earlier writes, and makes the later ones wait. It is
 * pipelined behind a read, and is repeated if that read may have been served after it.
 */
import { VERSION_6, VERSION_7 } from '../../base/versions.ts';
import { LISTING_FLAG, OmitFlag, ReadsFlag } from '../../protocol/client-codec.ts';
import { GETK, MGET } from '../../protocol/opcode.ts';
import { TurnFlag } from '../../protocol/turn-codec.ts';
import { WriteFlag } from '../../protocol/write.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Operation } from '../requests/operation.ts';
import type { Session } from '../requests/session.ts';
import { Access, type KeyUse, Pipelining } from './key-lists.ts';

/** Returns the unfinished request that a write or a logged read must name as its predecessor, or null if there is none. */
export function predecessorOf(write: Operation): Operation | null {
  for (let use = write.keyUse; use !== null; use = use.sibling)
    if (use.previous !== null && (use.access === Access.write || write.isLogged) && !use.overtakes)
      return use.previous.operation;
  return null;
}

/** Returns true if the reply to a read must be discarded, because an earlier read of its key may return a newer value. */
export function isEarlyRead(operation: Operation): boolean {
  const use = operation.keyUse;
  if (use === null || use.access !== Access.read || operation.isLogged) return false;
  return use.isAhead || (!use.isAlone && followsRead(operation));
}

/** Returns true for a write that a later read of one of its keys has to wait for. */
export function delaysRead(operation: Operation): boolean {
  for (let use = operation.keyUse; use !== null; use = use.sibling)
    if (use.access === Access.write && use.isAwaited && use.next !== null) return true;
  return false;
}

export function followsRead(operation: Operation): boolean {
  for (let use = operation.keyUse; use !== null; use = use.sibling) if (use.previousRead() !== null) return true;
  return false;
}

/** Returns true if a request may be sent on `link` now. It also decides whether a read is logged. */
export function maySend(operation: Operation, link: NodeLink | null, session: Session): boolean {
  if (operation.opcode === GETK && operation.attempts === 0) operation.isLogged = shouldLog(operation, link, session);
  for (let use = operation.keyUse; use !== null; use = use.sibling) {
    const { previous } = use;
    if (previous === null) continue;
    if (use.access !== Access.write && !operation.isLogged) {
      if (!mayRead(operation, use, link)) return false;
    } else if (use.overtakes) {
      if (previous.isReadable && !previous.operation?.isLogged) return false;
    } else if (!mayFollow(operation, previous, link, session) || predecessorOf(operation) !== previous.operation)
      return false;
  }
  return true;
}

/**
 * Returns true for a read that directly follows a write or delays one. The others wait, so that a rare write does not turn
 * all reads of a hot key into log entries.
 */
function shouldLog(read: Operation, link: NodeLink | null, session: Session): boolean {
  const use = read.keyUse;
  if (!use?.previous || use.pipelining === Pipelining.declined || link === null || link.version < VERSION_7)
    return false;
  if ((read.flags & (OmitFlag.mask | LISTING_FLAG)) !== 0 || read.sink !== null || read.body !== null) return false;
  return (use.isAwaited || use.previous.access === Access.write) && mayFollow(read, use.previous, link, session);
}

/** Marks the next read after a declined one as a trial, or a read twice as far away after an accepted trial. */
export function chooseNextTrial(ended: KeyUse): void {
  const distance = ended.operation?.isLogged ? 2 * ended.pipelining : 1;
  for (let use = ended.next, left = distance; use?.pipelining === Pipelining.full && left > 0; use = use.next)
    if (use.access !== Access.write && --left === 0) use.pipelining = distance;
}

function mayRead(operation: Operation, use: KeyUse, link: NodeLink | null): boolean {
  if (!use.isReadable) return isTurnRead(operation) && isOrderedByPrimary(operation, use.previous as KeyUse, link);
  const earlier = use.access === Access.read ? (use.previousRead()?.operation ?? null) : null;
  if (earlier?.isLogged) return false;
  // The replies to reads with different consistency levels would overtake each other.
  return earlier === null || (isInFlight(earlier, link) && ((earlier.flags ^ operation.flags) & ReadsFlag.mask) === 0);
}

/** Returns true if a write or a logged read can be pipelined behind `previous`. */
function mayFollow(request: Operation, previous: KeyUse, link: NodeLink | null, session: Session): boolean {
  const earlier = previous.operation;
  if (earlier === null || request.isLarge || !canName(request, earlier, link, session)) return false;
  if (earlier.isLogged) return previous.pipelining === Pipelining.full;
  if (previous.access !== Access.write || (previous.overtakes && previous.previous !== null)) return false;
  // The primary may reject it without a log entry. Then `request` would be repeated, behind a later release or close.
  return !earlier.isLarge && (earlier.flags & WriteFlag.onlyAttempt) === 0;
}

/** Returns true if `earlier` is in flight with a sequence number that `request` can name as its predecessor. */
export function canName(request: Operation, earlier: Operation, link: NodeLink | null, session: Session): boolean {
  if (link === null || link.version < VERSION_6 || !isInFlight(earlier, link)) return false;
  const { partition } = request;
  return earlier.partition === partition && session.at(partition).is(earlier.attachEpoch, earlier.attachOperation);
}

function isInFlight(operation: Operation, link: NodeLink | null): boolean {
  return link !== null && link.pending.get(operation.messageId) === operation;
}

export function isTurnRead({ opcode, flags }: Operation): boolean {
  return opcode === MGET && (flags & TurnFlag.named) !== 0;
}

/**
 * Returns true if the read of a turn need not wait for the request before it, because that request is in flight on the
 * same connection and the primary orders the two. The primary serves the read after:
 *
 * - the commit of the previous turn, if no other use of the key precedes that commit (C40);
 * - a write that is not large, if the read is a later read of a guarded turn. The exception is a write that the turn's
 *   own guard delays, and waiting for that write would outlast the guard (C42).
 */
function isOrderedByPrimary(read: Operation, earlier: KeyUse, link: NodeLink | null): boolean {
  const { operation, previous, access, hash } = earlier;
  if (operation === null || !isInFlight(operation, link)) return false;
  if (operation.turnId !== 0 && previous === null) return true;
  const guarded = read.ordering?.overtakes ?? null;
  if (guarded === null || operation.isLarge) return false;
  if (guarded.has(hash)) return access === Access.write || operation.isLogged;
  // A write behind a logged read is repeated if the primary declines that read.
  for (let use: KeyUse | null = earlier; use !== null; use = use.previous)
    if (use.access !== Access.write) return false;
  return true;
}
