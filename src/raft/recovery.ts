/**
 * Recovers the on-disk Raft log at startup. The expected results of a crash are repaired: a torn last record, or an old
 * segment left next to the new one. Any other inconsistency is reported as corruption, with the file name and offset.
 *
 * The recovered files are synced before the node acts on them, because a killed process may have written a vote or an
 * entry that is still only in the page cache.
 */

import { crc32 } from 'node:zlib';
import type { Disk, DiskStep } from '../base/ports.ts';
import type { Identity } from './identity.ts';
import type { Items, SnapshotReference } from './items.ts';
import type { DurableState, Entry, HardState } from './messages.ts';
import { DISK_FORMAT, decodeSegmentHeader, scanRecords } from './segment.ts';
import { damaged, missing, newerFormat, otherCluster } from './state-errors.ts';

export function segmentName(segment: number): string {
  return `log-${String(segment).padStart(8, '0')}`;
}

export function snapshotName(file: number): string {
  return `snapshot-${String(file).padStart(8, '0')}`;
}

export interface Recovered {
  readonly state: DurableState;
  readonly reference: SnapshotReference;
  readonly segment: number;
  readonly segmentBytes: number;
  readonly records: number;
  /** The cleanup steps that must run before the next write, such as truncating a torn record. */
  readonly repairs: readonly DiskStep[];
  /** The size of the partially written record at the end of the log, or 0 if there was none. */
  readonly tornBytes: number;
}

/**
 * Reads and validates the Raft log and snapshot in a state directory.
 * @throws KeyvalError KV_STATE, KV_VERSION or KV_WRONG_CLUSTER if the log is unusable. The node must then not vote or
 *   lead.
 */
export function recover(disk: Disk, identity: Identity): Recovered {
  const names = disk.list();
  const newest = names
    .filter((name) => /^log-\d{8}$/.test(name))
    .sort()
    .at(-1);
  if (newest === undefined)
    throw missing(disk.path, segmentName(1), 'the directory has an identity file but no Raft log');
  const segment = Number(newest.slice('log-'.length));
  const bytes = disk.read(newest) ?? new Uint8Array(0);
  const start = checkHeader(disk.path, newest, segment, bytes, identity);
  const { records, end, tail, damagedAt } = scanRecords(bytes, start);
  if (tail === 'damaged')
    throw damaged(disk.path, newest, damagedAt, 'the record is invalid, and an interrupted write cannot explain it');
  // A segment file is created atomically with its first record, so an empty segment is corrupt.
  if (records.length === 0) throw damaged(disk.path, newest, start, 'the first record is missing');
  const replayed = replayRecords(disk.path, newest, records);
  const data = readSnapshot(disk, replayed.reference);
  const { reference, hardState, entries } = replayed;
  disk.sync(reference.file === 0 ? [newest] : [newest, snapshotName(reference.file)]);
  const { index, term, configuration } = reference;
  const repairs: DiskStep[] = tail === 'torn' ? [{ kind: 'cut', name: newest, length: end }] : [];
  const needed = new Set([newest, snapshotName(reference.file)]);
  for (const name of names) {
    const isLog = /^(?:log|snapshot)-/.test(name);
    if ((isLog && !needed.has(name)) || name.endsWith('.part')) repairs.push({ kind: 'remove', name });
  }
  return {
    state: { hardState, snapshot: { index, term, configuration, data }, entries },
    reference,
    segment,
    segmentBytes: end,
    records: records.length,
    repairs,
    tornBytes: bytes.length - end,
  };
}

function checkHeader(path: string, name: string, segment: number, bytes: Uint8Array, identity: Identity): number {
  const found = decodeSegmentHeader(bytes);
  if (found === null) throw damaged(path, name, 0, 'the segment header is incomplete or corrupt');
  const { header, end } = found;
  if (header.format !== DISK_FORMAT) throw newerFormat(path, name, header.format, DISK_FORMAT);
  if (header.cluster !== identity.cluster) throw otherCluster(`${path}/${name}`, header.cluster, identity.cluster);
  if (header.node !== identity.node) throw damaged(path, name, 0, 'the segment was written by another node');
  if (header.segment !== segment)
    throw damaged(path, name, 0, `expected segment ${segment}, got segment ${header.segment}`);
  return end;
}

interface ReplayedState {
  readonly hardState: HardState;
  readonly reference: SnapshotReference;
  readonly entries: readonly Entry[];
}

/** Replays the records of a segment in order and returns the resulting Raft state. */
function replayRecords(path: string, name: string, records: readonly Items[]): ReplayedState {
  const [first] = records;
  let hardState = first?.hardState ?? null;
  const reference = first?.snapshot ?? null;
  if (hardState === null || reference === null)
    throw damaged(path, name, 0, 'the first record lacks the term, vote or snapshot');
  const entries: Entry[] = [];
  for (const [position, record] of records.entries()) {
    const isConsistent = applyRecord(record, position === 0, reference, entries);
    if (!isConsistent)
      throw damaged(path, name, 0, `record ${position + 1} is inconsistent with the preceding records`);
    if (record.movedTo > 0)
      throw missing(path, segmentName(record.movedTo), `${name} refers to it as the next log segment`);
    hardState = record.hardState ?? hardState;
  }
  const lastTerm = entries.at(-1)?.term ?? reference.term;
  if (lastTerm > hardState.term)
    throw damaged(path, name, 0, 'the last entry has a higher term than the stored current term');
  return { hardState, reference, entries };
}

function applyRecord(record: Items, isFirst: boolean, reference: SnapshotReference, entries: Entry[]): boolean {
  if (!isFirst && record.snapshot !== null) return false;
  const lastIndex = (): number => reference.index + entries.length;
  if (record.truncateFrom > 0) {
    if (record.truncateFrom <= reference.index || record.truncateFrom > lastIndex()) return false;
    entries.length = record.truncateFrom - reference.index - 1;
  }
  for (const entry of record.entries) {
    if (entry.index !== lastIndex() + 1 || entry.term < (entries.at(-1)?.term ?? reference.term)) return false;
    entries.push(entry);
  }
  return true;
}

function readSnapshot(disk: Disk, { file, checksum, bytes }: SnapshotReference): Uint8Array {
  if (file === 0) return new Uint8Array(0);
  const name = snapshotName(file);
  const data = disk.read(name);
  if (data === null) throw missing(disk.path, name, 'the Raft log depends on this snapshot');
  if (data.length !== bytes)
    throw damaged(disk.path, name, Math.min(data.length, bytes), `expected ${bytes} bytes, got ${data.length}`);
  if (crc32(data) !== checksum) throw damaged(disk.path, name, 0, 'its checksum is wrong');
  return data;
}
