/** If there are more concurrent writes than a node retains outcomes for, the client holds the excess back. */
import test from 'ava';
import { Attachment } from '../../../src/client/requests/session.ts';
import { startNode } from '../../../src/index.ts';
import { UNANSWERED_WRITES_MAX } from '../../../src/protocol/limits.ts';
import { RECORDS_MAX } from '../../../src/replication/outcomes.ts';
import { connect } from '../../helpers/connect.ts';

test('R22: the client limits its in-flight writes per partition to the number that a node can deduplicate', (t) => {
  t.is(UNANSWERED_WRITES_MAX, RECORDS_MAX);
  const told: number[] = [];
  const attachment = new Attachment(7, (partition) => told.push(partition));
  for (let write = 0; write < UNANSWERED_WRITES_MAX; write += 1) {
    t.false(attachment.isFull);
    attachment.takeSequence();
  }
  t.true(attachment.isFull);
  attachment.acknowledge(2);
  t.true(attachment.isFull, 'the first write is still unacknowledged');
  attachment.acknowledge(1);
  t.false(attachment.isFull);
  t.deepEqual(told, [], 'no write is held back');
  attachment.hasHeldWrites = true;
  attachment.acknowledge(3);
  t.deepEqual(told, [7]);
});

test('concurrent writes at three times the in-flight limit each take effect exactly once', async (t) => {
  const node = await startNode({ port: 0, partitions: 1, logLevel: 'silent' });
  const client = await connect(`keyval://${node.address}`);
  const count = 3 * UNANSWERED_WRITES_MAX;
  const sums = await Promise.all(Array.from({ length: count }, () => client.incr('count')));
  t.is(new Set(sums).size, count);
  t.is(await client.get('count'), `${count}`);
  await client.close();
  await node.close();
});
