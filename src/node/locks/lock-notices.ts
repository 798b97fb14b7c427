/**
 * Holders that want to hear when they stand in somebody's way (L7, the blocking AST of VMS): WANT registers one, WNTD tells it,
 * once for each mode while somebody waits. Known to the primary alone: a holder that listens says so again to the next one.
 */
import { isCompatible, LOCK_MODES } from '../../base/lock-mode.ts';
import type { LockTable } from '../../lock/lock-table.ts';
import { WNTD } from '../../protocol/opcode.ts';
import { Connection } from '../connection/connection.ts';
import type { ReplyTarget } from '../connection/reply.ts';

const NONE = -1;
/** For a lock with more holders than this, further waiters in an announced mode do not visit the holders again. */
const REVISITED_HOLDERS_MAX = 16;

interface Watch {
  readonly to: Connection;
  readonly operation: number;
  /** A bit for each mode. */
  sent: number;
}

export class LockNotices {
  readonly #partition: number;
  readonly #locks: LockTable;
  /** By the request that is granted. */
  readonly #watches: Map<number, Watch> = new Map();
  /** By lock slot: a bit for each mode that all its holders were notified of. Only for locks with many holders. */
  readonly #announced: Map<number, number> = new Map();

  constructor(partition: number, locks: LockTable) {
    this.#partition = partition;
    this.#locks = locks;
  }

  /**
   * `to` is told from now on who waits for what `held` holds; at once, if somebody does. A peer that hands requests on, for one
   * that does not find primaries itself, has nobody to tell.
   */
  watch(held: number, to: ReplyTarget): void {
    if (!(to instanceof Connection) || !to.routes) return;
    const locks = this.#locks;
    this.#watches.set(held, { to, operation: locks.requests.tokenOperation(held), sent: 0 });
    const slot = locks.requests.lock(held);
    const modes = locks.wanted.ofAll(slot);
    for (let mode = 0; mode < LOCK_MODES; mode += 1) if ((modes & (1 << mode)) !== 0) this.#tell(held, mode);
    const announced = this.#announced.get(slot);
    if (announced !== undefined) this.#announced.set(slot, announced & modes);
  }

  /** Somebody waits from now on. */
  queued(request: number): void {
    if (this.#watches.size === 0) return;
    const locks = this.#locks;
    const slot = locks.requests.lock(request);
    const isAlone = (locks.firstWaiter(slot) === request && locks.waiterAfter(request) === NONE) || this.#isOnly(slot);
    const mode = locks.wantedMode(request);
    const announced = isAlone ? 0 : (this.#announced.get(slot) ?? 0);
    if ((announced & (1 << mode)) !== 0) return;
    let holders = 0;
    for (let held = locks.firstGranted(slot); held !== NONE; held = locks.grantedAfter(held), holders += 1) {
      const watch = this.#watches.get(held);
      if (watch !== undefined && isAlone) watch.sent = 0;
      if (held !== request) this.#tell(held, mode);
    }
    // A holder is not notified of its own conversion, so the next waiter in that mode may still have to notify it.
    const isAnnounced =
      holders > REVISITED_HOLDERS_MAX &&
      (!this.#watches.has(request) || isCompatible(mode, locks.requests.mode(request)));
    if (isAnnounced) this.#announced.set(slot, announced | (1 << mode));
    else if (isAlone) this.#announced.delete(slot);
  }

  /** Nobody waits but one that converts. */
  #isOnly(slot: number): boolean {
    const first = this.#locks.firstConverting(slot);
    return this.#locks.firstWaiter(slot) === NONE && first !== NONE && this.#locks.convertingAfter(first) === NONE;
  }

  /** Connections that are gone, and those whose grant is, are kept no longer. */
  forgetGone(): void {
    for (const slot of this.#announced.keys())
      if (this.#locks.firstWaiter(slot) === NONE && this.#locks.firstConverting(slot) === NONE)
        this.#announced.delete(slot);
    if (this.#watches.size === 0) return;
    for (const [held, watch] of this.#watches) if (!this.#isHeard(held, watch)) this.#watches.delete(held);
  }

  #isHeard(held: number, { to, operation }: Watch): boolean {
    const { requests } = this.#locks;
    return !to.closed && requests.isGranted(held) && requests.tokenOperation(held) === operation;
  }

  #tell(held: number, mode: number): void {
    const watch = this.#watches.get(held);
    if (watch === undefined) return;
    const { requests } = this.#locks;
    const epoch = requests.tokenEpoch(held);
    const operation = requests.tokenOperation(held);
    if (!this.#isHeard(held, watch)) return void this.#watches.delete(held);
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
