/**
 * Decides whether a request may be sent while earlier requests on its keys are unfinished (R29).
 *
 * A pipelined write names its predecessor, and the primary appends it only after that one. A read among writes is
 * *logged*, which orders it in the same way (R30). Any other read waits for the earlier writes, and makes the later
 * ones wait. It is pipelined behind a read, and is repeated if that read may have been served after it.
 */
import { LISTING_FLAG, OmitFlag, ReadsFlag } from '../../protocol/client-codec.ts';
import { GETK, MGET } from '../../protocol/opcode.ts';
import { TurnFlag } from '../../protocol/turn-codec.ts';
import { FURTHER_PREDECESSORS_MAX, WriteFlag } from '../../protocol/write.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Operation } from '../requests/operation.ts';
import type { Session } from '../requests/session.ts';
import { Access, type KeyUse, Pipelining } from './key-lists.ts';

export const NO_PREDECESSORS: readonly Operation[] = [];

/** Returns true for a write or a logged read, which are the requests that can name each other as predecessors. */
export function hasLogEntry(operation: Operation | null | undefined): boolean {
  return operation?.row.mutates === true || operation?.isLogged === true;
}

/** Returns the unfinished requests that a request must name as its predecessors, up to one more than it can name. */
export function predecessorsOf(request: Operation): readonly Operation[] {
  if (!hasLogEntry(request)) return NO_PREDECESSORS;
  let found = NO_PREDECESSORS;
  for (let use = request.keyUse; use !== null; use = use.sibling) {
    const earlier = use.isIndependent || use.overtakes ? null : use.previous?.operation;
    if (earlier && !found.includes(earlier)) found = found.length === 0 ? [earlier] : [...found, earlier];
    if (found.length > 1 + FURTHER_PREDECESSORS_MAX) break;
  }
  return found;
}

/**
 * Returns true if the reply to a read must be discarded, because an earlier read of its key may return a newer value.
 */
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

/** Returns true if a repeated read could see a write that was called after it. */
export function precedesSentWrite(read: Operation): boolean {
  for (let use = read.keyUse; use !== null; use = use.sibling) if (use.hasSentWrite) return true;
  return false;
}

export function followsRead(operation: Operation): boolean {
  for (let use = operation.keyUse; use !== null; use = use.sibling) if (use.previousRead() !== null) return true;
  return false;
}

/** Returns true if a request may be sent on `link` now. It also decides whether a read is logged. */
export function maySend(operation: Operation, link: NodeLink | null, session: Session): boolean {
  // Once a request has had a sequence number, its successors rely on the predecessors that it names.
  if (operation.row.keys !== null && operation.attachEpoch === 0)
    for (let use = operation.keyUse; use !== null; use = use.sibling)
      use.isIndependent = use.access === Access.check && use.isReadable;
  if (!operation.row.mutates && operation.attempts === 0) {
    operation.isLogged = shouldLog(operation, link);
    if (operation.isLogged && mayPipeline(operation, link, session)) return true;
    operation.isLogged = false;
  }
  if (hasLogEntry(operation)) return mayPipeline(operation, link, session);
  for (let use = operation.keyUse; use !== null; use = use.sibling)
    if (use.previous !== null && !mayRead(operation, use, link)) return false;
  return true;
}

/** Returns true if a write or a logged read can name all its predecessors. */
function mayPipeline(request: Operation, link: NodeLink | null, session: Session): boolean {
  for (let use = request.keyUse; use !== null; use = use.sibling) {
    const { previous } = use;
    if (previous === null || use.isIndependent) continue;
    if (use.overtakes) {
      if (previous.isReadable && !previous.operation?.isLogged) return false;
    } else if (!mayFollow(request, previous, link, session)) return false;
  }
  return request.row.keys === null || predecessorsOf(request).length <= 1 + FURTHER_PREDECESSORS_MAX;
}

/**
 * Returns true for a read that directly follows a write or delays one. The others wait, so that a rare write does not
 * turn all reads of a hot key into log entries.
 */
function shouldLog(read: Operation, link: NodeLink | null): boolean {
  if (link === null || read.sink !== null || read.body !== null) return false;
  if (read.opcode === GETK ? (read.flags & (OmitFlag.mask | LISTING_FLAG)) !== 0 : isTurnRead(read)) return false;
  if (read.keyUse?.pipelining === Pipelining.declined) return false;
  for (let use = read.keyUse; use !== null; use = use.sibling)
    if (use.previous !== null && !use.isIndependent && (use.isAwaited || use.previous.access === Access.write))
      return true;
  return false;
}

/**
 * Chooses the next trial after a read has ended. If the read was declined, that is the next read. If it was an accepted
 * trial, the distance to the next trial doubles.
 */
export function chooseNextTrial(ended: KeyUse): void {
  const distance = hasLogEntry(ended.operation) ? 2 * ended.pipelining : 1;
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
  if (!hasLogEntry(earlier) || previous.pipelining !== Pipelining.full) return false;
  if ((previous.overtakes || previous.isIndependent) && previous.previous !== null) return false;
  // The primary may reject it without a log entry. Then `request` would be repeated, behind a later release or close.
  return !earlier.isLarge && (earlier.flags & WriteFlag.onlyAttempt) === 0;
}

/** Returns true if `earlier` is in flight with a sequence number that `request` can name as its predecessor. */
export function canName(request: Operation, earlier: Operation, link: NodeLink | null, session: Session): boolean {
  if (!isInFlight(earlier, link)) return false;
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
  const { operation, previous, hash } = earlier;
  if (operation === null || !isInFlight(operation, link)) return false;
  if (operation.turnId !== 0 && previous === null) return true;
  const guarded = read.ordering?.overtakes ?? null;
  if (guarded === null || operation.isLarge) return false;
  if (guarded.has(hash)) return hasLogEntry(operation);
  // A write behind a logged read is repeated if the primary declines that read, which may have another key.
  for (let use: KeyUse | null = earlier; use !== null; use = use.previous)
    if (use.access !== Access.write || (use.operation !== null && predecessorsOf(use.operation).length > 1))
      return false;
  return true;
}
