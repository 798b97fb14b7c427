/**
 * Finds the longest hold, the longest wait and the stuck locks in the partitions of which this node is primary. The
 * times are on the log's clock, so they continue across a failover. A sweep proceeds in bounded steps.
 */
import { LockMode } from '../../base/lock-mode.ts';
import { displayKey, toDisplayText } from '../../protocol/deadlock-cycle.ts';
import { KEY_LISTED_BYTES_MAX } from '../../protocol/lock-facts.ts';
import type { StuckLockFacts } from '../../protocol/node-facts.ts';
import type { User } from '../access/user.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { holderFacts } from './lock-facts.ts';
import { hasAuthoritativeLocks } from './lock-survey.ts';

const NONE = -1;
/** A lock is stuck if one holder has blocked waiters for this long. */
const STUCK_WAIT_MS = 60_000;
/** The time after which a held lock is stuck even without waiters, because schedules and `tryLock` never wait. */
const STUCK_HOLD_MS = 3_600_000;
const STUCK_LOCKS_MAX = 5;
const SWEEP_PERIOD_MS = 10_000;
const VISITS_PER_STEP = 5000;
/** Looking up this many bytes of a key counts as one more visit. */
const KEY_BYTES_PER_VISIT = 32;
/** The labels of locks that are meant to be held indefinitely. An ephemeral key has the same meaning. */
const INDEFINITE_LABELS: ReadonlySet<string> = new Set(['indefinite', 'election', 'register']);
/**
 * The label of the locks of `distribute`. They are held indefinitely too, but their next owner should not wait long.
 */
const ITEM_LABEL = 'distribute';

interface Ages<S> {
  holdMs: number;
  waitMs: number;
  stuck: S[];
}

type Swept = Ages<StuckLockFacts & { readonly id: number; readonly slot: number; readonly request: number }>;

export class LockAges {
  readonly #context: NodeContext;
  #last: Swept = { holdMs: 0, waitMs: 0, stuck: [] };
  #next: Swept = { holdMs: 0, waitMs: 0, stuck: [] };
  /** The partition and the request at which the sweep continues. */
  #id = 0;
  #request = 0;
  #visitsLeft = 0;
  #key: Uint8Array = new Uint8Array(0);
  /** From this monotonic time, the node calls `step` on every tick. */
  dueAtMs: number;

  constructor(context: NodeContext) {
    this.#context = context;
    this.dueAtMs = context.nowMs + SWEEP_PERIOD_MS;
  }

  /** Returns the result of the last sweep, which is current if one step covers all locks. */
  read(user: User | null): Ages<StuckLockFacts> {
    this.step();
    const stuck = this.#last.stuck.flatMap(({ id, request }) => this.#describe(id, request, user) ?? []);
    return { ...this.#last, stuck };
  }

  step(): void {
    const { primaries, nowMs } = this.#context;
    this.dueAtMs = nowMs;
    this.#visitsLeft = VISITS_PER_STEP;
    for (; this.#id < primaries.length; this.#id += 1, this.#request = 0) {
      const partition = primaries[this.#id];
      if (!partition || partition.state.locks.size === 0 || !hasAuthoritativeLocks(partition)) continue;
      for (; this.#request < partition.state.locks.requests.end; this.#request += 1) {
        if (this.#visitsLeft-- <= 0) return;
        this.#visit(partition, this.#request);
      }
    }
    this.#last = this.#next;
    this.#next = { holdMs: 0, waitMs: 0, stuck: [] };
    this.#id = 0;
    this.dueAtMs = nowMs + SWEEP_PERIOD_MS;
  }

  #visit(partition: PartitionPrimary, request: number): void {
    const next = this.#next;
    const holdMs = isItem(partition, request) ? 0 : heldMsOf(partition, request);
    const waitMs = waitedMsOf(partition, request);
    const times = stuckTimesOf(partition, request);
    const last = next.stuck[STUCK_LOCKS_MAX - 1];
    const isListed = times !== null && (last === undefined || worstFirst(times, last) < 0);
    if ((holdMs <= next.holdMs && waitMs <= next.waitMs && !isListed) || this.#isIndefinite(partition, request)) return;
    next.holdMs = Math.max(next.holdMs, holdMs);
    next.waitMs = Math.max(next.waitMs, waitMs);
    if (!isListed) return;
    const found = { ...times, id: partition.id, slot: partition.state.locks.requests.lock(request), request };
    next.stuck = [...next.stuck, found]
      .sort(worstFirst)
      .filter((lock, _, all) => lock === all.find(({ id, slot }) => id === lock.id && slot === lock.slot))
      .slice(0, STUCK_LOCKS_MAX);
  }

  /** Returns true if the request, or the holder that it waits for, is meant to hold its lock indefinitely. */
  #isIndefinite(partition: PartitionPrimary, request: number): boolean {
    const { locks, keys } = partition.state;
    const slot = locks.requests.lock(request);
    const holder = locks.requests.isWaiting(request) ? locks.firstGranted(slot) : request;
    if (INDEFINITE_LABELS.has(locks.requests.label(request)) || INDEFINITE_LABELS.has(locks.requests.label(holder)))
      return true;
    if (isItem(partition, holder)) return !isItem(partition, request);
    if (keys.ephemeralCount === 0) return false;
    const length = this.#copyKey(partition, slot);
    const keySlot = keys.find(this.#key, 0, length);
    return keySlot >= 0 && keys.isEphemeral(keySlot);
  }

  /** Copies a lock's key to `#key`, and returns its length. */
  #copyKey({ state: { locks } }: PartitionPrimary, slot: number): number {
    const length = locks.keyLength(slot);
    if (length > this.#key.length) this.#key = new Uint8Array(2 * length);
    locks.copyKey(slot, this.#key, 0);
    this.#visitsLeft -= Math.ceil(length / KEY_BYTES_PER_VISIT);
    return length;
  }

  /** Describes a stuck lock, or returns null if it has passed on since the sweep. */
  #describe(id: number, holder: number, user: User | null): StuckLockFacts | null {
    const partition = this.#context.primaries[id];
    const times = partition && stuckTimesOf(partition, holder);
    if (!times) return null;
    const { name } = holderFacts(partition, holder);
    const length = this.#copyKey(partition, partition.state.locks.requests.lock(holder));
    const key = Buffer.from(this.#key.buffer, 0, Math.min(length, KEY_LISTED_BYTES_MAX));
    if (user !== null && !user.maySeeLocks(key)) return times;
    return { ...times, key: displayKey(key), key64: key.toString('base64'), holder: toDisplayText(name) };
  }
}

function isItem(partition: PartitionPrimary, request: number): boolean {
  return partition.state.locks.requests.label(request) === ITEM_LABEL;
}

/** Returns how long a request has held its lock. It is 0 in the null mode, which blocks no other request. */
function heldMsOf(partition: PartitionPrimary, request: number): number {
  const { requests } = partition.state.locks;
  if (!requests.isGranted(request) || requests.mode(request) === LockMode.null) return 0;
  return partition.logTimeMs() - requests.sinceMs(request);
}

function waitedMsOf(partition: PartitionPrimary, request: number): number {
  const { locks } = partition.state;
  return locks.isWaiting(request) ? partition.logTimeMs() - locks.waitingSinceMs(request) : 0;
}

/** Returns how long a request has held its lock and blocked others, or null if the lock is not stuck. */
function stuckTimesOf(partition: PartitionPrimary, holder: number): StuckLockFacts | null {
  const { locks } = partition.state;
  const heldMs = heldMsOf(partition, holder);
  if (heldMs < STUCK_WAIT_MS) return null;
  const slot = locks.requests.lock(holder);
  const waiter = locks.firstConverting(slot) === NONE ? locks.firstWaiter(slot) : locks.firstConverting(slot);
  const queuedMs = waiter !== NONE && locks.blocks(holder, waiter) ? waitedMsOf(partition, waiter) : 0;
  if (isItem(partition, holder))
    return queuedMs >= STUCK_WAIT_MS && isItem(partition, waiter) ? { heldMs, waitedMs: queuedMs } : null;
  const waitedMs = Math.max(queuedMs, locks.requests.retriedMs(holder, partition.logTimeMs()));
  return waitedMs >= STUCK_WAIT_MS || heldMs >= STUCK_HOLD_MS ? { heldMs, waitedMs } : null;
}

function worstFirst(a: StuckLockFacts, b: StuckLockFacts): number {
  return b.waitedMs - a.waitedMs || b.heldMs - a.heldMs;
}
