/** Tests which clusters a backup may be restored into without lowering revisions. */
import test from 'ava';
import { lowerRevisionsOf } from '../../../src/cli/backup/revision-guard.ts';

/** Checks a backup of partition 1 of 2, saved in epoch 5, against the given cluster. */
function check(id: string, epochs: number[]): string | null {
  const partitions = epochs.map((epoch, partition) => ({ partition, epoch }));
  return lowerRevisionsOf({ id, partitions }, { cluster: 'own', partitions: 2 }, { partition: 1, epoch: 5 });
}

test('S26: a restore detects that a partition would assign revision numbers no higher than those stored in the backup', (t) => {
  t.is(check('own', [1, 5]), null);
  t.is(check('own', [9, 4]), 'partition 1 is in epoch 4, but the backup has epoch 5');
  t.is(check('other', [9, 5]), 'partition 1 is in epoch 5, but the backup has epoch 5');
});

test('S26: when a restore checks that new revisions will exceed those in the backup, it ignores partitions that will receive no keys', (t) => {
  t.is(check('other', [1, 1, 6, 6]), null);
  t.regex(String(check('other', [9, 9, 6, 5])), /partition 3 is in epoch 5/);
  t.regex(String(check('other', [5])), /partition 0 /);
});
