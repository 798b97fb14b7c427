/**
 * Implements breaking locks, which lets an operator take a lock away from its holders (L14).
 *
 * The primary appends a log entry for each broken grant, so that every replica records the loss and its cause. The
 * holder is notified (LOST) on the connection that its session used last, and again if it reconnects or moves to
 * another primary.
 */

import { writeU32 } from '../../base/bytes.ts';
import type { Conversion } from '../../lock/conversions.ts';
import type { LockTable } from '../../lock/lock-table.ts';
import { LOSS_KEY_BYTES_MAX, type Loss, LossCause } from '../../lock/losses.ts';
import { LostCause } from '../../protocol/client-codec.ts';
import { tokenText } from '../../protocol/lock-facts.ts';
import { LOST } from '../../protocol/opcode.ts';
import type { Attachment } from '../../replication/attachments.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import * as layout from '../../replication/entry-layout.ts';
import { Connection } from '../connection/connection.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { endDelayBody } from './lock-delays.ts';

/** The maximum length of the operator's name, in bytes. */
const OPERATOR_NAME_BYTES_MAX = 255;
/** The maximum number of grants that one request breaks. Many shared holders can have the same fencing token. */
const GRANTS_MAX = 1000;
const NONE = -1;
const utf8 = new TextEncoder();

/**
 * Called once when a lock break completes. `losses` lists the grants that were revoked, or is null if the primary's
 * epoch ended and the outcome is unknown.
 */
export type BreakCallback = (losses: readonly Loss[] | null) => void;

interface Pending {
  /**
   * The log position after the last entry of this lock break. The break is complete once the log is applied up to here.
   */
  readonly until: number;
  readonly keyId: string;
  readonly losses: Loss[];
  readonly done: BreakCallback;
}

export class LockBreaks {
  readonly #partition: PartitionPrimary;
  readonly #listener = (loss: Loss): void => this.#onLoss(loss);
  /** The pending breaks in the order of the log, and the same breaks by key. */
  readonly #pending: Set<Pending> = new Set();
  readonly #pendingByKey: Map<string, Set<Pending>> = new Map();

  constructor(partition: PartitionPrimary) {
    this.#partition = partition;
    partition.state.losses.listener = this.#listener;
  }

  /**
   * Starts breaking the grants on `key` that have one of the fencing `tokens`. `by` is the operator's name. Returns
   * false, without calling `done`, if no holder has any of the tokens.
   */
  begin(key: Uint8Array, tokens: ReadonlySet<string>, by: string, done: BreakCallback): boolean {
    const { locks } = this.#partition.state;
    const slot = locks.find(key, 0, key.length);
    const named: { readonly held: number; readonly grants: readonly Conversion[] }[] = [];
    for (let held = slot < 0 ? NONE : locks.firstGranted(slot); held !== NONE; held = locks.grantedAfter(held)) {
      const grants = this.#grantsOf(held, tokens);
      if (grants.length > 0) named.push({ held, grants });
    }
    named.splice(GRANTS_MAX);
    if (named.length === 0) return false;
    const name = utf8.encode(by).subarray(0, OPERATOR_NAME_BYTES_MAX);
    let last = NONE;
    for (const { held, grants } of named)
      for (const { sequence } of grants) last = this.#append(held, sequence, grants[0] as Conversion, name);
    const keyId = keyIdOf(key, key.length);
    const pending = { until: last + 1, keyId, losses: [], done };
    this.#pending.add(pending);
    this.#pendingByKey.set(keyId, (this.#pendingByKey.get(keyId) ?? new Set<Pending>()).add(pending));
    this.#partition.changed();
    return true;
  }

  /**
   * Returns the grants that identify the holder `held`, starting with the one whose token is in `tokens`. Returns an
   * empty array if no token matches.
   *
   * After an upward conversion, the holder can be identified by either its old or its new token. The conversion may be
   * reverted or followed by another before the break is applied, so the break targets both grants and takes effect
   * once. The loss is recorded under the token that the operator specified, so that a retry of the request finds it.
   */
  #grantsOf(held: number, tokens: ReadonlySet<string>): readonly Conversion[] {
    const { locks } = this.#partition.state;
    const isNamed = ({ epoch, operation }: Conversion): boolean => tokens.has(tokenText(epoch, operation));
    const present = locks.grantOf(held);
    const previous = locks.previousGrantOf(held);
    const grants = previous === undefined || previous.sequence === present.sequence ? [present] : [present, previous];
    if (!grants.some(isNamed)) return [];
    return isNamed(present) ? grants : grants.reverse();
  }

  #append(held: number, sequence: number, named: Conversion, by: Uint8Array): number {
    const { state, primary } = this.#partition;
    const { requests } = state.locks;
    const attachment = state.attachments.atSlot(requests.attachment(held));
    const body = attachment === null ? endOfDelay(state.locks, held, by) : breakOf(attachment, sequence, named, by);
    // The flag replaces the grant's recorded outcome. For a very old grant, it would move the session's window instead.
    if (attachment !== null && !state.attachments.outcomes.isOutside(attachment.slot, sequence))
      body[layout.CANCEL_RELEASE] = layout.ReleaseGrant.yes;
    const kind = attachment === null ? EntryKind.endDelay : EntryKind.cancel;
    return primary.append(kind, this.#partition.logTimeMs(), body, 0, body.length);
  }

  /** Completes the break requests whose entries have been applied. */
  onApplied(): void {
    if (this.#pending.size > 0) this.#settle();
  }

  /** Notifies the holder of a lock that the current entry breaks. */
  #onLoss(loss: Loss): void {
    if (loss.cause !== LossCause.broken && loss.cause !== LossCause.delayEnded) return;
    for (const { losses } of this.#pendingByKey.get(keyIdOf(loss.key, loss.keyLength)) ?? []) losses.push(loss);
    const attachment = this.#partition.state.attachments.ofSession(loss.session);
    if (attachment !== undefined) this.#sendLost(attachment, loss);
  }

  #settle(): void {
    for (const pending of this.#pending) {
      if (pending.until > this.#partition.applied) return;
      this.#complete(pending, pending.losses);
    }
  }

  #complete(pending: Pending, losses: readonly Loss[] | null): void {
    this.#pending.delete(pending);
    const ofKey = this.#pendingByKey.get(pending.keyId);
    if (ofKey?.delete(pending) && ofKey.size === 0) this.#pendingByKey.delete(pending.keyId);
    pending.done(losses);
  }

  /**
   * Resends the notice of a session's newest broken lock after the session has moved to another connection, because the
   * earlier notices may have been lost. One repetition stands for all older breaks, because it makes every client verify
   * all its locks in the partition.
   */
  onSessionReconnected(attachment: Attachment): void {
    const breaks = this.#partition.state.losses.breaksOf(attachment.session);
    if (breaks === undefined) return;
    this.#sendLost(attachment, breaks.newest);
    if (breaks.hasEarlier) this.#sendLost(attachment, breaks.newest);
  }

  #sendLost({ slot }: Attachment, { cause, epoch, operation }: Loss): void {
    const via = this.#partition.connectionOf(this.#partition.state.attachments.renewals.connectionId(slot));
    if (cause !== LossCause.broken || !(via instanceof Connection) || via.closed || !via.routes) return;
    via.frames.begin(LOST, 0);
    via.frames.u16(this.#partition.id);
    via.frames.u32(epoch);
    via.frames.u32(operation >>> 0);
    via.frames.u8(LostCause.broken);
    via.frames.end();
  }

  /**
   * Completes all pending breaks with an unknown outcome when the primary's epoch ends. The next primary may still
   * commit their entries (R16).
   */
  end(): void {
    const { losses } = this.#partition.state;
    if (losses.listener === this.#listener) losses.listener = null;
    for (const pending of this.#pending) this.#complete(pending, null);
  }
}

function breakOf({ epoch, operation }: Attachment, sequence: number, named: Conversion, by: Uint8Array): Uint8Array {
  const body = new Uint8Array(layout.CANCEL_BY + by.length);
  writeU32(body, 0, epoch);
  writeU32(body, 4, operation);
  writeU32(body, layout.CANCEL_SEQUENCE, sequence);
  body[layout.CANCEL_BROKEN] = 1;
  writeU32(body, layout.CANCEL_TOKEN, named.epoch);
  writeU32(body, layout.CANCEL_TOKEN + 4, named.operation);
  body.set(by, layout.CANCEL_BY);
  return body;
}

/** Identifies a key by the parts that the record of a loss retains: its length and its first bytes. */
function keyIdOf(key: Uint8Array, length: number): string {
  return `${length}/${String.fromCharCode(...key.subarray(0, LOSS_KEY_BYTES_MAX))}`;
}

/**
 * Builds the body of an entry that ends a lock-delay early. The operator's name after the key distinguishes this entry
 * from a normal expiry, so the name must not be empty.
 */
function endOfDelay(locks: LockTable, held: number, by: Uint8Array): Uint8Array {
  const { requests } = locks;
  const name = by.length === 0 ? utf8.encode('?') : by;
  return endDelayBody(locks, requests.lock(held), requests.tokenEpoch(held), requests.tokenOperation(held), name);
}
