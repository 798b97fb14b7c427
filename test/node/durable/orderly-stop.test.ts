import test from 'ava';
import { type ClusterMap, NO_MEMBER } from '../../../src/cluster/cluster-map.ts';
import { OrderlyStop } from '../../../src/node/durable/orderly-stop.ts';

const LOG_END = { epoch: 3, operation: 7, firstEpoch: 1, lastChange: 7 };

/** Returns the reports of a restarted node whose previous run had the ID `previous`. */
function reportsAfter(recordedBy: string): unknown {
  const own = { rescues: null, progress: { stopRecord: { incarnation: recordedBy, held: [[0, LOG_END]] } } };
  const stop = new OrderlyStop(
    { members: { self: 0 } } as never,
    { current: own } as never,
    {} as never,
    {} as never,
    () => true,
  );
  return stop.reports({
    members: [{ former: 'previous' }],
    partitions: [{ primary: NO_MEMBER }],
    store: { partitions: [{}] },
  } as unknown as ClusterMap);
}

test('S33: a node reports what it held at its last clean shutdown only if it has not run again since', (t) => {
  t.deepEqual(reportsAfter('previous'), [{ partition: 0, held: LOG_END, rescued: null, problem: null }]);
  t.deepEqual(reportsAfter('earlier'), []);
});
