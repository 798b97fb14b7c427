/** Which clusters a backup may be restored into. */
import test from 'ava';
import { mustHaveHigherRevisions } from '../../../src/cli/backup/revision-check.ts';

/** Of partition 1 of 2, saved in epoch 5. */
function check(id: string, epochs: number[]): void {
  const partitions = epochs.map((epoch, partition) => ({ partition, epoch }));
  mustHaveHigherRevisions({ id, partitions }, { cluster: 'own', partitions: 2 }, { partition: 1, epoch: 5 });
}

test('S26: only the cluster of the backup may still be in its epoch', (t) => {
  t.notThrows(() => check('own', [1, 5]));
  t.throws(() => check('own', [9, 4]), { code: 'KV_STORE' });
  t.throws(() => check('other', [9, 5]), { code: 'KV_STORE' });
});

test('S26: every partition that gets keys counts, and no other', (t) => {
  t.notThrows(() => check('other', [1, 1, 6, 6]));
  t.throws(() => check('other', [9, 9, 6, 5]), { message: /partition 3 is in epoch 5/ });
  t.throws(() => check('other', [5]), { message: /partition 0 / });
});
