/** A backup of a partition: it receives APND records, acknowledges them, and applies them. */

import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { Uploads } from '../../../src/node/connection/uploads.ts';
import type { DurablePartition } from '../../../src/node/durable/durable-partition.ts';
import { PartitionBackup } from '../../../src/node/partition/partition-backup.ts';
import { GROUP_BYTES, GROUP_ENTRIES, PartitionReplica } from '../../../src/node/partition/partition-replica.ts';
import { WriteKind } from '../../../src/protocol/operations.ts';
import { AckStatus } from '../../../src/protocol/peer-codec.ts';
import { WriteFlag } from '../../../src/protocol/write.ts';
import { EntryKind } from '../../../src/replication/entry-kind.ts';
import { PartitionState } from '../../../src/state/partition-state.ts';
import { attach, u16, u32, u48, write } from '../../helpers/bodies.ts';

const ATTACHMENT = (5n << 32n) | 2n;

interface RecordParts {
  readonly configuration?: number;
  readonly epoch?: number;
  readonly operation: number;
  readonly commit?: number;
  readonly kind: number;
  readonly body?: Uint8Array;
}

/** Encodes a record with its length prefix and two trailing bytes. */
function record(parts: RecordParts): Buffer {
  const { epoch = 5, configuration = epoch, operation, commit = 0, kind, body = Buffer.alloc(0) } = parts;
  const numbers = [u16(7), u32(configuration), u32(epoch), u32(operation), u32(commit)];
  const whole = Buffer.concat([...numbers, Buffer.from([kind]), u48(1000), body]);
  return Buffer.concat([u32(whole.length), whole, Buffer.from('..')]);
}

const barrier = (epoch = 5, beforeEpoch = 0, beforeOperation = 0): RecordParts => ({
  epoch,
  operation: 1,
  kind: EntryKind.barrier,
  body: Buffer.concat([u32(beforeEpoch), u32(beforeOperation)]),
});
const attached: RecordParts = {
  operation: 2,
  kind: EntryKind.attach,
  body: attach({ partition: 7, session: Buffer.alloc(16, 1) }).subarray(4),
};

function put(operation: number, key: string, commit = 0): RecordParts {
  const body = write({ attachment: ATTACHMENT, sequence: operation, lowestUnanswered: 1, key, payload: 'value' });
  return { operation, kind: WriteKind.put, body: body.subarray(4), commit };
}

const NOW_MS = 400;

/** Passes the records to the backup in order. */
function take(partition: PartitionBackup, records: readonly RecordParts[]): boolean[] {
  return records.map((parts) => {
    const bytes = record(parts);
    return partition.record(bytes, 0, bytes.length - 2, NOW_MS);
  });
}

/** Returns whether the backup can accept the record, given these uploads. */
function canTake(
  partition: PartitionBackup,
  parts: RecordParts,
  uploads: Uploads = new Uploads(9, () => true),
): boolean {
  return partition.canTake(record(parts), 0, uploads);
}

/** Returns a backup that follows member 0, by default in epoch 5. */
function newBackup(replica: PartitionReplica = newKept(), epoch = 5): PartitionBackup {
  return new PartitionBackup(replica, epoch, 0);
}

function newKept(): PartitionReplica {
  return new PartitionReplica(7, (takeUpload) => new PartitionState(new Arena(), takeUpload));
}

test('a backup acknowledges log entries, but not messages that only advance the commit point', (t) => {
  const partition = newBackup();
  t.false(partition.hasReceivedRecord);
  t.deepEqual(take(partition, [barrier(), attached]), [true, true]);
  t.true(partition.hasReceivedRecord);
  t.is(partition.ackStatus, AckStatus.held);
  t.deepEqual(take(partition, [{ operation: 2, commit: 2, kind: EntryKind.commitOnly }]), [false]);
  t.deepEqual(partition.replica.core.last, { epoch: 5, operation: 2 });
});

test('R16: a backup applies only committed entries', (t) => {
  const partition = newBackup();
  const { replica } = partition;
  take(partition, [barrier(), attached, put(3, 'a'), put(4, 'b')]);
  t.is(replica.state.keys.size, 0);
  take(partition, [{ operation: 4, commit: 3, kind: EntryKind.commitOnly }]);
  t.is(replica.state.keys.size, 1);
  take(partition, [put(5, 'c', 4)]);
  t.is(replica.state.keys.size, 2);
  t.deepEqual([replica.applied, replica.log.first, replica.log.next], [4, 4, 5]);
});

test('R6: a backup that has missed log entries tells the primary where to resume', (t) => {
  const partition = newBackup();
  take(partition, [barrier(), attached, put(4, 'b')]);
  t.is(partition.ackStatus, AckStatus.mismatch);
  t.deepEqual(partition.backup.lacking, { epoch: 5, operation: 2 });
  take(partition, [put(3, 'a'), put(4, 'b')]);
  t.is(partition.ackStatus, AckStatus.held);
});

test('R2: a backup refuses to follow a primary of an older epoch than it has already accepted', (t) => {
  const { replica } = newBackup(newKept(), 9);
  t.is(replica.core.promised, 9);
  t.throws(() => newBackup(replica, 8), { name: 'AssertionError', message: /R2/ });
});

test('R15: a backup reports the end of its log to a new primary', (t) => {
  const partition = newBackup();
  take(partition, [barrier(), attached, put(3, 'a')]);
  const next = newBackup(partition.replica, 8);
  next.announce(700);
  t.is(next.ackStatus, AckStatus.mismatch);
  t.deepEqual(next.backup.lacking, { epoch: 5, operation: 3 });
  t.deepEqual([next.hasReceivedRecord, next.announcedAtMs], [false, 700]);
});

test('R16: under a new primary, a backup truncates only the entries that diverge', (t) => {
  const partition = newBackup();
  take(partition, [barrier(), attached, put(3, 'a', 2), put(4, 'b')]);
  const next = newBackup(partition.replica, 8);
  take(next, [barrier(8, 5, 3), { epoch: 8, operation: 1, commit: 1, kind: EntryKind.commitOnly }]);
  t.is(next.ackStatus, AckStatus.held);
  t.is(next.backup.truncated, 1);
  t.is(next.replica.state.keys.size, 1);
  t.is(next.replica.log.next, 4);
});

test('R15: a backup rejects a log entry that would truncate committed entries', (t) => {
  const partition = newBackup();
  take(partition, [barrier(), attached, put(3, 'a', 2)]);
  t.false(canTake(partition, barrier(6, 5, 1)));
  t.true(canTake(partition, barrier(6, 5, 2)));
  t.true(canTake(partition, put(4, 'b')));
});

test('R23: a backup records the timestamp and the local arrival time of its last log entry', (t) => {
  const { replica } = newBackup();
  take(newBackup(replica), [barrier()]);
  t.deepEqual([replica.core.lastTimeMs, replica.core.lastTakenAtMs], [1000, NOW_MS]);
});

function uploadedPut(operation: number, upload: number): RecordParts {
  const reference = Buffer.concat([u32(upload), u32(4)]);
  const body = write({ attachment: ATTACHMENT, sequence: operation, key: 'large', flags: 2, payload: reference });
  return { operation, kind: WriteKind.put, body: body.subarray(4) };
}

function uploaded(number: number): Uploads {
  const uploads = new Uploads(9, () => true);
  const piece = Buffer.concat([u32(number), u32(4), u32(0), Buffer.from('abcd')]);
  uploads.receive(piece, 0, piece.length);
  return uploads;
}

test('when a large value is uploaded to a backup ahead of its log entry, the backup writes the key only once that entry commits', (t) => {
  const partition = newBackup();
  const { replica } = partition;
  take(partition, [barrier(), attached]);
  const entry = uploadedPut(3, 6);
  const uploads = uploaded(6);
  t.true(canTake(partition, entry, uploads));
  t.deepEqual([uploads.bytes, replica.namedBytes], [0, 4]);
  take(partition, [entry]);
  t.is(replica.state.keys.size, 0);
  take(partition, [{ operation: 3, commit: 3, kind: EntryKind.commitOnly }]);
  t.is(replica.state.keys.size, 1);
  t.is(replica.namedBytes, 0);
});

test('a backup rejects a log entry that refers to a separately uploaded large value if that value has not arrived', (t) => {
  const partition = newBackup();
  take(partition, [barrier(), attached]);
  t.false(canTake(partition, uploadedPut(3, 6)));
  t.true(canTake(partition, uploadedPut(4, 6)));
  const entry = uploadedPut(3, 6);
  t.true(canTake(partition, entry, uploaded(6)));
  take(partition, [entry]);
  t.true(canTake(partition, entry));
});

test("R15: when a new primary overwrites a backup's divergent log entries with a write of a large value, the backup stores that value", (t) => {
  const partition = newBackup();
  const { replica } = partition;
  take(partition, [barrier(), attached, barrier(6, 5, 2)]);
  const next = newBackup(replica, 8);
  const entry = uploadedPut(3, 6);
  t.true(canTake(next, entry, uploaded(6)));
  take(next, [entry, { ...barrier(8, 5, 3) }, { epoch: 8, operation: 1, commit: 1, kind: EntryKind.commitOnly }]);
  t.is(replica.state.keys.size, 1);
});

test('R15: truncating a log entry frees the large value that was uploaded for it', (t) => {
  const partition = newBackup();
  const { replica } = partition;
  take(partition, [barrier(), attached]);
  for (const [operation, upload] of [
    [3, 6],
    [4, 7],
  ] as const) {
    canTake(partition, uploadedPut(operation, upload), uploaded(upload));
    take(partition, [uploadedPut(operation, upload)]);
  }
  take(newBackup(replica, 8), [barrier(8, 5, 3)]);
  t.deepEqual([replica.hasValue(6), replica.hasValue(7), replica.namedBytes], [true, false, 4]);
});

/** Returns a backup with an attached session, and its key table, which can be inspected without applying anything. */
function attachedBackup() {
  const partition = newBackup();
  take(partition, [barrier(), { ...attached, commit: 2 }]);
  return { partition, replica: partition.replica, keys: partition.replica.state.keys };
}

/** Returns `count` puts of different keys, each of which is committed on arrival. */
function committedPuts(count: number, prefix = 'key'): RecordParts[] {
  return Array.from({ length: count }, (_, index) => put(3 + index, `${prefix}${index}`, 3 + index));
}

test('a backup applies committed entries and trims its log in batches (R27)', (t) => {
  const { partition, replica, keys } = attachedBackup();
  const puts = committedPuts(GROUP_ENTRIES);
  take(partition, puts.slice(0, -1));
  t.is(keys.size, 0);
  take(partition, puts.slice(-1));
  t.is(keys.size, GROUP_ENTRIES);
  t.is(replica.log.usedBytes, 0);
});

test('a backup applies committed entries without waiting for a full batch if they are large (R27)', (t) => {
  const { partition, keys } = attachedBackup();
  take(partition, committedPuts(2, 'k'.repeat(GROUP_BYTES / 2)));
  t.is(keys.size, 2);
});

test('a backup applies all committed entries before its state is read (R27)', (t) => {
  const { partition, replica, keys } = attachedBackup();
  take(partition, [put(3, 'a'), put(4, 'b', 3)]);
  t.is(replica.state.keys.size, 1);
  take(partition, [put(5, 'c', 4)]);
  t.is(replica.applied, 4);
  t.is(keys.size, 2);
});

test('a backup applies each committed entry immediately, without batching, during write-through persistence, a checksum or a large upload (R27)', (t) => {
  for (const prepare of [
    (replica: PartitionReplica) => Object.assign(replica, { gate: {} as DurablePartition }),
    (replica: PartitionReplica) => Object.assign(replica.state, { onApplied: () => undefined }),
    (replica: PartitionReplica) => replica.addValue(1, new Uint8Array(1)),
  ]) {
    const { partition, replica, keys } = attachedBackup();
    prepare(replica);
    take(partition, committedPuts(1));
    t.is(keys.size, 1);
  }
});

test('in write-through mode, a backup defers a release unless it stores a value (R27)', (t) => {
  const { partition, replica } = attachedBackup();
  const { state } = replica;
  replica.gate = {} as DurablePartition;
  const applied = [0, WriteFlag.store].map((flags, index) => {
    const operation = 3 + index;
    const body = write({ attachment: ATTACHMENT, sequence: operation, key: 'a', flags }).subarray(4);
    take(partition, [{ operation, kind: WriteKind.release, body, commit: operation }]);
    return state.appliedOperation;
  });
  t.deepEqual(applied, [2, 4]);
});

test('resetting a backup discards the committed entries that it has not applied yet (R27)', (t) => {
  const { partition, replica } = attachedBackup();
  take(partition, committedPuts(3));
  replica.forget();
  t.deepEqual([replica.applied, replica.state.appliedOperation], [0, 0]);
});
