import test from 'ava';
import { allPartitions } from '../../../src/client/connection/router.ts';

test('allPartitions() yields every partition even if the partition count is unknown when iteration starts', (t) => {
  t.deepEqual([...allPartitions({ partitions: 3 })], [0, 1, 2]);
  const router = { partitions: 0 };
  const walked: number[] = [];
  for (const partition of allPartitions(router)) {
    walked.push(partition);
    router.partitions = 2;
  }
  t.deepEqual(walked, [0, 1]);
});

test('allPartitions throws KV_RESTARTED if the partition count changes during iteration', (t) => {
  const router = { partitions: 4 };
  const walk = allPartitions(router);
  t.is(walk.next().value, 0);
  t.is(walk.next().value, 1);
  router.partitions = 2;
  t.throws(() => walk.next(), { code: 'KV_RESTARTED', message: /2 partitions instead of 4/ });
});
