/**
 * Notifies lock holders when they block another request, like the blocking AST of the VMS lock manager (L7).
 *
 * A holder subscribes with WANT and is notified with WNTD, once per requested mode for as long as the lock has waiters.
 * Subscriptions are not replicated, so holders subscribe again after a failover.
 */
import { isCompatible, LOCK_MODES } from '../../base/lock-mode.ts';
import type { LockTable } from '../../lock/lock-table.ts';
import { WNTD } from '../../protocol/opcode.ts';
import { Connection } from '../connection/connection.ts';
import type { ReplyTarget } from '../connection/reply.ts';

const NONE = -1;
/**
 * For a lock with more holders than this, the primary remembers which modes the holders were notified of, so that each
 * new waiter does not cause another pass over all holders.
 */
const REVISITED_HOLDERS_MAX = 16;

interface Watch {
  readonly to: Connection;
  readonly epoch: number;
  readonly operation: number;
  /** A bitmask of the lock modes of which this holder has been notified. */
  sent: number;
}

export class LockNotices {
  readonly #partition: number;
  readonly #locks: LockTable;
  /** The subscriptions, keyed by the holder's lock request. */
  readonly #watches: Map<number, Watch> = new Map();
  /**
   * For each lock slot, a bitmask of the modes of which all holders have been notified. Only locks with many holders
   * have an entry.
   */
  readonly #announced: Map<number, number> = new Map();

  constructor(partition: number, locks: LockTable) {
    this.#partition = partition;
    this.#locks = locks;
  }

  /**
   * Subscribes `to` to notifications about requests that the grant `held` blocks, and notifies it immediately of
   * existing waiters. Does nothing for forwarded requests, because notifications cannot be routed back to their client.
   */
  watch(held: number, to: ReplyTarget): void {
    if (!(to instanceof Connection) || !to.routes) return;
    const locks = this.#locks;
    this.#watches.set(held, {
      to,
      epoch: locks.requests.tokenEpoch(held),
      operation: locks.requests.tokenOperation(held),
      sent: 0,
    });
    const slot = locks.requests.lock(held);
    const modes = locks.wanted.ofAll(slot);
    for (let mode = 0; mode < LOCK_MODES; mode += 1) if ((modes & (1 << mode)) !== 0) this.#notify(held, mode);
    const announced = this.#announced.get(slot);
    if (announced !== undefined) this.#announced.set(slot, announced & modes);
  }

  /**
   * Takes over the subscriptions of this node's previous epoch. Clients see no new primary, so they do not renew them.
   */
  inherit(previous: LockNotices | undefined): void {
    if (previous === undefined || previous.#locks !== this.#locks) return;
    for (const [held, watch] of previous.#watches) if (this.#isActive(held, watch)) this.#watches.set(held, watch);
  }

  /** Notifies the subscribed holders that block a newly queued lock request. */
  queued(request: number): void {
    if (this.#watches.size === 0) return;
    const locks = this.#locks;
    const slot = locks.requests.lock(request);
    const isAlone =
      (locks.firstWaiter(slot) === request && locks.waiterAfter(request) === NONE) || this.#hasOnlyOneConversion(slot);
    const mode = locks.wantedMode(request);
    const announced = isAlone ? 0 : (this.#announced.get(slot) ?? 0);
    if ((announced & (1 << mode)) !== 0) return;
    let holders = 0;
    for (let held = locks.firstGranted(slot); held !== NONE; held = locks.grantedAfter(held), holders += 1) {
      const watch = this.#watches.get(held);
      if (watch !== undefined && isAlone) watch.sent = 0;
      if (held !== request) this.#notify(held, mode);
    }
    // A holder is not notified of its own conversion, so the next waiter in that mode may still have to notify it.
    const isAnnounced =
      holders > REVISITED_HOLDERS_MAX &&
      (!this.#watches.has(request) || isCompatible(mode, locks.requests.mode(request)));
    if (isAnnounced) this.#announced.set(slot, announced | (1 << mode));
    else if (isAlone) this.#announced.delete(slot);
  }

  /** Returns true if the lock's only waiting request is a single conversion. */
  #hasOnlyOneConversion(slot: number): boolean {
    const first = this.#locks.firstConverting(slot);
    return this.#locks.firstWaiter(slot) === NONE && first !== NONE && this.#locks.convertingAfter(first) === NONE;
  }

  /** Removes the subscriptions whose connection has closed or whose grant has ended. */
  removeObsolete(): void {
    for (const slot of this.#announced.keys())
      if (this.#locks.firstWaiter(slot) === NONE && this.#locks.firstConverting(slot) === NONE)
        this.#announced.delete(slot);
    if (this.#watches.size === 0) return;
    for (const [held, watch] of this.#watches) if (!this.#isActive(held, watch)) this.#watches.delete(held);
  }

  #isActive(held: number, { to, epoch, operation }: Watch): boolean {
    const { requests } = this.#locks;
    return !to.closed && requests.isGranted(held) && requests.hasToken(held, epoch, operation);
  }

  #notify(held: number, mode: number): void {
    const watch = this.#watches.get(held);
    if (watch === undefined) return;
    const { requests } = this.#locks;
    const epoch = requests.tokenEpoch(held);
    const operation = requests.tokenOperation(held);
    if (!this.#isActive(held, watch)) return void this.#watches.delete(held);
    if (isCompatible(mode, requests.mode(held)) || (watch.sent & (1 << mode)) !== 0) return;
    watch.sent |= 1 << mode;
    const { frames } = watch.to;
    frames.begin(WNTD, 0);
    frames.u16(this.#partition);
    frames.u32(epoch);
    frames.u32(operation >>> 0);
    frames.u8(mode);
    frames.u32(requests.sequence(held));
    frames.end();
  }
}
