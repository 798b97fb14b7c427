import test from 'ava';
import { WriteKind } from '../../src/protocol/operations.ts';
import { AckStatus, RECORD_BODY, RECORD_KIND } from '../../src/protocol/peer-codec.ts';
import { keyEndOf, WRITE_KEY, WRITE_SEQUENCE } from '../../src/protocol/write.ts';
import { AcceptStatus } from '../../src/replication/backup.ts';
import { EntryKind } from '../../src/replication/entry-kind.ts';
import { requestStart } from '../../src/replication/entry-layout.ts';
import { RecordStatus } from '../../src/replication/outcomes.ts';
import { ENTRY_HEAD_BYTES, ReplicationLog } from '../../src/replication/replication-log.ts';
import { ApplyStatus } from '../../src/state/partition-state.ts';
import * as bodies from '../helpers/bodies.ts';

test('the numeric codes of log entry kinds do not change', (t) => {
  t.deepEqual(
    Object.entries({ ...EntryKind, ...WriteKind }).sort(([, one], [, other]) => one - other),
    [
      ['commitOnly', 0],
      ['barrier', 1],
      ['put', 2],
      ['remove', 3],
      ['increment', 4],
      ['expireKey', 5],
      ['attach', 6],
      ['detach', 7],
      ['acquire', 8],
      ['release', 9],
      ['cancel', 10],
      ['endDelay', 11],
      ['timeToLive', 12],
      ['putRows', 13],
      ['atomic', 14],
      ['feed', 15],
      ['evictKey', 16],
      ['rate', 17],
      ['read', 18],
      ['multiRead', 19],
      ['reservation', 20],
      ['saveVersion', 21],
    ],
  );
});

test('the log entry of a write request contains the request without its timeout field', (t) => {
  const log = new ReplicationLog();
  const request = bodies.write({ attachment: 7n, sequence: 3, key: 'key', payload: Buffer.from('v') });
  const position = log.append(1, 1, WriteKind.put, 1000, request, 4, request.length);
  const start = requestStart(log, position);
  t.is(log.data(position)[start + WRITE_SEQUENCE + 3], 3);
  t.is(
    Buffer.from(log.data(position).subarray(start + WRITE_KEY, keyEndOf(log.data(position), start))).toString(),
    'key',
  );
});

test('the replication log and the wire protocol agree on the entry header size and the ack status codes', (t) => {
  t.is(RECORD_BODY - RECORD_KIND, ENTRY_HEAD_BYTES);
  t.deepEqual({ ...AckStatus }, { ...AcceptStatus });
});

test('the request results that are stored to answer client retries use the same numeric status codes as the results of a first attempt', (t) => {
  const { none: _, pending: __, ...kept } = RecordStatus;
  t.like(ApplyStatus, kept);
});
