/** Real nodes at their memory limit. `npm run chaos -- full-cluster` runs the same steps with 256 MiB. */
import test, { type ExecutionContext } from 'ava';
import { type RecoveryOptions, recoverFullCluster } from '../../../tools/chaos/full-cluster/recovery.ts';
import { released } from '../../../tools/upgrade/versions.ts';
import { needs } from '../../helpers/needs.ts';

async function recover(t: ExecutionContext, options: Pick<RecoveryOptions, 'store' | 'filledBy'>): Promise<void> {
  t.timeout(600_000);
  const steps = await recoverFullCluster({ ...options, maxMemory: 32 * 1024 * 1024, port: 25_320 });
  t.is(steps.length, 7);
  // The steps use the memory reserve only above 95 % of the limit.
  for (const { name, fullest } of steps.slice(0, -1)) t.true(fullest > 0.95, `${name}: ${fullest}`);
}

test.serial('a cluster with SQLite survives restarts, a node replacement and a backup while at its memory limit', (t) =>
  recover(t, { store: 'sqlite' }),
);

needs('postgres').serial(
  'a cluster with PostgreSQL survives restarts, a node replacement and a backup while at its memory limit',
  (t) => recover(t, { store: 'postgres' }),
);

needs('git-history').serial(
  'when an older release has filled a SQLite store up to the memory limit, current nodes can load that store with the same limit',
  async (t) => {
    // Release 0.1.0 counted fewer bytes per key, so it stored more keys than current nodes would accept.
    await using filledBy = await released('7b741ec');
    await recover(t, { store: 'sqlite', filledBy });
  },
);
