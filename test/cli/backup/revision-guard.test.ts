/** Tests when a restore raises the epochs of the cluster, and what it does if it cannot. */
import test from 'ava';
import type { ClusterState } from '../../../src/cli/backup/cluster-state.ts';
import { RevisionGuard } from '../../../src/cli/backup/revision-guard.ts';
import type { BytesClient } from '../../../src/cli/shared/connection.ts';
import { KeyvalError } from '../../../src/errors.ts';

const CLOCK = 100;

interface Setup {
  readonly isForbidden?: boolean;
  readonly acceptsLowerRevisions?: boolean;
}

/** A guard for cluster `own`, whose only partition is in epoch 50. */
function guarded({ isForbidden = false, acceptsLowerRevisions = false }: Setup = {}) {
  const requests: number[] = [];
  const notes: string[] = [];
  const raiseEpochs = async (above: number): Promise<number> => {
    requests.push(above);
    if (isForbidden) throw new KeyvalError('KV_FORBIDDEN', 'no admin right');
    return Math.max(above, CLOCK) + 1;
  };
  const client = { admin: () => ({ raiseEpochs }) } as unknown as BytesClient;
  const cluster = { id: 'own', partitions: [{ partition: 0, epoch: 50 }] } as unknown as ClusterState;
  const limits = { timeoutMs: 1000, retryForMs: 0, signal: new AbortController().signal };
  const guard = new RevisionGuard(client, cluster, {
    ...limits,
    acceptsLowerRevisions,
    note: (line) => notes.push(line),
  });
  const restore = (from: string, epoch: number): Promise<void> => {
    guard.add({ partition: 0, epoch }, { cluster: from, partitions: 1 });
    return guard.ensure();
  };
  return { restore, requests, notes };
}

test("S26: restoring another cluster's backup advances the target's revision counters, unless they are already ahead of the backup", async (t) => {
  const { restore, requests } = guarded();
  for (const epoch of [7, 60, CLOCK, CLOCK + 1]) await restore('other', epoch);
  t.deepEqual(requests, [7, CLOCK + 1]);
});

test('S26: restoring a backup into the cluster that it came from advances the revision counters only if the backup is ahead of them', async (t) => {
  const { restore, requests } = guarded();
  for (const epoch of [50, 51]) await restore('own', epoch);
  t.deepEqual(requests, [51]);
});

test("S26: a restore fails if the cluster's revisions must be raised above the backup's, but the user lacks the admin permission to do so", async (t) => {
  const { restore, notes } = guarded({ isForbidden: true });
  for (const epoch of [48, 49]) await restore('other', epoch);
  t.is(notes.length, 1);
  await t.throwsAsync(restore('other', 50), { code: 'KV_STORE', message: /epoch 50.*no admin right/ });
  await t.notThrowsAsync(guarded({ isForbidden: true, acceptsLowerRevisions: true }).restore('other', 50));
});
