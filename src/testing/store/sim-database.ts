/**
 * The contents of a simulated durable store: either one machine's local file or the cluster's shared database. The data
 * survives node restarts. Operations here are instantaneous; sim-store.ts adds latency and failures.
 */
import { pushAll } from '../../base/arrays.ts';
import { compareRevisions, NO_REVISION, type Revision, revisionText } from '../../base/revision.ts';
import {
  type BatchPart,
  type Claim,
  type HeartbeatRow,
  type RejectedRow,
  type Rescue,
  type Roster,
  type StoredCopy,
  StoreError,
  type StoreIdentity,
} from '../../durable/store-port.ts';
import { haveSameOrigin } from '../../protocol/cluster-id.ts';
import { keyOf, nameOf, type SimRow } from './sim-rows.ts';

export interface SimCopy extends StoredCopy {
  /** The stored rows, by key. */
  readonly rows: ReadonlyMap<string, SimRow>;
}

const NO_ERASURE = { id: '', keys: [], stepsLeft: 0 };

export class SimDatabase {
  /** The stored copy of each partition. Copies are immutable, so a write replaces the entry. */
  copies: Map<number, SimCopy> = new Map();
  rosters: readonly Roster[] = [];
  readonly nodes: Map<string, HeartbeatRow> = new Map();
  /** For each locked partition, a function that returns true while the transaction holding the lock is still open. */
  readonly locks: Map<number, () => boolean> = new Map();
  /** Returns true if the database rejects the row with this key, as for a constraint violation (S13). */
  refuses: (key: string) => boolean = () => false;
  /** True if the database file is corrupt. Every call then fails until the node moves the file aside (S24). */
  isUnreadable = false;
  /** True if a fault has ever removed or corrupted committed data in this database. */
  wasHarmed = false;
  /** The keys whose rows were saved to a backup file before being overwritten or dropped (S19). */
  readonly rescued: string[] = [];
  /** The latest erasure. It leaves the values of the `keys` that were stored when it started (S41). */
  erasure: { readonly id: string; readonly keys: readonly string[]; stepsLeft: number } = NO_ERASURE;
  #owner: StoreIdentity | null = null;
  /** The highest revision that was ever committed for each partition. */
  readonly #highest: Map<number, Revision> = new Map();
  /** The highest committed revision of each partition at the time when a backup was last restored. */
  #highestAtRestore: Map<number, Revision> = new Map();

  copyOf(partition: number): SimCopy {
    return this.copies.get(partition) ?? { partition, writerEpoch: 0, writer: '', mark: null, rows: new Map() };
  }

  highestOf(partition: number): Revision {
    return this.#highest.get(partition) ?? NO_REVISION;
  }

  /** Returns true if a backup was restored after the revision `change` had been stored, so the change may be lost. */
  mayHaveUndone(partition: number, change: Revision): boolean {
    return compareRevisions(change, this.#highestAtRestore.get(partition) ?? NO_REVISION) <= 0;
  }

  /**
   * Opens the database for a node and records the node's cluster as its owner (S9, S25).
   * @param adopts The ID of another cluster whose database may be taken over, or null.
   * @throws StoreError if the database has a different number of partitions or belongs to another cluster.
   */
  open(user: StoreIdentity, adopts: string | null): void {
    const { cluster, partitions } = this.#owner ?? user;
    if (partitions !== user.partitions)
      throw new StoreError('unfit', `the store has ${partitions} partitions, but the cluster has ${user.partitions}`);
    if (cluster !== adopts) this.checkOwner(user);
    this.#owner = user;
  }

  /**
   * Checks that the database is unowned or belongs to the user's cluster.
   * @throws StoreError if it belongs to another cluster.
   */
  checkOwner(user: StoreIdentity): void {
    const { cluster } = this.#owner ?? user;
    if (!haveSameOrigin(cluster, user.cluster))
      throw new StoreError('unfit', `the store belongs to cluster ${cluster}`);
  }

  claim({ partition, epoch }: Claim, writer: string): void {
    const copy = this.copyOf(partition);
    if (copy.writerEpoch < epoch) this.copies.set(partition, { ...copy, writerEpoch: epoch, writer });
  }

  /**
   * Returns true if a batch may be applied to the stored partition: it must start at the stored revision, and its
   * writer must still own the partition (S6).
   * @param writer The writing node's incarnation, or null for a local store, which does not track ownership.
   */
  expects({ partition, from, writerEpoch }: BatchPart, writer: string | null): boolean {
    const copy = this.copyOf(partition);
    const isClaimed = writer === null || (copy.writer === writer && copy.writerEpoch === writerEpoch);
    return isClaimed && revisionText(copy.mark) === revisionText(from);
  }

  commit({ partition, isWhole, to }: BatchPart, changes: readonly SimRow[]): RejectedRow[] {
    const copy = this.copyOf(partition);
    const rows = new Map(isWhole ? [] : [...copy.rows].filter(([, row]) => to.refused > 0 || !row.isRefused));
    const refused: RejectedRow[] = [];
    const latest = new Map(changes.filter((row) => row.partition === partition).map((row) => [nameOf(row), row]));
    for (const [name, row] of latest) {
      const { epoch, operation } = row;
      const isRefused = operation > 0 && this.refuses(name);
      if (isRefused)
        refused.push({ partition, epoch, operation, key: keyOf(row), reason: 'the row violates a constraint' });
      if (operation === 0) rows.delete(name);
      else rows.set(name, { ...row, isRefused });
    }
    this.copies.set(partition, { ...copy, rows, mark: { ...to, refused: to.refused + refused.length } });
    if (compareRevisions(to, this.highestOf(partition)) > 0) this.#highest.set(partition, to);
    return refused;
  }

  rescue(partition: number, above: Revision | null): Rescue[] {
    if (above === null) return [];
    const newer = [...this.copyOf(partition).rows].filter(([, row]) => compareRevisions(row, above) > 0);
    pushAll(
      this.rescued,
      newer.map(([name]) => name),
    );
    return newer.length === 0 ? [] : [{ partition, rows: newer.length, file: `rescued-${partition}` }];
  }

  // ---- faults

  /** Takes a backup of the stored partitions. The returned function restores it and aborts all open transactions. */
  backUp(): () => void {
    const copies = new Map(this.copies);
    return () => {
      this.copies = new Map(copies);
      this.locks.clear();
      this.wasHarmed = true;
      this.#highestAtRestore = new Map(this.#highest);
    };
  }

  /** Records that the last restore has also discarded the database `other`, whose machine was added after the backup. */
  recordDiscarded(other: SimDatabase): void {
    for (const [partition, highest] of other.#highest)
      if (!this.mayHaveUndone(partition, highest)) this.#highestAtRestore.set(partition, highest);
  }

  /** Corrupts one byte of the row for `key` without updating the row's checksum. */
  flip(key: string): void {
    for (const copy of this.copies.values()) {
      const row = copy.rows.get(key);
      if (row === undefined) continue;
      const bytes = row.bytes.with(0, (row.bytes[0] as number) + 1);
      this.copies.set(copy.partition, { ...copy, rows: new Map(copy.rows).set(key, { ...row, bytes }) });
      this.wasHarmed = true;
    }
  }

  makeUnreadable(): void {
    this.isUnreadable = true;
    this.wasHarmed = true;
  }

  wipe(): void {
    this.discard();
    this.wasHarmed = true;
  }

  /** Deletes the contents at a node's request, which is no fault. */
  discard(): void {
    this.copies.clear();
    this.rosters = [];
    this.locks.clear();
    this.#owner = null;
    this.isUnreadable = false;
  }
}
