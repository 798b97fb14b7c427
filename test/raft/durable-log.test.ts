/** Tests how a node recovers its Raft state from a state directory after crashes and corruption. */
import test from 'ava';
import { Prng } from '../../src/base/prng.ts';
import { DurableLog } from '../../src/raft/durable-log.ts';
import { encodeIdentity, type Identity, readIdentity } from '../../src/raft/identity.ts';
import { noItems } from '../../src/raft/items.ts';
import type { DurableState, Entry, HardState, Ready, Snapshot } from '../../src/raft/messages.ts';
import { encodeRecord, encodeSegmentHeader } from '../../src/raft/segment.ts';
import { entry } from './support/messages.ts';
import { SimDisk } from './support/sim-disk.ts';

const members = { voters: [1, 2, 3], learners: [] };
const identity: Identity = { node: 1, cluster: 'test', promise: Uint8Array.of(1, 2) };
const start: Snapshot = { index: 0, term: 0, configuration: members, data: new Uint8Array(0) };

function founded(): SimDisk {
  const disk = new SimDisk('/data');
  DurableLog.create(disk, identity, start, () => {});
  return disk;
}

function ready(
  hardState: HardState,
  entries: readonly Entry[] = [],
  snapshot: Snapshot | null = null,
  isInstalled = false,
): Ready {
  return { hardState, entries, snapshot, isInstalled, messages: [], committed: [] };
}

function write(log: DurableLog, ...readies: readonly Ready[]): Error | null {
  let failure: Error | null = null;
  for (const one of readies) {
    log.persist(one, (error) => {
      failure = error;
    });
  }
  return failure;
}

function open(disk: SimDisk): DurableState & { tornBytes: number } {
  const { state, tornBytes } = DurableLog.open(disk, readIdentity(disk) as Identity);
  return { ...state, tornBytes };
}

const terms = (state: DurableState): number[] => state.entries.map(({ term }) => term);

/** Returns a disk whose log has three records after the initial one. */
function written(): SimDisk {
  const disk = founded();
  const { log } = DurableLog.open(disk, identity);
  write(
    log,
    ready({ term: 1, vote: 1, commit: 0 }, [entry(1, 1, 'one')]),
    ready({ term: 1, vote: 1, commit: 1 }, [entry(2, 1, 'two'), entry(3, 1, 'x'.repeat(2000))]),
    ready({ term: 2, vote: 3, commit: 1 }),
  );
  return disk;
}

test('the term, vote, entries and snapshot survive a restart', (t) => {
  const state = open(written());
  t.deepEqual(state.hardState, { term: 2, vote: 3, commit: 1 });
  t.deepEqual(state.entries, [entry(1, 1, 'one'), entry(2, 1, 'two'), entry(3, 1, 'x'.repeat(2000))]);
  t.deepEqual(state.snapshot, start);
});

test('overwritten log entries do not reappear after a restart', (t) => {
  const disk = written();
  const { log } = DurableLog.open(disk, identity);
  write(log, ready({ term: 3, vote: 0, commit: 1 }, [entry(2, 3)]));
  t.deepEqual(terms(open(disk)), [1, 3]);
});

test('persisting an empty update succeeds immediately without a disk write', (t) => {
  const disk = written();
  const { writes } = disk;
  const { log } = DurableLog.open(disk, identity);
  log.persist({ ...ready({ term: 0, vote: 0, commit: 0 }), hardState: null }, (error) => t.is(error, null));
  t.is(disk.writes, writes);
});

test('saving a snapshot replaces the old log file with one that has only the later entries', (t) => {
  const disk = written();
  const { log } = DurableLog.open(disk, identity);
  const snapshot = { ...start, index: 2, term: 1, data: Uint8Array.of(9) };
  write(log, ready({ term: 2, vote: 3, commit: 2 }, [entry(4, 2)], snapshot));
  t.deepEqual(disk.list(), ['identity', 'log-00000002', 'snapshot-00000002']);
  const state = open(disk);
  t.deepEqual(state.snapshot, snapshot);
  t.deepEqual(terms(state), [1, 2]);
});

test('a snapshot from the leader replaces the entire log', (t) => {
  const disk = written();
  const { log } = DurableLog.open(disk, identity);
  const snapshot = { index: 50, term: 2, configuration: { voters: [2], learners: [1] }, data: Uint8Array.of(9) };
  write(log, ready({ term: 2, vote: 3, commit: 50 }, [entry(51, 2)], snapshot, true));
  const state = open(disk);
  t.deepEqual(state.snapshot, snapshot);
  t.deepEqual(terms(state), [2]);
});

test('a log segment that reaches its size limit is replaced by a new one', (t) => {
  const disk = founded();
  const { log } = DurableLog.open(disk, identity, 1000);
  for (let term = 1; term <= 200; term += 1) write(log, ready({ term, vote: 1, commit: 0 }));
  t.true(disk.files.size === 2);
  t.true([...disk.files.values()].every(({ length }) => length < 1200));
  t.is(open(disk).hardState.term, 200);
});

test('a partially written last record is truncated on restart, whatever its length', (t) => {
  const disk = written();
  const before = (disk.files.get('log-00000001') as Uint8Array).slice();
  const { log } = DurableLog.open(disk, identity);
  write(log, ready({ term: 7, vote: 2, commit: 1 }, [entry(4, 2, 'four')]));
  const after = disk.files.get('log-00000001') as Uint8Array;
  for (let length = before.length + 1; length < after.length; length += 1) {
    const torn = written();
    torn.files.set('log-00000001', after.slice(0, length));
    const state = open(torn);
    t.is(state.tornBytes, length - before.length);
    t.deepEqual(terms(state), [1, 1, 1]);
    t.is(state.hardState.term, 2);
    // The torn record is truncated before anything is appended.
    write(DurableLog.open(torn, identity).log, ready({ term: 3, vote: 0, commit: 1 }, [entry(4, 3)]));
    t.deepEqual(terms(open(torn)), [1, 1, 1, 3]);
  }
});

test('a last record with unwritten (zeroed) sectors is treated as a torn write', (t) => {
  const disk = written();
  const { log } = DurableLog.open(disk, identity);
  const file = 'log-00000001';
  const { length } = disk.files.get(file) as Uint8Array;
  write(log, ready({ term: 7, vote: 2, commit: 1 }, [entry(4, 2, 'y'.repeat(3000))]));
  const after = disk.files.get(file) as Uint8Array;
  for (let sector = Math.ceil(length / 512) * 512; sector < after.length; sector += 512) {
    const torn = written();
    torn.files.set(file, after.slice().fill(0, sector, sector + 512));
    t.is(open(torn).tornBytes, after.length - length);
  }
});

test('opening a log with a flipped bit in any record, even the last, fails with the file name and offset', (t) => {
  const file = 'log-00000001';
  const { length } = written().files.get(file) as Uint8Array;
  for (let at = 0; at < length; at += at < 150 || at > length - 60 ? 1 : 37) {
    const disk = written();
    const bytes = disk.files.get(file) as Uint8Array;
    bytes[at] = (bytes[at] as number) ^ (1 << (at & 7));
    const error = t.throws(() => open(disk), { name: 'KeyvalError' });
    t.regex(error.message, /\/data\/log-00000001 (?:is damaged at offset \d+|was written in format)/);
  }
});

test('a zeroed sector that is followed by further records is reported as corruption', (t) => {
  const disk = written();
  const file = 'log-00000001';
  const bytes = disk.files.get(file) as Uint8Array;
  bytes.fill(0, 512, 1024);
  t.throws(() => open(disk), {
    message: /is damaged at offset \d+: .*must not vote or lead.*Remove it from the cluster/,
  });
});

test('opening fails with KV_STATE if the log, snapshot or identity file is missing', (t) => {
  const disk = written();
  write(
    DurableLog.open(disk, identity).log,
    ready({ term: 2, vote: 3, commit: 2 }, [], { ...start, index: 2, term: 1, data: Uint8Array.of(9) }),
  );
  for (const [name, message] of [
    ['log-00000002', /log-00000001 is missing: the directory has an identity file but no Raft log/],
    ['snapshot-00000002', /snapshot-00000002 is missing: the Raft log depends on this snapshot/],
    ['identity', /identity is missing: the directory has a Raft log but no identity file/],
  ] as const) {
    const bytes = disk.files.get(name) as Uint8Array;
    disk.files.delete(name);
    t.throws(() => open(disk), { code: 'KV_STATE', message });
    disk.files.set(name, bytes);
  }
  t.is(open(disk).hardState.term, 2);
});

test('opening fails with KV_STATE if a segment refers to a next segment that is missing', (t) => {
  const disk = written();
  const former = disk.files.get('log-00000001') as Uint8Array;
  const records = 4;
  const moved = encodeRecord(records + 1, { ...noItems, movedTo: 2 });
  disk.files.set('log-00000001', new Uint8Array([...former, ...moved]));
  t.throws(() => open(disk), {
    code: 'KV_STATE',
    message: /log-00000002 is missing: log-00000001 refers to it as the next log segment/,
  });
});

test('opening a log fails if its first record is missing or lacks the term and vote', (t) => {
  const disk = founded();
  const header = encodeSegmentHeader({ format: 1, segment: 1, cluster: 'test', node: 1 });
  disk.files.set('log-00000001', header);
  t.throws(() => open(disk), { message: /the first record is missing/ });
  const record = encodeRecord(1, { ...noItems, entries: [entry(1, 1)] });
  disk.files.set('log-00000001', new Uint8Array([...header, ...record]));
  t.throws(() => open(disk), { message: /the first record lacks the term, vote or snapshot/ });
});

test('opening fails with KV_STATE if the snapshot or identity file is corrupt', (t) => {
  for (const name of ['snapshot-00000002', 'identity']) {
    const disk = written();
    write(
      DurableLog.open(disk, identity).log,
      ready({ term: 2, vote: 3, commit: 2 }, [], { ...start, index: 2, term: 1, data: Uint8Array.of(9) }),
    );
    const bytes = disk.files.get(name) as Uint8Array;
    bytes[bytes.length - 1] = (bytes.at(-1) as number) ^ 4;
    t.throws(() => open(disk), { code: 'KV_STATE', message: new RegExp(`/data/${name} is damaged`) });
  }
});

test('a log segment with the wrong cluster, node, segment number or format is rejected', (t) => {
  for (const [header, code] of [
    [{ format: 1, segment: 1, cluster: 'other', node: 1 }, 'KV_WRONG_CLUSTER'],
    [{ format: 1, segment: 1, cluster: 'test', node: 2 }, 'KV_STATE'],
    [{ format: 1, segment: 3, cluster: 'test', node: 1 }, 'KV_STATE'],
    [{ format: 2, segment: 1, cluster: 'test', node: 1 }, 'KV_VERSION'],
  ] as const) {
    const disk = founded();
    disk.files.set('log-00000001', encodeSegmentHeader(header));
    t.throws(() => open(disk), { code });
  }
});

test('a crash during bootstrap leaves the state directory either with a usable log or still uninitialized', (t) => {
  const random = new Prng(1);
  const seen = new Set<string>();
  for (let round = 0; round < 100; round += 1) {
    const disk = new SimDisk('/data');
    disk.files.set('identity', encodeIdentity({ ...identity, cluster: '' }));
    disk.onWrite = () => {};
    DurableLog.create(disk, identity, start, () => t.fail());
    disk.crash(random);
    const found = readIdentity(disk) as Identity;
    seen.add(found.cluster);
    t.deepEqual(found.promise, identity.promise);
    if (found.cluster === 'test') t.notThrows(() => open(disk));
  }
  t.deepEqual([...seen].sort(), ['', 'test']);
});

test('readIdentity returns null for an empty directory and rejects one with unrelated files', (t) => {
  const disk = new SimDisk('/data');
  t.is(readIdentity(disk), null);
  disk.files.set('lock', new Uint8Array(3));
  t.is(readIdentity(disk), null);
  disk.files.set('thesis.doc', new Uint8Array(3));
  t.throws(() => readIdentity(disk), { code: 'KV_USAGE', message: /thesis\.doc/ });
});

test('a disk error is reported to the caller, and later writes fail with the same error', (t) => {
  const disk = founded();
  const { log } = DurableLog.open(disk, identity);
  const full = new Error('no space');
  disk.failNext = full;
  t.is(write(log, ready({ term: 1, vote: 1, commit: 0 })), full);
  t.is(write(log, ready({ term: 2, vote: 1, commit: 0 })), full);
  t.is(open(disk).hardState.term, 0);
});

test('a crash while switching to a new log segment leaves either the old state or the new one', (t) => {
  const random = new Prng(2);
  const seen = new Set<number>();
  for (let round = 0; round < 200; round += 1) {
    const disk = written();
    const { log } = DurableLog.open(disk, identity);
    disk.onWrite = () => {};
    write(log, ready({ term: 9, vote: 3, commit: 2 }, [], { ...start, index: 2, term: 1, data: Uint8Array.of(9) }));
    disk.crash(random);
    const state = open(disk);
    seen.add(state.hardState.term);
    t.is(state.snapshot.index, state.hardState.term === 9 ? 2 : 0);
    // The log accepts further writes after the recovery.
    disk.onWrite = null;
    write(DurableLog.open(disk, identity).log, ready({ term: 10, vote: 3, commit: 2 }));
    t.is(open(disk).hardState.term, 10);
    t.deepEqual(disk.list().filter((name) => name.startsWith('log-')).length, 1);
  }
  t.deepEqual([...seen].sort(), [2, 9]);
});
