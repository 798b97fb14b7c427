/**
 * Runs two simulated clients that compete for one key or lock at a time, so that the cause of a rejection disappears
 * right after it. This exposes rejected requests that still take effect. The rejected client then stays idle for a
 * while, because its next write would make the primary ignore its earlier attempts.
 */
import { KeyvalError } from '../../../src/errors.ts';
import type { SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import type { RejectionWatch } from './rejection-watch.ts';
import type { SideClient } from './side-client.ts';

const QUIET_MS: readonly number[] = [100, 400, 1200];

export function startContenders(
  cluster: SimCluster,
  owner: SideClient,
  rival: SideClient,
  watch: RejectionWatch,
): void {
  let round = 0;
  rival.repeat('contender', async () => {
    round += 1;
    const key = rival.keyIn(rival.random.below(cluster.settings.partitions), `contended${round}`);
    await (chance(rival.random, 0.5) ? competeForKey : competeForLock)(key, owner, rival, watch);
    await rival.sleep(pick(rival.random, QUIET_MS));
    return true;
  });
}

async function competeForKey(key: string, owner: SideClient, rival: SideClient, watch: RejectionWatch): Promise<void> {
  await owner.attempt('contend', owner.client.put(key, 'owner'));
  const result = await rival.attempt('contend', rival.client.cas(key, 0n, 'rival'));
  if (result instanceof KeyvalError ? result.outcome === 'not-done' : !result.ok) watch.writeRejected(key, 'rival');
  await owner.attempt('contend', owner.client.delete(key));
}

async function competeForLock(key: string, owner: SideClient, rival: SideClient, watch: RejectionWatch): Promise<void> {
  const held = await owner.attempt('contend', owner.client.tryLock(key));
  const second = await rival.attempt('contend', rival.client.tryLock(key));
  if (second === null) watch.lockRejected(key, rival.name);
  for (const lock of [held, second])
    if (lock !== null && !(lock instanceof KeyvalError)) await owner.attempt('contend', lock.release());
}
