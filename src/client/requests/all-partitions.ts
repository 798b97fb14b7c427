/** Iterates over all partitions of the cluster, for calls such as `export` that visit each partition in turn. */
import { KeyvalError } from '../../errors.ts';
import type { Router } from '../connection/router.ts';

/**
 * Yields each partition number in order. Partition 0 is yielded even if the client does not know the partition count
 * yet, because the count is known once the first request has completed.
 * @throws KeyvalError KV_RESTARTED if the cluster is bootstrapped again with a different partition count during the
 *   iteration.
 */
export function* allPartitions(router: Pick<Router, 'partitions'>): Generator<number> {
  let { partitions } = router;
  for (let partition = 0; partition === 0 || partition < partitions; partition += 1) {
    yield partition;
    if (partitions !== 0) throwIfPartitionsChanged(router, partitions);
    ({ partitions } = router);
  }
}

/** @throws KeyvalError KV_RESTARTED if the cluster no longer has `partitions` partitions. */
export function throwIfPartitionsChanged(router: Pick<Router, 'partitions'>, partitions: number): void {
  if (router.partitions === partitions) return;
  const text = `the cluster was bootstrapped again and now has ${router.partitions} partitions instead of ${partitions}; start the operation again`;
  throw new KeyvalError('KV_RESTARTED', text);
}
