import test from 'ava';
import { allPartitions } from '../../../src/client/connection/router.ts';

test('all partitions, as many as there are once one has answered', (t) => {
  t.deepEqual([...allPartitions({ partitions: 3 })], [0, 1, 2]);
  const router = { partitions: 0 };
  const walked: number[] = [];
  for (const partition of allPartitions(router)) {
    walked.push(partition);
    router.partitions = 2;
  }
  t.deepEqual(walked, [0, 1]);
});

test('another number of them is another cluster', (t) => {
  const router = { partitions: 4 };
  const walk = allPartitions(router);
  t.is(walk.next().value, 0);
  t.is(walk.next().value, 1);
  router.partitions = 2;
  t.throws(() => walk.next(), { code: 'KV_RESTARTED', message: /2 partitions instead of 4/ });
});
