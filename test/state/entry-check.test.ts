/** Tests which entries a replica accepts into its log. */

import test from 'ava';
import { WriteKind } from '../../src/protocol/operations.ts';
import { EntryKind } from '../../src/replication/entry-kind.ts';
import { isEntry, uploadOfEntry } from '../../src/state/entry-check.ts';
import * as bodies from '../helpers/bodies.ts';

/** Returns the log entry of a client's write. */
function entry(kind: number, flags: number, payload: Uint8Array = Buffer.alloc(0), revision = 0n): Buffer {
  const body = bodies.write({ attachment: 7n, sequence: 1, key: 'key', flags, payload, revision }).subarray(4);
  return Buffer.concat([Buffer.from([kind]), bodies.u48(1000), body]);
}

function isTaken(bytes: Buffer): boolean {
  return isEntry(bytes, 0, bytes.length);
}

test('L8: a log entry that releases a lock and writes a previously uploaded value is rejected if its upload reference is truncated or its STORE flag is unset', (t) => {
  const reference = bodies.uploadReference(5, 70_000);
  const storing = entry(WriteKind.release, bodies.STORE | bodies.UPLOADED, reference);
  t.true(isTaken(storing));
  t.is(uploadOfEntry(storing, 0), 5);
  t.false(isTaken(entry(WriteKind.release, bodies.UPLOADED, reference)));
  t.false(isTaken(entry(WriteKind.release, bodies.STORE | bodies.UPLOADED, reference.subarray(1))));
  t.true(isTaken(entry(WriteKind.release, bodies.STORE, Buffer.from('v'))));
});

test('L9: a log entry for a write with a fencing token is rejected if the token or the payload is truncated', (t) => {
  const fence = bodies.fence(9n, 'lock');
  t.true(isTaken(entry(WriteKind.put, bodies.FENCED, Buffer.concat([Buffer.from('v'), fence]))));
  t.true(isTaken(entry(WriteKind.put, bodies.FENCED, fence)), 'an empty value');
  t.true(isTaken(entry(WriteKind.remove, bodies.FENCED, fence)));
  t.true(isTaken(entry(WriteKind.timeToLive, bodies.FENCED, fence)));
  t.true(isTaken(entry(WriteKind.increment, bodies.FENCED, Buffer.concat([bodies.i64(1n), fence]))));
  t.false(isTaken(entry(WriteKind.increment, bodies.FENCED, fence)), 'the increment is missing');
  t.false(isTaken(entry(WriteKind.put, bodies.FENCED, Buffer.alloc(9))));
  t.false(isTaken(entry(WriteKind.put, bodies.FENCED, Buffer.concat([Buffer.alloc(8), bodies.u16(0xffff)]))));
  const uploaded = bodies.FENCED | bodies.UPLOADED;
  t.true(isTaken(entry(WriteKind.put, uploaded, Buffer.concat([bodies.uploadReference(5, 9), fence]))));
  t.false(isTaken(entry(WriteKind.put, uploaded, fence)), 'the upload reference is missing');
});

test('L7: a log entry that acquires a lock is rejected if its options are malformed', (t) => {
  const acquire = (payload: Uint8Array): boolean => isTaken(entry(WriteKind.acquire, 0, payload));
  const labelled = (label: string): Buffer => bodies.lockOf(3, { flow: 2 ** 32 - 1, delayMs: 2 ** 32 - 1, label });
  t.true(acquire(Buffer.alloc(0)), 'exclusive');
  for (let mode = 0; mode < 6; mode += 1) t.true(acquire(bodies.lockOf(mode)));
  t.false(acquire(bodies.lockOf(6)), 'the mode is unknown');
  t.false(acquire(bodies.lockOf(255)), 'the mode is unknown');
  for (let length = 1; length < 9; length += 1) t.false(acquire(bodies.lockOf(3).subarray(0, length)), `${length}`);
  t.true(acquire(labelled('l'.repeat(255))));
  t.false(acquire(labelled('l'.repeat(256))), 'the label is too long');
});

test('L7: a log entry that changes the mode of a held lock is rejected if it names no lock grant or no valid target mode', (t) => {
  const convert = (payload: Uint8Array): boolean => isTaken(entry(WriteKind.acquire, 0, payload, 9n));
  t.true(convert(bodies.conversionOf(3, 0)));
  t.true(convert(bodies.conversionOf(0, -1)));
  t.false(convert(bodies.conversionOf(6, 0)), 'the mode is unknown');
  t.false(convert(Buffer.alloc(0)), 'the target mode is missing');
  t.false(convert(Buffer.concat([bodies.conversionOf(3, 0), Buffer.alloc(1)])));
  t.false(convert(bodies.conversionOf(3, 0).subarray(0, 4)));
  t.false(convert(bodies.lockOf(3)), 'the payload of an acquire is not a conversion');
  t.false(isTaken(entry(WriteKind.acquire, 0, bodies.conversionOf(3, 0))), 'the conversion refers to no grant');
});

test('L6: a log entry that is flagged as releasing one specific lock grant is rejected if the sequence number of that grant is missing or truncated', (t) => {
  const release = (flags: number, ...payload: Uint8Array[]): boolean =>
    isTaken(entry(WriteKind.release, bodies.NAMES_GRANT | flags, Buffer.concat(payload)));
  const grant = bodies.u32(5);
  t.true(release(0, grant));
  t.false(release(0), 'the sequence number is missing');
  t.false(release(0, grant.subarray(1)), 'the sequence number is truncated');
  t.true(release(bodies.STORE, grant), 'an empty value');
  t.true(release(bodies.STORE, Buffer.from('v'), grant));
  const uploaded = bodies.STORE | bodies.UPLOADED;
  t.true(release(uploaded, bodies.uploadReference(5, 9), grant));
  t.false(release(uploaded, bodies.uploadReference(5, 9)), 'the sequence number is missing after the upload reference');
  t.false(release(uploaded, grant));
});

test('L13: a log entry that ends a lock-delay (the wait after a lost lock) is rejected if its key is empty or truncated', (t) => {
  const end = (...fields: Uint8Array[]): Buffer =>
    Buffer.concat([Buffer.from([EntryKind.endDelay]), bodies.u48(1000), bodies.u64(9n), ...fields]);
  t.true(isTaken(end(bodies.bytes16(Buffer.from('key')))));
  t.false(isTaken(end(bodies.bytes16(Buffer.alloc(0)))), 'the key is empty');
  t.false(isTaken(end(bodies.u16(4), Buffer.from('key'))), 'the key is truncated');
  t.false(isTaken(end(bodies.u8(0))));
});

test('C7: a log entry that registers or removes a watch is rejected for an unknown action or an invalid key length', (t) => {
  const feed = (...body: number[]): boolean => isTaken(Buffer.from([EntryKind.feed, ...bodies.u48(1000), ...body]));
  t.deepEqual([feed(1, 1), feed(2, 1, 97), feed(1, 0, 97)], [true, true, true]);
  t.deepEqual([feed(), feed(1), feed(1, 0), feed(0, 1, 97), feed(3, 1, 97)], [false, false, false, false, false]);
  t.false(feed(1, 1, ...Buffer.alloc(65_536)));
});

test('C1: a log entry for a transaction is rejected if an operation is truncated or is a `get`', (t) => {
  const payload = bodies.operationsPayload([[7, 'key']]);
  t.true(isTaken(entry(WriteKind.atomic, 0, payload)));
  t.true(isTaken(entry(WriteKind.atomic, bodies.FENCED, Buffer.concat([payload, bodies.fence(9n)]))));
  t.false(isTaken(entry(WriteKind.atomic, bodies.FENCED, payload)));
  t.false(isTaken(entry(WriteKind.atomic, 0, payload.subarray(0, -1))));
  t.false(isTaken(entry(WriteKind.atomic, 0, bodies.operationsPayload([[4, 'key']]))));
});
