/** Summarizes a node's request and lock wait statistics for its status reply. */
import type { CounterFacts } from '../../protocol/node-facts.ts';
import { METRIC_KINDS, type OperationRow } from '../../protocol/operation-row.ts';
import { BUCKETS_MS, type RequestStats } from '../connection/request-stats.ts';
import { type LockWaitStats, WAIT_BUCKETS_MS } from '../locks/lock-wait-stats.ts';

export function counterFacts({ requests, errors, buckets }: RequestStats, lockWaits: LockWaitStats): CounterFacts {
  const ofKind = (kind: OperationRow['metric']): number => requests[METRIC_KINDS.indexOf(kind)] as number;
  const latencies = Array.from({ length: BUCKETS_MS.length + 1 }, (_, bucket) =>
    buckets.reduce((sum, counts) => sum + (counts[bucket] as number), 0),
  );
  return {
    reads: ofKind('read'),
    writes: ofKind('write'),
    lockRequests: ofKind('lock'),
    errors: errors.reduce((sum, count) => sum + count, 0),
    latency: { boundsMs: BUCKETS_MS, counts: latencies },
    lockWaits: { boundsMs: WAIT_BUCKETS_MS, counts: [...lockWaits.buckets] },
  };
}
