/**
 * A ring buffer of the locks that were most recently lost in one partition, with the cause of each loss, for operators
 * to inspect (L14). A normal release does not count as a loss. The buffer is filled from the partition's log, so it is
 * identical on all replicas. Keys and strings are truncated to bound its size.
 *
 * Losses that leave the buffer stay in an archive, whose capacity the partitions of a node share. Snapshots omit it.
 */
import { assert } from '../base/assert.ts';
import { startsWith } from '../base/bytes.ts';

/** The reasons for losing a lock. These numbers are stored in snapshots and must never change. */
export const LossCause = {
  /** The holder's session expired because its lease was not renewed in time. */
  expired: 1,
  /** The holder's session was closed while it held the lock. */
  closed: 2,
  /** The client gave up the lock because its own lease timer expired before a renewal was acknowledged (L4). */
  givenBack: 3,
  /** An operator forcibly released the lock, or another client stole it (C30). */
  broken: 4,
  /** An operator ended the lock-delay of a lost lock early (L13). */
  delayEnded: 5,
} as const;

export const LOSS_CAUSES = 5;

/** The number of lock losses that a partition retains. */
export const LOSSES_MAX = 64;
/** The length in bytes to which keys are truncated. Names and labels are truncated to LOSS_TEXT_MAX characters. */
export const LOSS_KEY_BYTES_MAX = 256;
export const LOSS_TEXT_MAX = 100;
const LOSS_BYTES = 1024;

export interface Loss {
  readonly cause: number;
  /** The log time at which the lock was lost. */
  readonly atMs: number;
  /** The lock's key, possibly truncated. `keyLength` is its full length. */
  readonly key: Uint8Array;
  readonly keyLength: number;
  /**
   * The fencing token of the lost grant. For a broken lock it is the token that the operator specified, which may be
   * the token from before a conversion.
   */
  readonly epoch: number;
  readonly operation: number;
  readonly mode: number;
  /** The holder's flow ID from its lock request (LCKK), which identifies a sequential task within the client. */
  readonly flow: number;
  /** The log time at which the lock was granted. */
  readonly sinceMs: number;
  /** The lock-delay, which is how long the key stayed locked after the loss, or 0 if there was none (L13). */
  readonly delayMs: number;
  /** The holder's session ID. Like `name` and `label`, it is empty if an operator only ended a lock-delay. */
  readonly session: string;
  readonly name: string;
  readonly label: string;
  /** The name of the client that broke the lock or ended the lock-delay. */
  readonly by: string;
}

/** The maximum number of losses in all archives of a node. It lets one partition retain 32 buffers' worth of losses. */
const ARCHIVED_MAX: number = 31 * LOSSES_MAX;

/** Summarizes the broken locks of one session. */
interface SessionBreaks {
  readonly newest: Loss;
  readonly hasEarlier: boolean;
}

interface Archive {
  readonly losses: Loss[];
  /** Indexes the broken locks of the archive and its buffer by session. An entry ends with its newest loss. */
  readonly breaks: Map<string, SessionBreaks>;
  /** The log time since which the archive is complete. */
  sinceMs: number;
}

/** For each node, the archive that holds each of its archived losses, oldest first. */
const archiveOrders: WeakMap<object, Archive[]> = new WeakMap();

export class Losses {
  readonly #archive: Archive = { losses: [], breaks: new Map(), sinceMs: 0 };
  readonly #archiveOrder: Archive[];
  readonly #ring: Loss[] = [];
  /** The total number of losses recorded, including those that have been evicted from the buffer. */
  added = 0;
  /** The log time since which the record of losses is complete, or 0 if no log entry has been applied yet. */
  sinceMs = 0;

  /** Receives each new loss. One entry can cause more losses than the buffer retains. */
  listener: ((loss: Loss) => void) | null = null;

  /**
   * Creates an empty history. Instances with the same `node`, which can be any object, share the capacity of their
   * archives.
   */
  constructor(node: object = {}) {
    this.#archiveOrder = archiveOrders.get(node) ?? [];
    archiveOrders.set(node, this.#archiveOrder);
  }

  get bytes(): number {
    return (this.#ring.length + this.#archive.losses.length) * LOSS_BYTES;
  }

  /** Like `sinceMs`, but including the archive. */
  get knownSinceMs(): number {
    return this.#archive.losses.length > 0 ? this.#archive.sinceMs : this.sinceMs;
  }

  add(loss: Loss): void {
    const truncated = truncateLoss(loss);
    if (this.#ring.length < LOSSES_MAX) this.#ring.push(truncated);
    else {
      const at = this.added % LOSSES_MAX;
      this.#moveToArchive(this.#ring[at] as Loss, loss);
      this.sinceMs = (this.#ring[at] as Loss).atMs;
      this.#ring[at] = truncated;
    }
    this.added += 1;
    this.#index(truncated);
    this.listener?.(truncated);
  }

  #index(loss: Loss): void {
    const { breaks } = this.#archive;
    if (loss.cause === LossCause.broken)
      breaks.set(loss.session, { newest: loss, hasEarlier: breaks.has(loss.session) });
  }

  /** Summarizes the recorded breaks of a session's locks in constant time. Returns undefined if there are none. */
  breaksOf(session: string): SessionBreaks | undefined {
    return this.#archive.breaks.get(session);
  }

  #moveToArchive(loss: Loss, newest: Loss): void {
    // A session that fills the buffer in one step may have lost further locks without a record (session-ends.ts).
    const mayHaveGap = loss.atMs === newest.atMs && loss.session === newest.session;
    this.#archive.sinceMs = mayHaveGap ? loss.atMs : this.knownSinceMs;
    this.#archive.losses.push(loss);
    if (this.#archiveOrder.push(this.#archive) <= ARCHIVED_MAX) return;
    const oldest = this.#archiveOrder.shift() as Archive;
    const dropped = oldest.losses.shift() as Loss;
    oldest.sinceMs = Math.max(oldest.sinceMs, dropped.atMs);
    if (oldest.breaks.get(dropped.session)?.newest === dropped) oldest.breaks.delete(dropped.session);
  }

  /** Returns the losses of the archive and the buffer, oldest first. */
  all(): Loss[] {
    return [...this.#archive.losses, ...this.from(0)];
  }

  /** Yields the losses in the buffer, oldest first, skipping the first `count` losses ever recorded. */
  *from(count: number): Generator<Loss> {
    const oldest = this.added - this.#ring.length;
    for (let number = Math.max(count, oldest); number < this.added; number += 1)
      yield this.#ring[number % LOSSES_MAX] as Loss;
  }

  /** Returns the latest losses of the lock on `key`, newest first. */
  of(key: Uint8Array): Loss[] {
    return this.all()
      .filter((loss) => matchesKey(loss, key))
      .slice(-LOSSES_MAX)
      .reverse();
  }

  // ---- for snapshots

  /**
   * Restores the buffer from a snapshot. `added` is the total number of losses, and `remembered` holds the most recent
   * ones, oldest first.
   */
  restore(added: number, sinceMs: number, remembered: readonly Loss[]): void {
    assert(remembered.length === Math.min(added, LOSSES_MAX), 'snapshot has the wrong number of lost locks');
    this.added = added;
    this.sinceMs = sinceMs;
    const oldest = added - remembered.length;
    for (const [at, loss] of remembered.entries()) this.#ring[(oldest + at) % LOSSES_MAX] = loss;
    for (const loss of remembered) this.#index(loss);
  }
}

function truncateLoss(loss: Loss): Loss {
  return {
    ...loss,
    key: loss.key.slice(0, LOSS_KEY_BYTES_MAX),
    name: truncateText(loss.name),
    label: truncateText(loss.label),
    by: truncateText(loss.by),
  };
}

/** Truncates a string and replaces a split surrogate pair, so that the result survives a UTF-8 round trip unchanged. */
function truncateText(text: string): string {
  return text.slice(0, LOSS_TEXT_MAX).toWellFormed();
}

/** Returns true if a loss concerns the key `wanted`. A truncated key is compared by its prefix and its full length. */
function matchesKey({ key, keyLength }: Loss, wanted: Uint8Array): boolean {
  return keyLength === wanted.length && startsWith(wanted, key);
}
