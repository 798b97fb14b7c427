/** What a simulated store holds: the file of one machine, or the database of a cluster. It outlives nodes, and knows no time. */
import { pushAll } from '../../base/arrays.ts';
import { compareRevisions, NO_REVISION, type Revision, revisionText } from '../../base/revision.ts';
import {
  type BatchPart,
  type Claim,
  type Copy,
  type NodeRow,
  type RefusedRow,
  type Rescue,
  type Roster,
  StoreError,
  type StoreUser,
} from '../../durable/store-port.ts';
import { areOfOneCluster } from '../../protocol/cluster-id.ts';
import { keyOf, nameOf, type SimRow } from './sim-rows.ts';

export interface SimCopy extends Copy {
  /** By key. */
  readonly rows: ReadonlyMap<string, SimRow>;
}

export class SimDatabase {
  /** By partition. A copy is replaced, never changed. */
  copies: Map<number, SimCopy> = new Map();
  rosters: readonly Roster[] = [];
  readonly nodes: Map<string, NodeRow> = new Map();
  /** By partition: whether the transaction that locked its copy last is still open. */
  readonly locks: Map<number, () => boolean> = new Map();
  /** S13: whether the row of a key is refused. */
  refuses: (key: string) => boolean = () => false;
  /** S24: no call succeeds until the file is set aside. */
  isUnreadable = false;
  /** It has lost or changed something that it had committed, at some time. */
  wasHarmed = false;
  /** S19: keys that went to backup files. */
  readonly rescued: string[] = [];
  #owner: StoreUser | null = null;
  /** By partition: the highest mark ever committed. */
  readonly #highest: Map<number, Revision> = new Map();
  /** The same, when a backup was restored last. */
  #highestAtRestore: ReadonlyMap<number, Revision> = new Map();

  copyOf(partition: number): SimCopy {
    return this.copies.get(partition) ?? { partition, writerEpoch: 0, writer: '', mark: null, rows: new Map() };
  }

  highestOf(partition: number): Revision {
    return this.#highest.get(partition) ?? NO_REVISION;
  }

  /** A backup was restored after this change had been stored. */
  mayHaveUndone(partition: number, change: Revision): boolean {
    return compareRevisions(change, this.#highestAtRestore.get(partition) ?? NO_REVISION) <= 0;
  }

  /** S9, S25. `adopts`: the id of a cluster whose store may be taken over. @throws StoreError */
  open(user: StoreUser, adopts: string | null): void {
    const { cluster, partitions } = this.#owner ?? user;
    if (partitions !== user.partitions) throw new StoreError('unfit', `it has ${partitions} partitions`);
    if (cluster !== adopts) this.mustBelongTo(user);
    this.#owner = user;
  }

  /** @throws StoreError */
  mustBelongTo(user: StoreUser): void {
    const { cluster } = this.#owner ?? user;
    if (!areOfOneCluster(cluster, user.cluster)) throw new StoreError('unfit', `it belongs to cluster ${cluster}`);
  }

  claim({ partition, epoch }: Claim, writer: string): void {
    const copy = this.copyOf(partition);
    if (copy.writerEpoch < epoch) this.copies.set(partition, { ...copy, writerEpoch: epoch, writer });
  }

  /** S6. `writer`: null in a local store. */
  expects({ partition, from, writerEpoch }: BatchPart, writer: string | null): boolean {
    const copy = this.copyOf(partition);
    const isClaimed = writer === null || (copy.writer === writer && copy.writerEpoch === writerEpoch);
    return isClaimed && revisionText(copy.mark) === revisionText(from);
  }

  commit({ partition, isWhole, to }: BatchPart, changes: readonly SimRow[]): RefusedRow[] {
    const copy = this.copyOf(partition);
    const rows = new Map(isWhole ? [] : [...copy.rows].filter(([, row]) => to.refused > 0 || !row.isRefused));
    const refused: RefusedRow[] = [];
    for (const row of changes.filter((one) => one.partition === partition)) {
      const { epoch, operation } = row;
      const name = nameOf(row);
      const isRefused = operation > 0 && this.refuses(name);
      if (isRefused) refused.push({ partition, epoch, operation, key: keyOf(row), reason: 'it breaks a constraint' });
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

  /** Takes a backup; what it gives restores that, and ends all transactions. */
  backUp(): () => void {
    const copies = new Map(this.copies);
    return () => {
      this.copies = new Map(copies);
      this.locks.clear();
      this.wasHarmed = true;
      this.#highestAtRestore = new Map(this.#highest);
    };
  }

  /** A byte of the key's row changes. */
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
    this.copies.clear();
    this.rosters = [];
    this.locks.clear();
    this.#owner = null;
    this.isUnreadable = false;
    this.wasHarmed = true;
  }
}
