import test from 'ava';
import type { NodeContext } from '../../../src/node/context.ts';
import { LoadProgress } from '../../../src/node/durable/load-progress.ts';
import type { StoreSession } from '../../../src/node/durable/store-session.ts';

test('a partition that is read twice counts once in the status and in the log', (t) => {
  const logged: object[] = [];
  const context = { nowMs: 0, log: { write: (_: string, __: string, fields: object) => logged.push(fields) } };
  const session = { store: { name: 'keys.db' }, isBusy: true, failure: null, markOf: () => ({ keys: 10 }) };
  const progress = new LoadProgress(context as unknown as NodeContext, session as unknown as StoreSession);
  const read = (partition: number, keys: number): void => {
    progress.onKeysRead(keys);
    progress.onPartitionRead(partition);
  };
  progress.tick(new Set([0, 1]));
  read(0, 10);
  read(1, 4);
  t.deepEqual(progress.status(new Set([1])), { keysRead: 10, keys: 20, partitionsRead: 1, partitions: 2 });
  read(1, 10);
  progress.tick(new Set());
  t.like(logged.at(-1), { keys: 20, partitions: 2 });
});
