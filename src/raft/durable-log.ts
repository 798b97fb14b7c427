/**
 * Persists a node's Raft term, vote, log entries and snapshot in its state directory, through the `Disk` interface.
 *
 *     identity            the node ID and cluster (identity.ts); written last when the directory is initialized
 *     log-00000007        the active segment: a header, then records (segment.ts); the first holds the full state
 *     snapshot-00000005   the snapshot that the segment's first record refers to
 *
 * Each `Ready` batch is appended as one record and synced. A new snapshot, or a segment that has grown too large,
 * starts a new segment that begins with a copy of all live state. The old segment is marked as moved and then deleted.
 * One segment therefore always holds the complete log, and recovery detects a missing file.
 */

import { crc32 } from 'node:zlib';
import { pushAll } from '../base/arrays.ts';
import { assert } from '../base/assert.ts';
import { concatBytes } from '../base/bytes.ts';
import type { Disk, DiskStep } from '../base/ports.ts';
import { type Identity, identityStep } from './identity.ts';
import { noItems, type SnapshotReference } from './items.ts';
import type { DurableState, Entry, HardState, RaftStorage, Ready, Snapshot } from './messages.ts';
import { type Recovered, recover, segmentName, snapshotName } from './recovery.ts';
import { DISK_FORMAT, encodeRecord, encodeSegmentHeader } from './segment.ts';

/** The size at which the log switches to a new segment file, provided the segment has also doubled its initial size. */
export const SEGMENT_BYTES_MAX: number = 4 * 1024 * 1024;

type Done = (error: Error | null) => void;

export class DurableLog implements RaftStorage {
  readonly #disk: Disk;
  readonly #identity: Identity;
  readonly #segmentBytesMax: number;
  #segment: number;
  #records: number;
  #bytes: number;
  #initialBytes: number;
  #hardState: HardState;
  #reference: SnapshotReference;
  /** The entries after the snapshot. The objects are shared with the in-memory log. */
  #entries: Entry[];
  /** Cleanup steps from crash recovery, which run together with the next write. */
  #repairs: readonly DiskStep[];
  #isBusy = false;
  #failure: Error | null = null;

  private constructor(disk: Disk, identity: Identity, recovered: Recovered, segmentBytesMax: number) {
    this.#disk = disk;
    this.#identity = identity;
    this.#segmentBytesMax = segmentBytesMax;
    this.#segment = recovered.segment;
    this.#records = recovered.records;
    this.#bytes = recovered.segmentBytes;
    this.#initialBytes = recovered.segmentBytes;
    this.#hardState = recovered.state.hardState;
    this.#reference = recovered.reference;
    this.#entries = [...recovered.state.entries];
    this.#repairs = recovered.repairs;
  }

  /**
   * Initializes the Raft log in a state directory and records the cluster in its identity file. The identity is written
   * last, so a crash before that leaves a directory that does not belong to any cluster.
   */
  static create(disk: Disk, identity: Identity, snapshot: Snapshot, done: Done): void {
    assert(identity.cluster !== '', 'cannot create a Raft log without a cluster ID');
    const hardState = { term: snapshot.term, vote: 0, commit: snapshot.index };
    const reference = referenceOf(snapshot, 1);
    const steps: DiskStep[] = [];
    if (reference.file > 0) steps.push({ kind: 'create', name: snapshotName(1), bytes: snapshot.data });
    const first = encodeFirst(identity, 1, hardState, reference, []);
    steps.push({ kind: 'create', name: segmentName(1), bytes: first }, identityStep(identity));
    disk.write(steps, done);
  }

  /**
   * Opens the Raft log of a state directory that already belongs to a cluster.
   * @throws KeyvalError KV_STATE, KV_VERSION or KV_WRONG_CLUSTER if the log is unusable. The node must then not vote or
   *   lead.
   */
  static open(
    disk: Disk,
    identity: Identity,
    segmentBytesMax: number = SEGMENT_BYTES_MAX,
  ): { readonly log: DurableLog; readonly state: DurableState; readonly tornBytes: number } {
    const recovered = recover(disk, identity);
    const log = new DurableLog(disk, identity, recovered, segmentBytesMax);
    return { log, state: recovered.state, tornBytes: recovered.tornBytes };
  }

  persist(ready: Ready, done: Done): void {
    assert(!this.#isBusy, 'persist() was called while another write is in progress');
    if (this.#failure !== null) return done(this.#failure);
    if (ready.hardState === null) return done(null);
    this.#isBusy = true;
    const steps = [...this.#repairs, ...this.#stepsOf(ready)];
    this.#repairs = [];
    this.#disk.write(steps, (error) => {
      this.#isBusy = false;
      this.#failure = error;
      done(error);
    });
  }

  #stepsOf({ hardState, snapshot, isInstalled, entries }: Ready): DiskStep[] {
    const truncateFrom = this.#takeEntries(isInstalled && snapshot !== null ? [] : entries);
    this.#hardState = hardState ?? this.#hardState;
    if (snapshot !== null) return this.#nextSegment(this.#takeSnapshot(snapshot, isInstalled, entries), snapshot);
    const record = encodeRecord(this.#records + 1, { ...noItems, hardState, truncateFrom, entries });
    const isLong = this.#bytes + record.length > this.#segmentBytesMax;
    if (isLong && this.#bytes > 2 * this.#initialBytes) return this.#nextSegment(this.#reference, null);
    this.#records += 1;
    this.#bytes += record.length;
    return [{ kind: 'append', name: segmentName(this.#segment), bytes: record }];
  }

  /** Adds entries to the cached copy of the log. Returns the index of the first overwritten entry, or 0 if none. */
  #takeEntries(entries: readonly Entry[]): number {
    const [first] = entries;
    if (first === undefined) return 0;
    const offset = first.index - this.#reference.index - 1;
    assert(offset >= 0 && offset <= this.#entries.length, 'new entries must not leave a gap in the on-disk Raft log');
    const isCut = offset < this.#entries.length;
    this.#entries.length = offset;
    pushAll(this.#entries, entries);
    return isCut ? first.index : 0;
  }

  #takeSnapshot(snapshot: Snapshot, isInstalled: boolean, entries: readonly Entry[]): SnapshotReference {
    this.#entries = isInstalled ? [...entries] : this.#entries.slice(snapshot.index - this.#reference.index);
    return referenceOf(snapshot, this.#segment + 1);
  }

  #nextSegment(reference: SnapshotReference, snapshot: Snapshot | null): DiskStep[] {
    const previous = this.#segment;
    const previousSnapshot = this.#reference.file;
    const steps: DiskStep[] = [];
    const isSnapshotNew = snapshot !== null && reference.file > 0;
    if (isSnapshotNew) steps.push({ kind: 'create', name: snapshotName(reference.file), bytes: snapshot.data });
    const segment = previous + 1;
    const bytes = encodeFirst(this.#identity, segment, this.#hardState, reference, this.#entries);
    steps.push({ kind: 'create', name: segmentName(segment), bytes });
    const moved = encodeRecord(this.#records + 1, { ...noItems, movedTo: segment });
    steps.push({ kind: 'append', name: segmentName(previous), bytes: moved });
    steps.push({ kind: 'remove', name: segmentName(previous) });
    if (snapshot !== null && previousSnapshot > 0) steps.push({ kind: 'remove', name: snapshotName(previousSnapshot) });
    this.#segment = segment;
    this.#records = 1;
    this.#bytes = bytes.length;
    this.#initialBytes = bytes.length;
    this.#reference = reference;
    return steps;
  }
}

function referenceOf({ index, term, configuration, data }: Snapshot, file: number): SnapshotReference {
  const isEmpty = data.length === 0;
  return { index, term, configuration, file: isEmpty ? 0 : file, checksum: crc32(data), bytes: data.length };
}

function encodeFirst(
  identity: Identity,
  segment: number,
  hardState: HardState,
  snapshot: SnapshotReference,
  entries: readonly Entry[],
): Uint8Array {
  const { cluster, node } = identity;
  const header = encodeSegmentHeader({ format: DISK_FORMAT, segment, cluster, node });
  return concatBytes(header, encodeRecord(1, { ...noItems, hardState, snapshot, entries }));
}
