import test from 'ava';
import { AcceptStatus, Backup } from '../../src/replication/backup.ts';
import { Replica } from '../../src/replication/replica.ts';
import { barrierAfter, describeLog, fill, plainEntry } from './support/entries.ts';

const { held, mismatch, stale } = AcceptStatus;

interface Sent {
  readonly configuration?: number;
  readonly epoch: number;
  readonly operation: number;
  readonly raw: Uint8Array;
  readonly nowMs?: number;
}

/**
 * Delivers one entry, surrounded by other bytes. By default the sender is in the entry's epoch, or in the promised
 * epoch if that is higher.
 */
function accept(backup: Backup, { configuration, epoch, operation, raw, nowMs = 7 }: Sent): number {
  const framed = Uint8Array.of(1, 2, ...raw, 3);
  const primaryEpoch = configuration ?? Math.max(epoch, backup.replica.promised);
  return backup.accept(primaryEpoch, epoch, operation, framed, 2, 2 + raw.length, nowMs);
}

const plain = (epoch: number, operation: number): Sent => ({ epoch, operation, raw: plainEntry(operation) });
const barrier = (epoch: number, beforeEpoch: number, beforeOperation: number): Sent => ({
  epoch,
  operation: 1,
  raw: barrierAfter(beforeEpoch, beforeOperation),
});

/** Returns a backup that stores the entries of epoch 5 up to `operation`. */
function backupAt(operation: number): Backup {
  return new Backup(fill(new Replica(), 5, operation));
}

test('R6: a backup appends entries in order and ignores duplicates', (t) => {
  const backup = new Backup(new Replica());
  t.is(accept(backup, barrier(5, 0, 0)), held);
  t.is(accept(backup, plain(5, 2)), held);
  t.is(accept(backup, plain(5, 2)), held);
  t.is(accept(backup, barrier(5, 0, 0)), held);
  t.is(accept(backup, plain(5, 3)), held);
  t.deepEqual(describeLog(backup.replica.log), ['5.1 barrier 0.0', '5.2 entry 2', '5.3 entry 3']);
  t.deepEqual(backup.replica.last, { epoch: 5, operation: 3 });
  t.is(backup.truncated, 0);
});

test('R6: a backup rejects an entry after a gap and reports where the primary should resume', (t) => {
  const backup = backupAt(2);
  t.is(accept(backup, plain(5, 4)), mismatch);
  t.deepEqual(backup.lacking, { epoch: 5, operation: 2 });
  t.is(backup.replica.log.next, 2);
  t.is(accept(backup, plain(5, 3)), held);
  t.is(accept(backup, plain(5, 4)), held);
});

test('R6: an empty backup rejects an entry from the middle of the log and requests the log from the start', (t) => {
  const backup = new Backup(new Replica());
  for (const sent of [plain(5, 7), barrier(6, 5, 7)]) {
    t.is(accept(backup, sent), mismatch);
    t.deepEqual(backup.lacking, { epoch: 0, operation: 0 });
  }
  t.is(backup.replica.log.next, 0);
});

test('R2: a backup rejects entries from the old primary once it has accepted a newer epoch', (t) => {
  const backup = backupAt(1);
  backup.replica.promise(6);
  t.is(accept(backup, { ...plain(5, 2), configuration: 5 }), stale);
  t.is(backup.replica.log.next, 1);
  t.is(accept(backup, { ...plain(5, 2), configuration: 6 }), held);
});

test('R2: a replica throws an AssertionError if it is told to go back to an older epoch', (t) => {
  const { replica } = backupAt(1);
  replica.promise(6);
  t.throws(() => replica.promise(5), { name: 'AssertionError', message: /R2/ });
});

test('R15: entries keep their original epoch when a later primary replicates them', (t) => {
  const backup = new Backup(new Replica());
  const former: Sent[] = [barrier(5, 0, 0), plain(5, 2), barrier(8, 5, 2), plain(8, 2)];
  for (const sent of former) t.is(accept(backup, { ...sent, configuration: 12 }), held);
  const log = ['5.1 barrier 0.0', '5.2 entry 2', '8.1 barrier 5.2', '8.2 entry 2'];
  t.deepEqual(describeLog(backup.replica.log), log);
});

test("R15: a backup truncates nothing if a new primary's first entry directly follows its log", (t) => {
  const backup = backupAt(3);
  t.is(accept(backup, barrier(6, 5, 3)), held);
  t.is(accept(backup, plain(6, 2)), held);
  t.deepEqual(describeLog(backup.replica.log).slice(2), ['5.3 entry 3', '6.1 barrier 5.3', '6.2 entry 2']);
  t.is(backup.truncated, 0);
});

test('R15: a backup truncates the entries that a new primary does not have', (t) => {
  const backup = backupAt(4);
  t.is(accept(backup, barrier(6, 5, 2)), held);
  t.deepEqual(describeLog(backup.replica.log), ['5.1 barrier 0.0', '5.2 entry 2', '6.1 barrier 5.2']);
  t.is(backup.truncated, 2);
});

test('R15: a backup truncates entire epochs that the primary does not have', (t) => {
  const backup = new Backup(fill(fill(fill(new Replica(), 5, 3), 6, 2), 7, 4));
  t.is(accept(backup, barrier(9, 5, 2)), held);
  t.deepEqual(describeLog(backup.replica.log), ['5.1 barrier 0.0', '5.2 entry 2', '9.1 barrier 5.2']);
  t.is(backup.truncated, 7);
  t.deepEqual(
    backup.replica.epochs.list.map(({ epoch }) => epoch),
    [5, 9],
  );
});

test('R15: on a log mismatch, a backup reports the last entry that it may have in common with the primary', (t) => {
  for (const [sent, epoch, operation] of [
    [barrier(7, 5, 3), 5, 2],
    [barrier(7, 6, 2), 5, 2],
    [barrier(7, 4, 2), 3, 4],
    [barrier(7, 3, 9), 3, 4],
    [barrier(7, 2, 1), 0, 0],
    [plain(7, 2), 5, 2],
  ] as const) {
    const backup = new Backup(fill(fill(new Replica(), 3, 4), 5, 2));
    t.is(accept(backup, sent), mismatch);
    t.deepEqual(backup.lacking, { epoch, operation });
    t.deepEqual(backup.replica.last, { epoch: 5, operation: 2 });
    t.is(backup.replica.log.next, 6);
  }
});

test('R15: when a backup rejects several mismatching entries in a row, each rejection tells the primary to resume from the same log position', (t) => {
  const backup = new Backup(fill(fill(new Replica(), 3, 4), 5, 2));
  for (const sent of [barrier(7, 4, 9), plain(7, 2), barrier(8, 7, 2), plain(8, 2)]) {
    t.is(accept(backup, { ...sent, configuration: 9 }), mismatch);
    t.deepEqual(backup.lacking, { epoch: 3, operation: 4 });
  }
  // Once the missing entries are accepted, a new gap is reported independently of the old one.
  for (const sent of [barrier(4, 3, 4), plain(4, 2)]) t.is(accept(backup, { ...sent, configuration: 9 }), held);
  t.is(accept(backup, { ...barrier(7, 4, 9), configuration: 9 }), mismatch);
  t.deepEqual(backup.lacking, { epoch: 4, operation: 2 });
});

test('R15: a backup throws instead of truncating committed entries', (t) => {
  const backup = backupAt(4);
  backup.committed(5, 3);
  const { raw } = barrier(6, 5, 2);
  t.true(backup.wouldTruncateCommitted(backup.appendPositionOf(6, 1, raw, 0)));
  t.throws(() => accept(backup, barrier(6, 5, 2)), { name: 'AssertionError', message: /R15/ });
});

test('R15: wouldTruncateCommitted is true for an entry that conflicts with a committed entry', (t) => {
  const backup = new Backup(fill(fill(new Replica(), 3, 2), 5, 2));
  backup.committed(5, 1);
  t.true(backup.wouldTruncateCommitted(backup.appendPositionOf(3, 3, plainEntry(3), 0)));
  t.false(backup.wouldTruncateCommitted(backup.appendPositionOf(3, 2, plainEntry(2), 0)));
});

test('R15: wouldTruncateCommitted is false for entries that leave the committed log intact', (t) => {
  const backup = backupAt(4);
  backup.committed(5, 3);
  const harmless: Sent[] = [barrier(6, 5, 3), barrier(6, 5, 9), barrier(5, 0, 0), plain(5, 5), plain(6, 2)];
  for (const { epoch, operation, raw } of harmless)
    t.false(backup.wouldTruncateCommitted(backup.appendPositionOf(epoch, operation, raw, 0)));
});

test('R15: a backup truncates nothing when it receives an already compacted entry again', (t) => {
  const backup = new Backup(fill(fill(fill(new Replica(), 3, 2), 5, 2), 6, 3));
  backup.committed(6, 2);
  backup.replica.dropBefore(backup.replica.commit);
  t.false(backup.wouldTruncateCommitted(backup.appendPositionOf(3, 1, barrierAfter(0, 0), 0)));
  t.is(accept(backup, barrier(3, 0, 0)), held);
});

test('a replica remembers the revision of the last entry removed by log compaction', (t) => {
  const backup = new Backup(fill(fill(new Replica(), 3, 2), 5, 1));
  backup.committed(5, 1);
  backup.replica.dropBefore(2);
  backup.replica.truncate(3);
  t.deepEqual(backup.replica.epochs.lastBefore(2), { epoch: 3, operation: 2 });
});

test('a backup acknowledges resent entries that it has already committed and compacted', (t) => {
  const backup = new Backup(fill(fill(new Replica(), 5, 3), 6, 3));
  backup.committed(6, 2);
  backup.replica.dropBefore(backup.replica.commit);
  t.is(accept(backup, barrier(5, 0, 0)), held);
  t.is(accept(backup, plain(5, 2)), held);
  t.is(accept(backup, plain(6, 2)), held);
  t.is(backup.replica.log.next, 6);
});

test('R15: a backup rejects an entry from an epoch that is missing from its log', (t) => {
  const backup = new Backup(fill(fill(new Replica(), 3, 2), 6, 2));
  t.is(accept(backup, { ...plain(4, 2), configuration: 8 }), mismatch);
  t.is(accept(backup, { ...plain(3, 3), configuration: 8 }), held);
  t.deepEqual(describeLog(backup.replica.log), ['3.1 barrier 0.0', '3.2 entry 2', '3.3 entry 3']);
});

test("a backup's commit index never decreases or passes the end of its log", (t) => {
  const backup = backupAt(3);
  t.true(backup.committed(5, 2));
  t.is(backup.replica.commit, 2);
  t.false(backup.committed(5, 1));
  t.true(backup.committed(5, 10));
  t.is(backup.replica.commit, 3);
  accept(backup, plain(5, 4));
  t.is(backup.replica.commit, 3);
});

test("R5: a backup does not advance its commit index if the primary's commit notice names a different epoch than the backup's last log entry", (t) => {
  const backup = backupAt(3);
  t.false(backup.committed(4, 3));
  t.false(backup.committed(6, 3));
  t.is(backup.replica.commit, 0);
});

test('R5: a backup commits entries of the previous epoch only once an entry of the new epoch is committed', (t) => {
  const backup = backupAt(3);
  accept(backup, barrier(6, 5, 3));
  t.false(backup.committed(6, 0));
  t.is(backup.replica.commit, 0);
  t.true(backup.committed(6, 1));
  t.is(backup.replica.commit, 4);
});

test('R21: after installing a snapshot, a backup continues its log at the snapshot position', (t) => {
  const backup = backupAt(4);
  const { replica } = backup;
  replica.restart(
    20,
    [
      { epoch: 5, start: 0 },
      { epoch: 7, start: 17 },
    ],
    3000,
    50,
  );
  t.deepEqual(replica.last, { epoch: 7, operation: 3 });
  t.deepEqual([replica.commit, replica.log.first, replica.log.next], [20, 20, 20]);
  t.is(accept(backup, plain(7, 3)), held);
  t.is(accept(backup, plain(5, 9)), held);
  t.is(accept(backup, plain(7, 5)), mismatch);
  t.is(accept(backup, plain(7, 4)), held);
  t.is(replica.log.next, 21);
  t.true(backup.committed(7, 4));
  t.is(replica.commit, 21);
});

test('R21: installing a snapshot older than the commit index throws an AssertionError', (t) => {
  const backup = backupAt(4);
  backup.committed(5, 4);
  const start = [{ epoch: 5, start: 0 }];
  t.throws(() => backup.replica.restart(3, start, 3000, 50), { name: 'AssertionError', message: /R21/ });
});

test('R9: a replica that was reset is empty and accepts the first entry of a new log', (t) => {
  const backup = backupAt(4);
  backup.committed(5, 4);
  backup.replica.forget();
  t.true(backup.replica.isEmpty);
  t.is(accept(backup, barrier(9, 0, 0)), held);
  t.deepEqual(describeLog(backup.replica.log), ['9.1 barrier 0.0']);
});

test('R23: a backup records the timestamp and the arrival time of its last entry', (t) => {
  const backup = new Backup(new Replica());
  accept(backup, { ...barrier(5, 0, 0), nowMs: 400 });
  t.deepEqual([backup.replica.lastTimeMs, backup.replica.lastTakenAtMs], [1000, 400]);
});

/** Returns a backup with epoch 5 up to operation 3, whose last clock reading is far ahead of its entries (1000). */
function backupWithFastReading(): Backup {
  const backup = backupAt(3);
  backup.replica.observeTime(60_000, 100);
  return backup;
}

test("R23: a backup's estimate of the primary's clock is reset by the first entry from a new primary, even if the estimate moves backwards", (t) => {
  const backup = backupWithFastReading();
  accept(backup, { ...barrier(6, 5, 3), nowMs: 400 });
  t.is(backup.replica.logTimeAt(450), 1050);
});

test("R23: when a backup replaces a conflicting log entry, its estimate of the primary's clock is reset to the new entry's timestamp", (t) => {
  const backup = backupAt(3);
  accept(backup, barrier(6, 5, 3));
  backup.replica.observeTime(60_000, 100);
  accept(backup, { ...plain(5, 4), configuration: 7, nowMs: 400 });
  t.is(backup.truncated, 1);
  t.is(backup.replica.logTimeAt(450), 1050);
});

test("R23: a log entry that arrives late does not move a backup's estimate of the primary's clock backwards if the primary has not changed", (t) => {
  const backup = backupWithFastReading();
  accept(backup, { ...plain(5, 4), nowMs: 400 });
  t.is(backup.replica.logTimeAt(450), 60_350);
});

test("R23: a timestamp that arrives seconds late does not reset a replica's estimate of the primary's clock", (t) => {
  const { replica } = backupWithFastReading();
  replica.observeTime(62_000, 10_100);
  t.is(replica.logTimeAt(10_100), 69_500, 'the 2,000 ms between the readings count as 2,500 ms, for clock drift');
  replica.observeTime(70_000, 10_100);
  t.is(replica.logTimeAt(10_200), 70_100);
});

test("R23: installing a snapshot sets a replica's clock to the snapshot's timestamp", (t) => {
  const { replica } = backupWithFastReading();
  replica.restart(20, [{ epoch: 6, start: 0 }], 3000, 400);
  t.is(replica.logTimeAt(450), 3050);
  replica.forget();
  t.is(replica.lastTimeMs, 0);
});
