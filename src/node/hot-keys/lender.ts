/**
 * Hands out cached copies of keys from their primary (P3). Like a read, this requires a valid lease (R12).
 *
 * The primary tracks which nodes and clients hold a copy, so that it can push new values to them and direct readers to
 * them. Correctness does not depend on these records, and they are discarded when the epoch ends.
 */
import { FixedQueue } from '../../base/fixed-queue.ts';
import { NO_MEMBER } from '../../cluster/cluster-map.ts';
import type { KeyListener } from '../../state/operations/key-listeners.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { LeasedReplies } from '../partition/leased-replies.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { bytesInMap, KeyMap } from './key-map.ts';
import { isBackedUp, Loan, UNFIT, UNSETTLED } from './loan.ts';

/**
 * The memory limit for the records of who holds a cached copy (P6). Clients are recorded only up to half of the limit,
 * which leaves space for nodes.
 */
const BYTES_MAX: number = 32 * 1024 * 1024;
const HOLDER_BYTES = 64;
const MOST_LENT = 256;
/** A node that has not renewed its copy for this long is assumed to have dropped it. */
const NODE_SILENT_MS = 1000;
/**
 * The work budget of one round of updates. Each frame costs one unit, plus one per KiB. A key with very many holders is
 * sent only to as many as fit in this budget.
 */
const ROUND_UNITS_MAX = 2048;
const UNITS_PER_MS = 10;
const PAUSE_MS_MIN = 10;

export class Lender {
  readonly loans: KeyMap<Loan>;
  readonly newValues: NewValues;
  bytes = 0;
  /** The cached keys with the most holders, as of the last sweep. */
  mostLent: readonly Loan[] = [];
  /** The number of copies handed out to nodes and to clients so far, including renewals. */
  readonly lent: { node: number; client: number } = { node: 0, client: 0 };
  /** The partitions with cached keys, each with the function that unregisters this lender's key-change listener. */
  readonly #listeners: Map<PartitionPrimary, () => void> = new Map();
  readonly #context: NodeContext;
  readonly #leased: Pick<LeasedReplies, 'may'>;

  constructor(context: NodeContext, leased: Pick<LeasedReplies, 'may'>) {
    this.#context = context;
    this.#leased = leased;
    this.loans = new KeyMap(context.arena);
    this.newValues = new NewValues(context);
  }

  #canLend(primary: PartitionPrimary, to: ReplyTarget): boolean {
    if (this.#context.settings.hotCopyMs === 0 || to.closed) return false;
    return primary.serving && this.#leased.may(primary.lease, to);
  }

  /**
   * Replies to a cached read with the value and a list of nodes that hold a copy. Returns false if no node holds one,
   * or if the request must be served as a normal read.
   */
  name(
    primary: PartitionPrimary,
    to: ReplyTarget,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    const loan = this.loans.get(bytes, start, end);
    if (loan?.primary !== primary || loan.nodes.length === 0 || !this.#canLend(primary, to)) return false;
    const slot = loan.find();
    if (slot <= UNFIT) return false;
    loan.reply(to.frames, messageId, slot, 0, this.#context.members.self);
    return true;
  }

  /**
   * Replies to a cached read with a copy for the client's near cache, even if there is no memory to record the client
   * as a holder. Returns false if the request must be served as a normal read.
   */
  lendToClient(
    primary: PartitionPrimary,
    to: ReplyTarget,
    messageId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    if (!this.#canLend(primary, to)) return false;
    const { settings, members } = this.#context;
    const loan = this.#loanOf(primary, bytes, start, end);
    const slot = loan.find();
    if (slot <= UNFIT) return false;
    this.#recordHolder(loan, to, settings.hotCopyMs, BYTES_MAX / 2);
    loan.reply(to.frames, messageId, slot, settings.hotCopyMs, members.self);
    this.lent.client += 1;
    return true;
  }

  /** Replies to another node's request for a copy of a key (BORW). */
  lendToNode(primary: PartitionPrimary, to: ReplyTarget, messageId: number, key: Uint8Array): void {
    const loan = this.#loanOf(primary, key, 0, key.length);
    const slot = this.#canLend(primary, to) && !isBackedUp(to) ? loan.find() : UNFIT;
    loan.send(to.frames, messageId, slot, this.#context.settings.hotCopyMs);
    if (slot <= UNFIT) return;
    this.#recordHolder(loan, to, NODE_SILENT_MS, BYTES_MAX);
    this.#listNodes(loan);
    this.lent.node += 1;
  }

  /** Returns the key's `Loan`, creating one if necessary. A new `Loan` is stored only once it has a holder. */
  #loanOf(primary: PartitionPrimary, bytes: Uint8Array, start: number, end: number): Loan {
    const loan = this.loans.get(bytes, start, end);
    if (loan?.primary === primary) return loan;
    if (loan !== null) this.#forget(loan);
    return new Loan(bytes.slice(start, end), primary);
  }

  #recordHolder(loan: Loan, holder: ReplyTarget, forMs: number, bytesMax: number): void {
    const { memory, nowMs } = this.#context;
    if (!loan.holders.has(holder)) {
      const isNew = loan.holders.size === 0;
      const needed = HOLDER_BYTES + (isNew ? bytesInMap(loan.key.length) : 0);
      if (this.bytes + needed > bytesMax || !memory.reserveSpare(needed)) return;
      this.bytes += needed;
      if (isNew) this.loans.add(loan);
      this.#listenTo(loan.primary);
    }
    loan.holders.set(holder, nowMs + forMs);
  }

  #listNodes(loan: Loan): void {
    const nodes = new Set<number>();
    for (const { peer } of loan.holders.keys()) if (peer >= 0) nodes.add(this.#context.peers[peer]?.slot ?? NO_MEMBER);
    nodes.delete(NO_MEMBER);
    loan.nodes = [...nodes];
  }

  #forget(loan: Loan): void {
    this.bytes -= bytesInMap(loan.key.length) + loan.holders.size * HOLDER_BYTES;
    loan.holders.clear();
    this.loans.delete(loan);
  }

  #listenTo(primary: PartitionPrimary): void {
    if (this.#listeners.has(primary)) return;
    const listener: KeyListener = (_change, bytes, start, end) => {
      const loan = primary.ended ? null : this.loans.get(bytes, start, end);
      if (loan === null) return;
      loan.stamp();
      this.newValues.add(loan);
    };
    const { keyListeners } = primary.state;
    keyListeners.add(listener);
    this.#listeners.set(primary, () => keyListeners.remove(listener));
  }

  /**
   * Removes the holders whose copies have expired, and stops listening for writes on partitions that no longer have
   * cached keys.
   */
  sweep(): void {
    const { nowMs } = this.#context;
    for (const remove of this.#listeners.values()) remove();
    this.#listeners.clear();
    for (const loan of this.loans.values()) {
      for (const [holder, untilMs] of loan.holders) {
        if (nowMs < untilMs && !holder.closed && !loan.primary.ended) continue;
        loan.holders.delete(holder);
        this.bytes -= HOLDER_BYTES;
      }
      if (loan.nodes.length > 0) this.#listNodes(loan);
      if (loan.holders.size === 0) this.#forget(loan);
      else this.#listenTo(loan.primary);
    }
    this.mostLent = this.loans
      .values()
      .sort((one, other) => other.holders.size - one.holders.size)
      .slice(0, MOST_LENT);
  }
}

/**
 * Pushes the new values of hot keys to the nodes and clients that cache them (P2). This is best effort, and no write
 * waits for it (P1). It runs on a timer, sends only the latest value, skips congested connections, and pauses in
 * proportion to how much it has sent.
 */
class NewValues {
  /** The number of update frames sent so far. */
  sent = 0;
  readonly #context: NodeContext;
  readonly #changed: FixedQueue<Loan> = new FixedQueue();
  #isScheduled = false;
  #pausedUntilMs = 0;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  add(loan: Loan): void {
    if (loan.isChanged) return;
    loan.isChanged = true;
    this.#changed.push(loan);
    if (!this.#isScheduled) this.#schedule();
  }

  #schedule(): void {
    this.#isScheduled = true;
    this.#context.ports.timers.after(this.#pausedUntilMs - this.#context.nowMs, () => this.#round());
  }

  #round(): void {
    const nowMs = this.#context.touch();
    let units = 0;
    for (let left = this.#changed.size; left > 0 && units < ROUND_UNITS_MAX; left -= 1)
      units += this.#send(this.#changed.shift() as Loan);
    this.#pausedUntilMs = nowMs + Math.max(PAUSE_MS_MIN, units / UNITS_PER_MS);
    this.#isScheduled = false;
    if (this.#changed.size > 0) this.#schedule();
  }

  /** Sends the key's current value to the holders of copies. Returns the work units spent. */
  #send(loan: Loan): number {
    const { settings, stopping } = this.#context;
    loan.isChanged = false;
    if (stopping || !loan.primary.serving || loan.holders.size === 0) return 0;
    const slot = loan.find();
    if (slot === UNSETTLED) {
      this.add(loan);
      return 1;
    }
    let units = 0;
    for (const to of loan.holders.keys()) {
      if (units >= ROUND_UNITS_MAX) break;
      if (isBackedUp(to)) continue;
      loan.send(to.frames, 0, slot, settings.hotCopyMs);
      units += 1 + (to.frames.frameBytes >>> 10);
      this.sent += 1;
    }
    return units;
  }
}
