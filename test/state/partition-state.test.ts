/** Tests the effect of applying log entries, including entries that a primary would not append. */

import test from 'ava';
import { Arena } from '../../src/base/arena.ts';
import { WriteKind } from '../../src/protocol/operations.ts';
import { EntryKind } from '../../src/replication/entry-kind.ts';
import { ReplicationLog } from '../../src/replication/replication-log.ts';
import { ApplyStatus, PartitionState } from '../../src/state/partition-state.ts';
import { attach, UPLOADED, u32, uploadReference, type WriteParts, write } from '../helpers/bodies.ts';
import { revisionOf } from '../node/support/caller.ts';

/** A partition state that applies each entry as soon as it is appended. Operations count from 1 in epoch 9. */
class Applied {
  readonly uploads = new Map<number, Uint8Array>();
  readonly state: PartitionState = new PartitionState(new Arena(), (upload) => this.#take(upload));
  readonly #log = new ReplicationLog();
  #operation = 0;

  #take(upload: number): Uint8Array {
    const value = this.uploads.get(upload) as Uint8Array;
    this.uploads.delete(upload);
    return value;
  }

  /** Appends and applies an entry, and returns its status. */
  entry(kind: number, body: Uint8Array, timeMs = 1000): number {
    this.#operation += 1;
    this.state.apply(this.#log, this.#log.append(9, this.#operation, kind, timeMs, body, 0, body.length));
    return this.state.status;
  }

  attach(name: string): number {
    const session = Buffer.alloc(16, name);
    return this.entry(EntryKind.attach, attach({ partition: 7, session, name }).subarray(4));
  }

  detach(attachment: string): number {
    return this.entry(EntryKind.detach, revisionBytes(attachment));
  }

  write(
    kind: number,
    attachment: string,
    parts: Omit<WriteParts, 'attachment' | 'mark'> & { lowestUnanswered?: number },
  ): number {
    return this.entry(kind, write({ attachment: revisionOf(attachment), lowestUnanswered: 0, ...parts }).subarray(4));
  }
}

function revisionBytes(revision: string): Buffer {
  const value = revisionOf(revision);
  return Buffer.concat([u32(Number(value >> 32n)), u32(Number(value & 0xffff_ffffn))]);
}

test('R22: a log entry of a session that has ended has no effect', (t) => {
  const applied = new Applied();
  applied.attach('a');
  applied.detach('9.1');
  t.is(applied.write(WriteKind.put, '9.1', { sequence: 1, key: 'k', payload: 'v' }), ApplyStatus.noSession);
  t.is(applied.write(WriteKind.acquire, '9.1', { sequence: 2, key: 'k' }), ApplyStatus.noSession);
  t.is(applied.state.keys.size, 0);
  t.is(applied.state.locks.size, 0);
});

test('R22: a value that was uploaded in chunks is freed if the write that refers to it is ignored', (t) => {
  const applied = new Applied();
  applied.uploads.set(4, new Uint8Array(10));
  applied.write(WriteKind.put, '9.1', { sequence: 1, key: 'k', flags: UPLOADED, payload: uploadReference(4, 10) });
  t.is(applied.uploads.size, 0);
});

test('R22: a duplicated log entry takes effect once, and both copies return the same result', (t) => {
  const applied = new Applied();
  applied.attach('a');
  const increment = { sequence: 1, key: 'n', payload: Buffer.from([0, 0, 0, 0, 0, 0, 0, 5]) };
  for (let count = 0; count < 2; count += 1) {
    t.is(applied.write(WriteKind.increment, '9.1', increment), ApplyStatus.applied);
    t.deepEqual([applied.state.epoch, applied.state.operation, applied.state.payloadLow], [9, 2, 5]);
  }
  for (let count = 0; count < 2; count += 1) {
    t.is(applied.write(WriteKind.acquire, '9.1', { sequence: 2, key: 'l' }), ApplyStatus.granted);
    t.is(applied.state.operation, 4);
  }
  t.is(applied.state.locks.size, 1);
});

test('R22: a duplicated lock request joins the wait queue only once', (t) => {
  const applied = new Applied();
  applied.attach('a');
  applied.attach('b');
  applied.write(WriteKind.acquire, '9.1', { sequence: 1, key: 'l' });
  const wait = { sequence: 1, key: 'l', span: 1000 };
  for (let count = 0; count < 2; count += 1) {
    t.is(applied.write(WriteKind.acquire, '9.2', wait), ApplyStatus.queued);
    t.is(applied.state.queuedRequest, applied.state.locks.waiterOf(1, 1));
    t.is(applied.state.locks.waiting, 1);
  }
  applied.write(WriteKind.release, '9.1', { sequence: 2, key: 'l', revision: revisionOf('9.3') });
  t.is(applied.write(WriteKind.acquire, '9.2', wait), ApplyStatus.granted);
  t.is(applied.state.operation, 6);
  applied.write(WriteKind.release, '9.2', { sequence: 2, key: 'l', revision: revisionOf('9.6') });
  t.is(applied.write(WriteKind.acquire, '9.2', wait), ApplyStatus.busy);
});

test('R22: a late duplicate of a request has no effect once the client has acknowledged the reply', (t) => {
  const applied = new Applied();
  applied.attach('a');
  applied.write(WriteKind.put, '9.1', { sequence: 7, lowestUnanswered: 7, key: 'n', payload: '1' });
  applied.uploads.set(4, new Uint8Array(10));
  const uploaded = { flags: UPLOADED, payload: uploadReference(4, 10) };
  t.is(applied.write(WriteKind.put, '9.1', { sequence: 6, key: 'k', ...uploaded }), ApplyStatus.forgotten);
  t.is(applied.uploads.size, 0);
  const one = Buffer.from([0, 0, 0, 0, 0, 0, 0, 1]);
  t.is(applied.write(WriteKind.increment, '9.1', { sequence: 5, key: 'n', payload: one }), ApplyStatus.forgotten);
  t.is(applied.write(WriteKind.acquire, '9.1', { sequence: 4, key: 'l' }), ApplyStatus.busy);
  t.deepEqual([applied.state.keys.size, applied.state.locks.size], [1, 0]);
  t.is(applied.write(WriteKind.increment, '9.1', { sequence: 8, key: 'n', payload: one }), ApplyStatus.applied);
  t.is(applied.state.payloadLow, 2);
});

test("R22: when a client resends a pending lock request after later requests, the result is the request's current status ('queued' or 'granted')", (t) => {
  const applied = new Applied();
  applied.attach('a');
  applied.attach('b');
  applied.write(WriteKind.acquire, '9.1', { sequence: 1, key: 'l' });
  const wait = { sequence: 1, key: 'l', span: 1000 };
  applied.write(WriteKind.acquire, '9.2', wait);
  applied.write(WriteKind.put, '9.2', { sequence: 2, lowestUnanswered: 2, key: 'k', payload: 'v' });
  t.is(applied.write(WriteKind.acquire, '9.2', wait), ApplyStatus.queued);
  t.is(applied.state.queuedRequest, applied.state.locks.waiterOf(1, 1));
  t.is(applied.state.locks.waiting, 1);
  applied.write(WriteKind.release, '9.1', { sequence: 2, key: 'l', revision: revisionOf('9.3') });
  t.is(applied.write(WriteKind.acquire, '9.2', wait), ApplyStatus.granted);
  t.deepEqual([applied.state.operation, applied.state.locks.size], [7, 1]);
});

test('L5: a released lock is not granted to a waiter whose session has ended', (t) => {
  const applied = new Applied();
  applied.attach('a');
  applied.attach('b');
  applied.write(WriteKind.acquire, '9.1', { sequence: 1, key: 'l' });
  applied.write(WriteKind.acquire, '9.2', { sequence: 1, key: 'l', span: 1000 });
  applied.detach('9.2');
  t.is(applied.state.locks.endedCount, 1);
  applied.write(WriteKind.release, '9.1', { sequence: 2, key: 'l', revision: revisionOf('9.3') });
  t.is(applied.state.locks.grantedCount, 0);
  t.is(applied.state.locks.size, 0);
});

test('R23: a log entry that expires a key removes it only if the revision matches and the TTL has elapsed', (t) => {
  const applied = new Applied();
  applied.attach('a');
  const expiry = (revision: string): Buffer =>
    Buffer.concat([revisionBytes(revision), Buffer.from([0, 1]), Buffer.from('k')]);
  applied.write(WriteKind.put, '9.1', { sequence: 1, key: 'k', payload: 'v', span: 10 });
  applied.entry(EntryKind.expireKey, expiry('9.1'), 1010);
  applied.entry(EntryKind.expireKey, expiry('8.2'), 1010);
  applied.entry(EntryKind.expireKey, expiry('9.2'), 1009);
  t.is(applied.state.keys.size, 1);
  t.is(applied.entry(EntryKind.expireKey, expiry('9.2'), 1010), ApplyStatus.internal);
  t.is(applied.state.keys.size, 0);
  applied.entry(EntryKind.expireKey, expiry('9.2'), 1010);
  t.is(applied.state.keys.size, 0);
});

test("R23: a key's TTL starts at the timestamp of the log entry that wrote the key", (t) => {
  const applied = new Applied();
  applied.attach('a');
  const body = write({ attachment: revisionOf('9.1'), sequence: 1, key: 'k', payload: 'v', span: 2 ** 47 }).subarray(4);
  applied.entry(WriteKind.put, body, 2 ** 41);
  t.is(applied.state.keys.earliestDeadlineMs(), 2 ** 47 + 2 ** 41);
});

test('the memory usage of a partition includes its sessions and values', (t) => {
  const applied = new Applied();
  const empty = applied.state.bytes;
  applied.attach('a');
  const attached = applied.state.bytes;
  applied.write(WriteKind.put, '9.1', { sequence: 1, key: 'k', payload: Buffer.alloc(5000) });
  t.true(attached > empty);
  t.true(applied.state.bytes >= attached + 5000);
});

test('a session name of 254 bytes of non-ASCII text is stored unchanged', (t) => {
  const applied = new Applied();
  const name = 'ж'.repeat(127);
  applied.entry(EntryKind.attach, attach({ partition: 7, session: Buffer.alloc(16), name }).subarray(4));
  t.is([...applied.state.attachments][0]?.name, name);
});
